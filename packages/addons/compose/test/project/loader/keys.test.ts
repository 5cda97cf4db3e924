/**
 * These tests check how `compose config` prints each syntax variant of the keys of a compose file, and which values the
 * loader rejects.
 */
import t from 'tap';
import { load, loadingError, printConfig, printWeb, web } from '../../support/projects.ts';

type Case = readonly [keys: string, printed: object];

const hook = { command: ['a'], user: 'u', privileged: true, working_dir: '/w', environment: { A: '1' } };
const rates = [{ path: '/dev/a', rate: '1024' }];
const update = { parallelism: 0, delay: '1s', failure_action: 'pause', monitor: '2s', max_failure_ratio: 0.5 };

/** Sets of service keys in Compose's long syntax, which `compose config` must print unchanged. */
const longForms: readonly object[] = [
  { annotations: { a: 'b' }, attach: false, cap_add: ['A'], cap_drop: ['B'], cgroup: 'host', cgroup_parent: 'p' },
  { cgroup: 'private', container_name: 'ab', cpu_count: 12, cpu_period: 2, cpu_quota: -1, cpu_shares: 3, cpus: 0.5 },
  { credential_spec: { file: 'f' }, device_cgroup_rules: ['c 1:3 mr'], dns_opt: ['a'], domainname: 'd', init: false },
  { devices: [{ source: '/a', target: '/b', permissions: 'r' }], external_links: ['a:b'], oom_score_adj: -500 },
  { logging: { driver: 'd', options: { a: 'b' } }, storage_opt: { size: '1G' }, sysctls: { a: '1' }, scale: 0 },
  { post_start: [hook], pre_stop: [hook], stop_grace_period: '0s', stop_signal: 'SIGINT', restart: 'always' },
  { pre_start: [{ ...hook, image: 'j', per_replica: true }] },
  { provider: { type: 't', options: { a: ['b'] } } },
  { gpus: [{ capabilities: ['gpu'], driver: 'd', count: 2, options: { a: 'b' } }, { device_ids: ['0'] }] },
  {
    healthcheck: {
      test: ['NONE'],
      timeout: '0s',
      interval: '0s',
      retries: 0,
      start_period: '0s',
      start_interval: '0s',
    },
  },
  { healthcheck: { test: ['CMD', 'a'], disable: true } },
  {
    ports: [{ name: 'n', mode: 'host', host_ip: '::1', target: 1, published: '2', protocol: 'udp', app_protocol: 'h' }],
  },
  { ulimits: { nproc: 10, nofile: { soft: 1, hard: 2 } } },
  ...['always', 'never', 'build', 'missing', 'daily', 'weekly', 'every_12h30m'].map((policy) => ({
    pull_policy: policy,
  })),
  {
    networks: {
      default: { aliases: ['a'], driver_opts: { a: 'b' }, gw_priority: 1, ipv4_address: '10.0.0.2', priority: 2 },
    },
  },
  {
    build: {
      context: '/c',
      dockerfile: 'D',
      args: { A: '1' },
      labels: { a: 'b' },
      cache_from: ['a'],
      no_cache: true,
      additional_contexts: { a: '/a' },
      target: 't',
      shm_size: '1024',
      tags: ['t'],
      platforms: ['linux/amd64'],
    },
    platform: 'linux/amd64',
  },
  {
    deploy: {
      mode: 'replicated',
      replicas: 0,
      labels: { a: 'b' },
      update_config: { ...update, order: 'start-first' },
      rollback_config: { ...update, order: 'stop-first' },
      resources: {
        limits: { cpus: 1.5, memory: '1024', pids: 3 },
        reservations: {
          memory: '512',
          devices: [{ capabilities: ['gpu'], count: 1 }],
          generic_resources: [{ discrete_resource_spec: { kind: 'k', value: 2 } }],
        },
      },
      restart_policy: { condition: 'any', delay: '0s', max_attempts: 0, window: '0s' },
      placement: { constraints: ['a==b'], preferences: [{ spread: 's' }], max_replicas_per_node: 1 },
      endpoint_mode: 'vip',
    },
  },
  {
    volumes: [
      ...['enabled', 'disabled', 'writable', 'readonly'].map((recursive, index) => ({
        type: 'bind',
        source: '/s',
        target: `/${recursive}`,
        bind: { selinux: index === 0 ? 'z' : 'Z', propagation: 'shared', create_host_path: false, recursive },
      })),
      { type: 'volume', target: '/v', read_only: true, volume: { labels: { a: 'b' }, nocopy: true, subpath: 's' } },
      { type: 'tmpfs', target: '/t', tmpfs: { size: '1024', mode: 511 } },
      { type: 'image', source: 'j', target: '/i', image: { subpath: 's' } },
      { type: 'cluster', source: 'c', target: '/c', consistency: 'cached' },
      { type: 'npipe', source: 'n', target: '/n' },
    ],
  },
];

