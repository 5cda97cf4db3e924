/**
 * These tests check how each key of a Compose service is translated into its StackService, and which keys cause a
 * warning that they are ignored.
 */
import t from 'tap';
import { type TranslationSetup, translateFile, web } from '../../support/projects.ts';
import { asJson } from '../../support/results.ts';

const plainTask = {
  image: 'i',
  pullPolicy: 'IfNotPresent',
  restart: { condition: 'none' },
  networks: [{ name: 'default' }],
};
const allAtOnce = { parallelism: 0, monitorSeconds: 0, failureAction: 'continue' };

/**
 * One test case: the service's settings in the Compose file, the fields in which the resulting task differs from
 * `plainTask`, and the expected warnings.
 */
type TaskCase = readonly [keys: string, fields: object, ...warnings: readonly string[]];

const aliased = (...aliases: readonly string[]) => ({ networks: [{ name: 'default', aliases }] });
const notMissing = 'pull_policy: ignored: the image is fetched only if it is missing';
const onNodeNetwork = (aboutPorts: string): readonly string[] =>
  [
    "host is the network of the cluster's node, not of this machine: the service does not see this machine's interfaces, firewall or LAN broadcasts",
    aboutPorts,
    "at 127.0.0.1 the service reaches only those TCP ports of this machine that the cluster's config lists, as in `network: { hostPorts: [5432] }`",
  ].map((text) => `network_mode: ${text}`);
const podLimit = 'pids_limit: a service has at most 4096 processes and threads, unless its node sets --pod-max-pids';