await t.test('compose config prints keys in the long syntax unchanged', async (t) => {
  for (const keys of longForms)
    t.strictSame(
      printWeb(JSON.stringify({ services: { web: { image: 'i', ...keys } } })),
      keys,
      Object.keys(keys).join(', '),
    );
});

const tcp = { mode: 'ingress', protocol: 'tcp' };
const port = (spec: string, ...ports: readonly object[]): Case => [
  `ports: ["${spec}"]`,
  { ports: ports.map((one) => ({ ...tcp, ...one })) },
];
const mount = (spec: string, printed: object): Case => [
  `volumes: ["${spec}"]`,
  { volumes: [{ target: '/t', ...printed }] },
];
const words = (line: string, ...command: readonly string[]): Case => [`command: ${JSON.stringify(line)}`, { command }];
const size = (text: string, bytes: number): Case => [`shm_size: "${text}"`, { shm_size: String(bytes) }];
const duration = (text: string, printed = text): Case => [
  `stop_grace_period: "${text}"`,
  { stop_grace_period: printed },
];
const built = (keys: string, printed: object): Case => [
  `build: ${keys}`,
  { build: { context: '/home/shop', dockerfile: 'Dockerfile', ...printed } },
];
const watched = (keys: string, printed: object): Case => [
  `develop: {watch: [{path: /p, ${keys}}]}`,
  { develop: { watch: [{ path: '/p', exec: { command: null }, ...printed }] } },
];

const spellings: Readonly<Record<string, readonly Case[]>> = {
  ports: [
    [
      'ports: [80, {target: 81}]',
      {
        ports: [
          { ...tcp, target: 80 },
          { ...tcp, target: 81 },
        ],
      },
    ],
    port('8080:80', { target: 80, published: '8080' }),
    port('65535', { target: 65_535 }),
    port('53:53/UDP', { target: 53, published: '53', protocol: 'udp' }),
    port('9/sctp', { target: 9, protocol: 'sctp' }),
    port('127.0.0.1:1:2', { host_ip: '127.0.0.1', published: '1', target: 2 }),
    port('127.0.0.1::2', { host_ip: '127.0.0.1', target: 2 }),
    port('[::1]:1:2', { host_ip: '::1', published: '1', target: 2 }),
    port('10-11', { target: 10 }, { target: 11 }),
    port('20-21:10-11', { target: 10, published: '20' }, { target: 11, published: '21' }),
    port('20-29:10', { target: 10, published: '20-29' }),
  ],
  volumes: [
    mount('/t/', { type: 'volume', volume: {} }),
    ['volumes: [/]', { volumes: [{ type: 'volume', target: '/' }] }],
    mount('data:/t/', { type: 'volume', source: 'data', volume: {} }),
    mount('data:/a/../t:ro,nocopy', { type: 'volume', source: 'data', read_only: true, volume: { nocopy: true } }),
    mount('data:/t:z', { type: 'volume', source: 'data', volume: {}, bind: { selinux: 'z' } }),
    mount('data:/t:slave', { type: 'volume', source: 'data', volume: {}, bind: { propagation: 'slave' } }),
    mount('my.data:/t', { type: 'volume', source: 'my.data', volume: {} }),
    mount('./a:/t', { type: 'bind', source: '/home/shop/a', bind: {} }),
    mount('~/a:/t:ro,rw', { type: 'bind', source: '/home/a', bind: {} }),
    mount('/a:/t:rw,ro,cached', { type: 'bind', source: '/a', read_only: true, bind: {} }),
    mount('/a:/t:nocopy', { type: 'bind', source: '/a', bind: {}, volume: { nocopy: true } }),
    mount('/a:/t:rshared,Z,unshared,shared2', {
      type: 'bind',
      source: '/a',
      bind: { propagation: 'rshared', selinux: 'Z' },
    }),
    [
      'volumes: [{type: bind, source: a, target: /t/}]',
      { volumes: [{ type: 'bind', source: '/home/shop/a', target: '/t' }] },
    ],
    [
      'volumes: [{type: bind, source: /a, target: /t, bind: {create_host_path: true, selinux: z}}]',
      { volumes: [{ type: 'bind', source: '/a', target: '/t', bind: { selinux: 'z' } }] },
    ],
  ],
  commands: [
    words('  run   it  ', 'run', 'it'),
    words(`a "b  c" 'd  e' f"g"'h'`, 'a', 'b  c', 'd  e', 'fgh'),
    words(`a "" ''`, 'a', '', ''),
    words(String.raw`a\ b "c\"d" 'e\f'`, 'a b', 'c"d', String.raw`e\f`),
    words(String.raw`"a\nb\tc"`, 'a\nb\tc'),
    words('a `b cd` $$(ef g)', 'a', '`b cd`', '$$(ef g)'),
    words('a "b; c" && d', 'a', 'b; c'),
    words('a 2>file', 'a'),
    words('a b2>file', 'a', 'b2'),
    words('a 2|b', 'a', '2'),
    words(''),
    ['entrypoint: a b', { entrypoint: ['a', 'b'] }],
    ['entrypoint: [], command: null', { entrypoint: [] }],
    ['healthcheck: {test: a b}', { healthcheck: { test: ['CMD-SHELL', 'a b'] } }],
  ],
  sizes: [
    size('100', 100),
    size('100b', 100),
    size('2k', 2048),
    size('2 KB', 2048),
    size('1.25MiB', 1_310_720),
    size('.25g', 268_435_456),
    size('1t', 1_099_511_627_776),
    size('0.3k', 307),
    ['memswap_limit: -1', { memswap_limit: '-1' }],
  ],
  durations: [
    duration('500ns'),
    duration('1us', '1µs'),
    duration('1500ns', '1.5µs'),
    duration('1ms'),
    duration('999.5ms'),
    duration('1000ms', '1s'),
    duration('59.5s'),
    duration('90s', '1m30s'),
    duration('59m', '59m0s'),
    duration('60m', '1h0m0s'),
    duration('2h5m1s'),
    duration('10d', '240h0m0s'),
    duration('1w1d', '192h0m0s'),
  ],
  'booleans and numbers': [
    [
      'tty: "yes", privileged: "On", read_only: "y", stdin_open: "TRUE"',
      { tty: true, privileged: true, read_only: true, stdin_open: true },
    ],
    ['init: "no", attach: "off"', { init: false, attach: false }],
    ['init: "n", attach: "False"', { init: false, attach: false }],
    ['cpus: "1.5", pids_limit: "-1", scale: "12"', { cpus: 1.5, pids_limit: -1, scale: 12 }],
    ['tty: false, cpus: 0, user: "", cap_add: [], labels: {}, x-note: {a: b}', {}],
    ['expose: [80, "81/udp", 80], group_add: [1, a]', { expose: ['80', '81/udp'], group_add: ['1', 'a'] }],
  ],
  'lists and mappings': [
    ['labels: [a=b=c, d, e=]', { labels: { a: 'b=c', d: '', e: '' } }],
    ['labels: {a: 1, b: true}', { labels: { a: '1', b: 'true' } }],
    ['environment: [A=1=2, B=, SET, UNSET]', { environment: { A: '1=2', B: '', SET: 'value', UNSET: null } }],
    ['environment: {SET: , UNSET}', { environment: { SET: 'value', UNSET: null } }],
    ['dns: a, dns_search: b, tmpfs: /c', { dns: ['a'], dns_search: ['b'], tmpfs: ['/c'] }],
    ['dns: ""', {}],
    [
      'extra_hosts: ["bb:1.1.1.1", "aa=[::1],2.2.2.2", "cc:::2"]',
      { extra_hosts: ['aa=2.2.2.2', 'aa=::1', 'bb=1.1.1.1', 'cc=::2'] },
    ],
    ['extra_hosts: {b: 1.1.1.1, a: ["::1", 2.2.2.2]}', { extra_hosts: ['a=2.2.2.2', 'a=::1', 'b=1.1.1.1'] }],
    ['ulimits: {core: 0}', { ulimits: { core: {} } }],
    ['provider: {type: t, options: {a: b}}', { provider: { type: 't', options: { a: ['b'] } } }],
    ['pull_policy: if_not_present', { pull_policy: 'missing' }],
    [
      'scale: 2, deploy: {mode: replicated}',
      { scale: 2, deploy: { mode: 'replicated', replicas: 2, resources: {}, placement: {} } },
    ],
  ],
  devices: [
    [
      'devices: [/a, "/b:/c", "/d:/e:r"]',
      {
        devices: [
          { source: '/a', target: '/a', permissions: 'rwm' },
          { source: '/b', target: '/c', permissions: 'rwm' },
          { source: '/d', target: '/e', permissions: 'r' },
        ],
      },
    ],
    ['gpus: all', { gpus: [{ count: -1 }] }],
    [
      'gpus: [{driver: a}, {count: all}, {count: 12}]',
      { gpus: [{ driver: 'a', count: -1 }, { count: -1 }, { count: 12 }] },
    ],
    [
      `blkio_config: {weight: 10, weight_device: [{path: /dev/a, weight: 20}], device_read_bps: ${JSON.stringify(rates)}}`,
      {
        blkio_config: {
          weight: 10,
          weight_device: [{ Path: '/dev/a', Weight: 20 }],
          device_read_bps: [{ Path: '/dev/a', Rate: '1024' }],
        },
      },
    ],
  ],
  builds: [
    built('.', {}),
    built('{target: t}', { target: 't' }),
    built('~/a', { context: '/home/a' }),
    built('{context: ../a}', { context: '/home/a' }),
    built('"https://example.com/a.git"', { context: 'https://example.com/a.git' }),
    built('"git@example.com:a.git"', { context: 'git@example.com:a.git' }),
    built('github.com/a/b', { context: 'github.com/a/b' }),
    built('vendor/github.com/a', { context: '/home/shop/vendor/github.com/a' }),
    built('{args: [A=1, SET, UNSET]}', { args: { A: '1', SET: 'value' } }),
    built('{ssh: [default]}', { ssh: ['default'] }),
    built('{ssh: [key=/k]}', { ssh: ['key=/k'] }),
    built('{additional_contexts: [a=b, "c=docker-image://d"]}', {
      additional_contexts: { a: '/home/shop/b', c: 'docker-image://d' },
    }),
    ['build: {dockerfile_inline: FROM i}', { build: { context: '/home/shop', dockerfile_inline: 'FROM i' } }],
  ],
  'watch rules': [
    watched('action: restart, ignore: a, include: [b]', { action: 'restart', ignore: ['a'], include: ['b'] }),
    watched('action: sync, target: /t, initial_sync: true', { action: 'sync', target: '/t', initial_sync: true }),
    watched('action: sync+exec, target: /t, exec: {command: a b}', {
      action: 'sync+exec',
      target: '/t',
      exec: { command: ['a', 'b'] },
    }),
  ],
  'secrets and configs': [
    [
      'secrets: [key], configs: [site]',
      { secrets: [{ source: 'key', target: '/run/secrets/key' }], configs: [{ source: 'site' }] },
    ],
    [
      'secrets: [{source: key, target: t, uid: "1", gid: "2", mode: 0440}]',
      { secrets: [{ source: 'key', target: 't', uid: '1', gid: '2', mode: '0440' }] },
    ],
    ['configs: [{source: site, mode: "640"}]', { configs: [{ source: 'site', mode: '0640' }] }],
    ['configs: [{source: site, mode: 0}]', { configs: [{ source: 'site', mode: '00' }] }],
    ['models: [llm]', { models: { llm: null } }],
    ['models: {llm: {endpoint_var: A, model_var: B}}', { models: { llm: { endpoint_var: 'A', model_var: 'B' } } }],
  ],
};