const taskCases: Readonly<Record<string, readonly TaskCase[]>> = {
  'the process': [
    ['entrypoint: a b, command: [c], working_dir: /w', { entrypoint: ['a', 'b'], command: ['c'], workingDir: '/w' }],
    ['entrypoint: [], command: [c]', { entrypoint: [], command: ['c'] }],
    ['environment: [A=1, B=, UNSET]', { environment: { A: '1', B: '' }, unsetVariables: ['UNSET'] }],
    ['tty: true, stdin_open: true, attach: false', { tty: true, stdin: true }],
    ['working_dir: "", user: "", hostname: ""', {}],
    ['entrypoint: [""], command: [c]', { entrypoint: [], command: ['c'] }],
    ['stop_signal: "", init: false, ulimits: {}, sysctls: [], cap_add: [""], tmpfs: "", platform: ""', {}],
    ['init: true, stop_signal: int', { init: true, stopSignal: 'SIGINT' }],
    ['stop_signal: SIGRTMIN+3', { stopSignal: '37' }],
    ['stop_signal: "9"', { stopSignal: '9' }],
    [
      'ulimits: {core: 0, memlock: {soft: 1, hard: -1}}',
      {
        ulimits: [
          { name: 'core', soft: 0, hard: 0 },
          { name: 'memlock', soft: 1, hard: -1 },
        ],
      },
    ],
    ['sysctls: [net.core.somaxconn=9, kernel.sem=1]', { sysctls: { 'net.core.somaxconn': '9', 'kernel.sem': '1' } }],
    [
      `post_start: [{command: a b}], pre_stop: [{command: [c, "it's"], working_dir: /w}, {command: d, environment: [A=1]}]`,
      {
        postStart: ['a', 'b'],
        preStop: ['/bin/sh', '-c', String.raw`('cd' '/w' && 'c' 'it'\''s') && ('export' 'A=1' && 'd')`],
      },
    ],
    ['stop_grace_period: 0s', { stopGraceSeconds: 0 }],
    ['stop_grace_period: 1001ms', { stopGraceSeconds: 2 }],
    [
      'labels: {a: label, b: label}, annotations: {b: annotation, c: annotation}',
      { labels: { a: 'label', b: 'label', c: 'annotation' } },
    ],
    [
      'labels: {"a b": x}, annotations: {"c d": x}, deploy: {labels: {"e f": x}}',
      {},
      ...['annotations.c d', 'labels.a b', 'deploy.labels.e f'].map(
        (key) => `${key}: ignored: not a valid name for an annotation`,
      ),
    ],
  ],
  'the image': [
    ['pull_policy: never', { pullPolicy: 'Never' }],
    ['pull_policy: always', { pullPolicy: 'Always' }],
    ['pull_policy: missing', {}],
    [`platform: linux/${process.arch === 'x64' ? 'x86_64' : 'arm64/v8'}`, {}],
    ['platform: linux/s390x', {}, "platform: ignored: the service runs the image for its node's own platform"],
    ['pull_policy: build, build: .', {}],
    ['pull_policy: always, build: .', {}, notMissing],
    ['pull_policy: daily', {}, notMissing],
    ['image: !reset null, build: .', { image: 'shop-web' }],
  ],
  'the restart policy': [
    ['restart: "no"', {}],
    ['restart: always', { restart: { condition: 'any' } }],
    ['restart: unless-stopped', { restart: { condition: 'any' } }],
    ['restart: on-failure', { restart: { condition: 'on-failure' } }],
    ['restart: on-failure:0', { restart: { condition: 'on-failure' } }],
    ['restart: on-failure:3', { restart: { condition: 'on-failure', maxAttempts: 3 } }],
    ['restart: on-failure:12', { restart: { condition: 'on-failure', maxAttempts: 12 } }],
    [
      'deploy: {restart_policy: {condition: on-failure, max_attempts: 2}}',
      { restart: { condition: 'on-failure', maxAttempts: 2 } },
    ],
    ['deploy: {restart_policy: {max_attempts: 2}}', { restart: { maxAttempts: 2 } }],
    ['deploy: {mode: replicated-job, restart_policy: {max_attempts: 2}}', { restart: { maxAttempts: 2 } }],
    ['deploy: {restart_policy: {condition: any, max_attempts: 0}}', { restart: { condition: 'any' } }],
    ['restart: always, deploy: {restart_policy: {condition: none}}', {}],
    ['deploy: {restart_policy: {}}', { restart: undefined }],
    ['deploy: {mode: replicated}', {}],
    ['deploy: {mode: global}', { restart: undefined }],
    ['restart: "no", deploy: {mode: global}', {}],
    ['deploy: {update_config: {}}', { restart: undefined, drains: true }],
    ['deploy: {rollback_config: {}}', { restart: undefined }],
  ],
  security: [
    ['user: "1:2", read_only: true, privileged: true', { user: '1:2', readOnly: true, privileged: true }],
    ['logging: {driver: none}', { keepsNoLog: true }],
    ['logging: {driver: syslog}', {}, 'logging: ignored: not supported'],
    [
      'volumes: [{type: bind, source: /etc, target: /a, read_only: true, bind: {recursive: readonly}}]',
      { mounts: [{ type: 'bind', source: '/etc', target: '/a', readOnly: true, recursive: 'readonly' }] },
    ],
    ['cap_add: [A], cap_drop: [B]', { capAdd: ['A'], capDrop: ['B'] }],
    [
      'group_add: [10, a1, 1a]',
      { groups: [10] },
      'group_add: a1 is ignored: use the numeric group ID',
      'group_add: 1a is ignored: use the numeric group ID',
    ],
    ['security_opt: [no-new-privileges]', { noNewPrivileges: true }],
    ['security_opt: ["no-new-privileges=false"]', {}],
    ['security_opt: ["no-new-privileges:true", "label=disable", "label:disable"]', { noNewPrivileges: true }],
    ['security_opt: ["seccomp:unconfined", "apparmor=unconfined"]', { unconfined: ['seccomp', 'apparmor'] }],
    ['pid: host, ipc: host, shm_size: 1k', { hostNamespaces: ['pid', 'ipc'] }],
    ['ipc: shareable, userns_mode: host, cgroup: private, runtime: runc, isolation: default', {}],
    ['pid: "container:a"', {}, 'pid: ignored: the service has a PID namespace of its own'],
    ['runtime: nvidia', {}, 'runtime: ignored: the service gets no GPU'],
    ['devices: ["/dev/null:/dev/a"]', { mounts: [{ type: 'device', source: '/dev/null', target: '/dev/a' }] }],
    [
      'security_opt: ["unmask=no-new-privileges"]',
      {},
      'security_opt: unmask=no-new-privileges is ignored: not supported',
    ],
  ],
  'the health check': [
    [
      'healthcheck: {test: a, interval: 1s, timeout: 2s, retries: 3, start_period: 3500ms}',
      {
        healthcheck: {
          test: ['CMD-SHELL', 'a'],
          intervalSeconds: 1,
          timeoutSeconds: 2,
          retries: 3,
          startPeriodSeconds: 4,
        },
      },
    ],
    ['healthcheck: {test: a, disable: true}', { healthcheck: { test: ['NONE'] } }],
    [
      'healthcheck: {start_period: 9s, start_interval: 1s}',
      { healthcheck: { startPeriodSeconds: 9, startIntervalSeconds: 1 } },
    ],
    ['healthcheck: {test: [], interval: 0s, retries: 0}', {}],
  ],
  resources: [
    ['cpu_quota: 25000, cpu_period: 50000', { limits: { cpus: 0.5 } }],
    ['cpu_quota: -1', {}],
    [
      'cpus: 0.5, mem_limit: 2k, mem_reservation: 1k',
      { limits: { cpus: 0.5, memoryBytes: 2048 }, reservations: { memoryBytes: 1024 } },
    ],
    [
      'deploy: {resources: {limits: {cpus: "2", memory: 2k}, reservations: {cpus: "1", memory: 1k}}}',
      { limits: { cpus: 2, memoryBytes: 2048 }, reservations: { cpus: 1, memoryBytes: 1024 } },
    ],
  ],
  'the number of processes': [
    ['pids_limit: 9', { maxPids: 9 }],
    ['deploy: {resources: {limits: {pids: 4096}}}', { maxPids: 4096 }],
    ['pids_limit: 0', {}],
    ['pids_limit: -1', {}, podLimit],
    ['pids_limit: 99999999', { maxPids: 2 ** 22 }, podLimit],
  ],
  placement: [
    [
      'deploy: {placement: {constraints: [node.role==worker], preferences: [{spread: node.labels.a}, {}], max_replicas_per_node: 1}}',
      { placement: { constraints: ['node.role==worker'], spread: ['node.labels.a'], maxReplicasPerNode: 1 } },
    ],
    [
      'deploy: {placement: {max_replicas_per_node: 2}}',
      {},
      'deploy.placement.max_replicas_per_node: ignored: only 1 is supported',
    ],
  ],
  'names and networks': [
    ['hostname: a', { hostname: 'a', ...aliased('a') }],
    ['hostname: db-1x', { hostname: 'db-1x', ...aliased('db-1x') }],
    ['hostname: db.local, domainname: test', { hostname: 'db.local', domainName: 'test', ...aliased('db.local') }],
    ['container_name: own, networks: {default: {aliases: [own, web, more]}}', aliased('own', 'more')],
    ['dns_search: A.test.', { dnsSearch: ['a.test'] }],
    ['dns_search: ["", "."], dns: [""], dns_opt: [""]', {}],
    [
      'dns: [192.0.2.1, 192.0.2.2, "::1", 192.0.2.4], dns_opt: [rotate]',
      { dns: ['192.0.2.1', '192.0.2.2', '::1'], dnsOptions: ['rotate'] },
      'dns: 192.0.2.4 is ignored: a service has at most 3 name servers',
    ],
    [
      'extra_hosts: ["a=10.0.0.1", "b=host-gateway"]',
      {
        extraHosts: [
          { name: 'a', address: '10.0.0.1' },
          { name: 'b', address: 'host-gateway' },
        ],
      },
    ],
    [
      'network_mode: host, dns_search: a',
      { networks: undefined, networkMode: 'host', dnsSearch: ['a'] },
      ...onNodeNetwork(
        'no port of the service answers on this machine: add `ports: ["PORT:PORT"]` for each, and let it listen at all addresses',
      ),
    ],
    [
      'network_mode: host, ports: ["1:8123", 9000]',
      { networks: undefined, networkMode: 'host' },
      ...onNodeNetwork(
        "only the ports in `ports` (8123, 9000) answer at this machine's 127.0.0.1, and only if the service listens at all addresses",
      ),
    ],
    ['network_mode: none', { networks: undefined, networkMode: 'loopback' }],
    [
      'network_mode: none, ports: [80]',
      { networks: undefined, networkMode: 'loopback' },
      'ports: ignored in network mode none',
    ],
    ['network_mode: bridge', { networks: [{ name: 'bridge' }] }],
  ],
  'watch rules': [
    ['build: ., develop: {watch: [{path: a, action: rebuild}]}', {}],
    ['develop: {watch: [{path: a, action: sync+exec, target: /t, exec: {command: a, working_dir: /w}}]}', {}],
    [
      'develop: {watch: [{path: a, action: rebuild}]}',
      {},
      'develop.watch: the action rebuild cannot update the files of a service that has no build',
    ],
  ],
  'keys without effect': [
    ['cpuset: "1", storage_opt: {}, oom_kill_disable: false', {}, 'cpuset: ignored: not supported'],
    [
      'cpu_shares: 512',
      {},
      'cpu_shares: ignored: services share the CPUs in proportion to deploy.resources.reservations.cpus',
    ],
    ['mem_swappiness: 0', {}, 'mem_swappiness: ignored: not supported'],
    ['build: {target: t, cache_from: [a], cache_to: [a]}', {}, 'build.cache_to: ignored: not supported'],
    [
      'deploy: {restart_policy: {condition: none, delay: 1s}}',
      {},
      'deploy.restart_policy.delay: ignored: not supported',
    ],
  ],
};