const resources =
  'volumes: {data: , my.data: }\nsecrets: {key: {file: k}}\nconfigs: {site: {content: c}}\nmodels: {llm: {model: m}}';
for (const [subject, cases] of Object.entries(spellings)) {
  await t.test(`compose config prints each syntax variant of ${subject} in the long syntax`, async (t) => {
    for (const [keys, printed] of cases)
      t.strictSame(printWeb(`${web(keys)}\n${resources}`, { env: { SET: 'value' } }), printed, keys);
  });
}

await t.test('compose config prints the keys of a mapping in alphabetical order', async (t) => {
  t.strictSame(Object.keys(printWeb(web('labels: [b, c, a]'))['labels'] as object), ['a', 'b', 'c']);
});

await t.test(
  'compose config prints a project with its name, the default network and the full names of its resources',
  async (t) => {
    const ipam = {
      driver: 'd',
      config: [{ subnet: '10.0.0.0/24', gateway: '10.0.0.1', aux_addresses: { a: '10.0.0.2' } }],
    };
    const text = `
services:
  web: {image: i, volumes: [data:/a, named:/b, outer:/c], secrets: [key], configs: [site], models: [llm]}
  db: {image: i, networks: [back]}
networks: {back: {driver: d, internal: true, enable_ipv6: false, ipam: ${JSON.stringify(ipam)}}, unused: }
volumes: {data: {labels: [a=b], driver_opts: {a: 1}}, named: {name: own}, outer: {external: true}}
secrets: {key: {file: key.txt}}
configs: {site: {environment: SITE}}
models: {llm: {model: m, context_size: 10, runtime_flags: [a]}}`;
    const { services, ...rest } = printConfig(text);
    t.strictSame(services['db'], { command: null, entrypoint: null, image: 'i', networks: { back: null } });
    t.strictSame(rest, {
      name: 'shop',
      networks: {
        back: { name: 'shop_back', driver: 'd', internal: true, enable_ipv6: false, ipam },
        default: { name: 'shop_default', ipam: {} },
      },
      volumes: {
        data: { name: 'shop_data', labels: { a: 'b' }, driver_opts: { a: '1' } },
        named: { name: 'own' },
        outer: { name: 'outer', external: true },
      },
      secrets: { key: { name: 'shop_key', file: '/home/shop/key.txt' } },
      configs: { site: { name: 'shop_site', environment: 'SITE' } },
      models: { llm: { model: 'm', context_size: 10, runtime_flags: ['a'] } },
    });
    t.strictSame(printConfig('name: empty'), { name: 'empty', services: {} });
  },
);