for (const [subject, cases] of Object.entries(taskCases)) {
  await t.test(`translate turns a Compose service's keys into task fields or warnings: ${subject}`, async (t) => {
    for (const [keys, fields, ...expected] of cases) {
      const { task, warnings } = translateFile(`${web()}\n---\nservices: {web: {${keys}}}`);
      t.strictSame(
        [task, warnings],
        [asJson({ ...plainTask, ...fields }), expected.map((line) => `services.web.${line}`)],
        keys,
      );
    }
  });
}

await t.test(
  "translate puts a StackService in its project's namespace, and records the service's original name in an annotation",
  async (t) => {
    const { services } = translateFile('services: {my_db: {image: i, deploy: {labels: {a: b}}}}', {
      flags: { name: 'a_b' },
    });
    t.strictSame(services['my_db'], {
      apiVersion: 'compose.flotilla.dev/v1alpha1',
      kind: 'StackService',
      metadata: {
        name: 'my-db-e0a37',
        namespace: 'a-b-648fa',
        labels: { 'compose.flotilla.dev/project': 'a-b-648fa' },
        annotations: { a: 'b', 'compose.flotilla.dev/name': 'my_db' },
      },
      spec: { task: { ...plainTask, ...aliased('my_db') }, replicaName: 'a_b-my_db', update: allAtOnce },
    });
  },
);

await t.test(
  "translate turns `scale` and `deploy` into a StackService's mode, replica count, and update and rollback policies",
  async (t) => {
    const cases: readonly (readonly [string, object])[] = [
      ['scale: 0', { replicas: 0 }],
      ['deploy: {replicas: 2, endpoint_mode: vip}', { replicas: 2, endpointMode: 'vip' }],
      ...['replicated', 'global', 'replicated-job', 'global-job'].map(
        (mode) => [`deploy: {mode: ${mode}}`, { mode }] as const,
      ),
      [
        'deploy: {update_config: {parallelism: 2, delay: 3s, monitor: 4s, order: start-first, max_failure_ratio: 0.5, failure_action: pause}}',
        {
          update: {
            parallelism: 2,
            delaySeconds: 3,
            monitorSeconds: 4,
            order: 'start-first',
            maxFailureRatio: 0.5,
            failureAction: 'pause',
          },
        },
      ],
      ['deploy: {rollback_config: {failure_action: continue}}', { rollback: { failureAction: 'continue' } }],
    ];
    for (const [keys, fields] of cases) {
      const { spec, warnings } = translateFile(web(keys));
      t.strictSame(
        asJson([{ ...spec, task: undefined }, warnings]),
        [{ replicaName: 'shop-web', update: allAtOnce, ...fields }, []],
        keys,
      );
    }
  },
);