await t.test(
  "loadProject resolves a volume's device against the project directory only for the local driver with the bind option",
  async (t) => {
    const cases = [
      ['driver: local, driver_opts: {o: bind, device: a}', '/home/shop/a'],
      ['driver: local, driver_opts: {o: ro, device: a}', 'a'],
      ['driver: other, driver_opts: {o: bind, device: a}', 'a'],
      ['driver: local, driver_opts: {o: bind}', undefined],
    ] as const;
    for (const [keys, device] of cases) {
      const volumes = printConfig(`${web('volumes: [data:/a]')}\nvolumes: {data: {${keys}}}`)['volumes'];
      t.equal((volumes as { data: { driver_opts: { device?: string } } }).data.driver_opts.device, device, keys);
    }
  },
);

await t.test(
  'loadProject accepts deprecated syntax and shell operators in a command, and warns about them',
  async (t) => {
    const text = `version: "3"\n${web('command: a | b, volumes: [one:/a, two:/b]')}\nvolumes: {one: {external: {name: own}}, two: {external: {}}}`;
    t.strictSame(printConfig(text)['volumes'], {
      one: { name: 'own', external: true },
      two: { name: 'two', external: true },
    });
    t.strictSame(load(text).warnings, [
      `compose.yaml:2: services.web.command: no shell runs this command, so everything from "|" on is dropped; use sh -c '…'`,
      'compose.yaml:3: volumes.one.external: external.name is deprecated; set name and external: true',
      'compose.yaml:3: volumes.two.external: external.name is deprecated; set name and external: true',
      'compose.yaml:1: version: obsolete and ignored; remove it',
    ]);
  },
);

await t.test('loadProject treats a service key without a value as absent', async (t) => {
  t.strictSame(printWeb(web('user: , ports: , deploy: ')), {});
});

await t.test('loadProject rejects a malformed value with a message that describes the expected format', async (t) => {
  const wrong = (key: string, meaning: string, ...values: readonly string[]) =>
    values.map((value) => [`${key}: "${value}"`, `${key}: must be ${meaning}, not "${value}"`] as const);
  const badPort = (spec: string, problem: string) =>
    [`ports: ["${spec}"]`, `ports[0]: ${problem} in "${spec}"; the form is [[IP:]HOST:]PORT[/udp]`] as const;
  const badMount = (spec: string) =>
    [`volumes: ["${spec}"]`, `volumes[0]: invalid volume "${spec}"; the form is [SOURCE:]TARGET[:OPTIONS]`] as const;
  const badMode = (mode: string) =>
    [
      `configs: [{source: a, mode: ${mode}}]`,
      `configs[0].mode: must be a file mode such as 0440, not "${mode.replaceAll('"', '')}"`,
    ] as const;
  const cases: readonly (readonly [string, string])[] = [
    ['user: 1000', 'user: must be a string (quote it), not "1000"'],
    ['labels: {a: [b]}', 'labels.a: must be a string, a number or a boolean, not a list'],
    ['labels: [1]', 'labels[0]: must be a string'],
    ['labels: a', 'labels: must be a mapping'],
    ['storage_opt: [a]', 'storage_opt: must be a mapping'],
    ['cap_add: a', 'cap_add: must be a list'],
    ['dns: true', 'dns: must be a list'],
    ['tty: {}', 'tty: must be true or false, not a mapping'],
    ...wrong('tty', 'true or false', 'maybe', 'yess', 'ayes'),
    ...wrong('cpu_shares', 'an integer', '1.5', 'a1', '1234567890123456'),
    ...wrong('scale', 'a non-negative integer', '-1', '1a'),
    ...wrong('cpus', 'a number', 'many', ' '),
    ...wrong('gpus', 'all or an integer', 'a1', '1a'),
    ...wrong('shm_size', 'a size such as 512m', '1x', 'm', '-2'),
    ...wrong('stop_grace_period', 'a duration such as 1m30s', '10', '1y'),
    ...wrong('cgroup', 'one of host, private', 'own'),
    ...wrong('container_name', 'a name of two or more letters, digits, _, . and -', 'a', '--'),
    ...wrong(
      'pull_policy',
      'always, never, missing, build, daily, weekly or every_DURATION',
      'not-always',
      'every_1hx',
    ),
    ...['"448"', '"844"', '1.5', '-1'].map(badMode),
    badPort('8o', 'invalid port "8o"'),
    badPort('o8:1', 'invalid port "o8"'),
    badPort('65536', 'invalid port "65536"'),
    badPort('2-1', 'invalid port "2-1"'),
    badPort('host:1:2', 'invalid IP address'),
    badPort('x[::1]:1:2', 'invalid IP address'),
    badPort('1/icmp', 'invalid protocol'),
    badPort('1-3:1-2', 'ranges of different lengths'),
    ...['aa:/b:ro:c', 'aa::ro', ':/b'].map(badMount),
    ['volumes: [{type: bind, target: /a}]', 'volumes[0]: a bind mount needs a source'],
    ['devices: ["/a:/b:r:c"]', 'devices[0]: invalid device "/a:/b:r:c"; the form is SOURCE[:TARGET[:PERMISSIONS]]'],
    ['extra_hosts: [a]', 'extra_hosts[0]: invalid host "a"; the form is HOST=IP'],
    ['extra_hosts: ["=a"]', 'extra_hosts[0]: invalid host "=a"; the form is HOST=IP'],
    ['gpus: [{count: 1, device_ids: [a]}]', 'gpus[0]: count and device_ids are mutually exclusive'],
    ...[`a "b`, `a 'b`, 'a (b)'].map(
      (line) =>
        [
          `command: ${line}`,
          'command: unbalanced quotes or parentheses; quote them, or write the command as a list',
        ] as const,
    ),
    ['ports: [{published: 1}]', 'ports[0]: target is required'],
    ['volumes: [{target: /a}]', 'volumes[0]: type is required'],
    ['volumes: [{type: tmpfs}]', 'volumes[0]: target is required'],
    ['devices: [{target: /a}]', 'devices[0]: source is required'],
    ['secrets: [{target: a}]', 'secrets[0]: source is required'],
    ['ulimits: {a: {soft: 1}}', 'ulimits.a: hard is required'],
    ['post_start: [{user: u}]', 'post_start[0]: command is required'],
    ['develop: {watch: [{path: a}]}', 'develop.watch[0]: action is required'],
    ['env_file: [{required: false}]', 'env_file[0]: path is required'],
    ['extends: {file: a}', 'extends: service is required'],
    ['provider: {}', 'provider: type is required'],
    ['depends_on: {db: {restart: true}}', 'depends_on.db: condition is required'],
    ['enviroment: []', 'enviroment: unknown key; did you mean environment?'],
    ['Cap-Addition: []', 'Cap-Addition: unknown key; did you mean cap_add?'],
    ['port: []', 'port: unknown key; did you mean ports?'],
    ['zzz: []', 'zzz: unknown key'],
    ['logging: {zzz: a}', 'logging.zzz: unknown key; did you mean driver or options?'],
  ];
  for (const [keys, message] of cases)
    t.equal(loadingError(web(keys)), `compose.yaml:1: services.web.${message}`, keys);
});

await t.test('loadProject rejects a top-level entry that has an invalid name or lacks a required key', async (t) => {
  const cases = [
    ['services: {a b: {image: i}}', 'services.a b: a name may contain only letters, digits, _, . and -'],
    ['models: {llm: {name: a}}', 'models.llm: model is required'],
    ['include: [{env_file: a}]', 'include[0]: path is required'],
    ['volumes: {data: a}', 'volumes.data: must be a mapping'],
  ] as const;
  for (const [text, message] of cases) t.equal(loadingError(text), `compose.yaml:1: ${message}`, text);
});