await t.test('translate turns depends_on into StackService dependencies, and omits disabled services', async (t) => {
  const { spec } = translateFile(`
services:
  web:
    image: i
    depends_on:
      a: {condition: service_started}
      b: {condition: service_healthy, required: false}
      my_db: {condition: service_completed_successfully}
      debug: {condition: service_started, required: false}
  a: {image: i}
  b: {image: i}
  my_db: {image: i}
  debug: {image: i, profiles: [debug]}`);
  t.strictSame(spec?.dependsOn, [
    { service: 'a', condition: 'started' },
    { service: 'b', condition: 'healthy', optional: true },
    { service: 'my-db-e0a37', condition: 'completed' },
  ]);
});

await t.test(
  'translate turns each alias in `links` into a network alias of the linked service, even if the linking service is disabled',
  async (t) => {
    const { task, warnings } = translateFile(`
services:
  web: {image: i, networks: [my_net, b, c, d]}
  db: {image: i, links: [web]}
  debug: {image: i, profiles: [debug], links: ["web:site", "db:sql"]}
networks: {my_net: {internal: true, driver: bridge}, b: {driver: overlay, internal: false}, c: {}, d: {external: true}}`);
    const aliases = ['site'];
    t.strictSame(task?.networks, [
      { name: 'my-net-01e69', aliases, internal: true },
      ...['b', 'c', 'd'].map((name) => ({ name, aliases })),
    ]);
    t.strictSame(warnings, []);
  },
);

await t.test(
  'translate publishes a port on the requested host address if the type of cluster supports it, and warns otherwise',
  async (t) => {
    const port = { target: 80, published: 8080, protocol: 'TCP' };
    const notServed = (address: string): string =>
      `services.web.ports: ${address} is not served: the port answers at 127.0.0.1`;
    const cases: readonly (readonly [string, NonNullable<TranslationSetup['cluster']>, object, ...string[]])[] = [
      ['"8080-8090:80"', 'local', port],
      ['"80/sctp"', 'local', { target: 80, protocol: 'SCTP' }],
      ['{target: 80, published: "8080", mode: host}', 'local', { ...port, mode: 'host' }],
      ['"127.0.0.1:8080:80"', 'local', { ...port, hostIP: '127.0.0.1' }],
      ['"192.0.2.1:8080:80"', 'local', { ...port, hostIP: '192.0.2.1' }],
      ['"192.0.2.1:8080:80"', 'machines', { ...port, hostIP: '192.0.2.1' }],
      ['"192.0.2.1:8080:80"', 'remote', { ...port, hostIP: '192.0.2.1' }],
      ['"127.0.0.2:8080:80"', 'remote', { ...port, hostIP: '127.0.0.1' }, notServed('127.0.0.2')],
      ['"0.0.0.0:8080:80", "[::]:8080:80"', 'machines', port],
    ];
    for (const [ports, cluster, published, ...expected] of cases) {
      const { spec, warnings } = translateFile(web(`ports: [${ports}]`), { cluster });
      t.strictSame([spec?.ports, warnings], [[published], expected], `${ports} on a ${cluster} cluster`);
    }
  },
);
