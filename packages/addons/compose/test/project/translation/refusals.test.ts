/**
 * These tests check which keys of a compose file the translation rejects, either because they are invalid or because
 * ignoring them would be dangerous.
 */
import t from 'tap';
import { buildWarnings, checkBuild } from '@flotilla/compose/project';
import { describeRefusal, load, translateFile, web, withFixedPaths } from '../../support/projects.ts';

await t.test('translate rejects a service that cannot run, and reports the file, line and key', async (t) => {
  const restarts = 'no, always, unless-stopped, on-failure';
  const cases = [
    ['restart: on-failure:3x', `.restart: must be one of ${restarts}, not "on-failure:3x"`],
    ['restart: not-on-failure:3', `.restart: must be one of ${restarts}, not "not-on-failure:3"`],
    ['deploy: {mode: x}', '.deploy.mode: must be one of replicated, global, replicated-job, global-job, not "x"'],
    ['deploy: {endpoint_mode: x}', '.deploy.endpoint_mode: must be one of vip, dnsrr, not "x"'],
    [
      'deploy: {restart_policy: {condition: x}}',
      '.deploy.restart_policy.condition: must be one of any, on-failure, none, not "x"',
    ],
    [
      'deploy: {update_config: {failure_action: x}}',
      '.deploy.update_config.failure_action: must be one of pause, continue, rollback, not "x"',
    ],
    ['ports: [{target: 1, protocol: x}]', '.ports: must be one of TCP, UDP, SCTP, not "X"'],
    ['ports: [{target: 1, mode: x}]', '.ports: must be one of ingress, host, not "x"'],
    ['ports: ["1:1", "1:2"], entrypoint: []', ': port 1/TCP is published twice; an empty entrypoint needs a command'],
    ['image: !reset null, provider: {type: t}', ': needs an image or a build: providers are not supported'],
  ] as const;
  for (const [keys, message] of cases)
    t.equal(
      describeRefusal(() => translateFile(`${web()}\n---\nservices: {web: {${keys}}}`)),
      `compose.yaml:3: services.web${message}`,
      keys,
    );
});

await t.test('compose build warns only about ignored keys in the build section', async (t) => {
  const build = 'build: {ssh: [default], secrets: [{source: key, target: t, uid: "1"}]}';
  const { project } = load(`${web(`init: true, ${build}`)}\nsecrets: {key: {file: k}}`);
  t.strictSame(withFixedPaths(buildWarnings(project)), [
    '/home/shop/compose.yaml:1: services.web.build.ssh: ignored: not supported',
    '/home/shop/compose.yaml:1: services.web.build.secrets.uid: ignored: not supported',
  ]);
});

const others = `services:
  vpn: {image: i, container_name: tunnel, hostname: gate, volumes: ["/etc:/a", "data:/b"]}
  chained: {image: i, network_mode: "service:vpn", volumes: [/anonymous]}
  offline: {image: i, network_mode: none}
volumes: {data: }`;
const beside = (keys: string, more = ''): string => `${others}\n---\n${web(keys)}\n${more}`;

await t.test(
  'translate rejects a project with a key that is dangerous to ignore, or with a value that Docker rejects',
  async (t) => {
    const fixed = 'networks: {default: {ipv4_address: 10.1.0.9}}';
    const network = (keys: string): string => `networks: {default: {${keys}}}`;
    const cases: readonly (readonly [keys: string, problem: RegExp, more?: string])[] = [
      ['network_mode: "container:gluetun"', /network_mode: gluetun is not in this project/],
      ['network_mode: "ns:/run/netns/vpn"', /network_mode: ns:.* is not supported/],
      ['network_mode: "container:shop-web-1"', /in a cycle/],
      ['network_mode: "service:vpn", ports: [80]', /ports: .* publish the ports on that service/],
      ['network_mode: "service:vpn", dns: 1.1.1.1', /dns: .* set this key on that service/],
      ['network_mode: host, sysctls: [net.core.somaxconn=1]', /can't be set in network mode host/],
      ['sysctls: [vm.max_map_count=1]', /belongs to the whole machine/],
      ['security_opt: [seccomp=strict.json]', /without the profile/],
      ['security_opt: ["apparmor:own"]', /without the profile/],
      ['security_opt: ["apparmor:builtin"]', /without the profile/],
      ['security_opt: ["no-new-privileges:yes"]', /must be true or false/],
      ['security_opt: [no-new-privileges], privileged: true', /privileged service/],
      ['security_opt: ["label=level:s0:c1"]', /without the confinement/],
      ['security_opt: [mask=/proc/cpuinfo]', /without the confinement/],
      ['tmpfs: "/a:mode=u+w"', /must be an octal number/],
      ['volumes: [{type: bind, source: /etc, target: /a, bind: {recursive: readonly}}]', /must be read-only/],
      ['develop: {watch: [{path: ., target: /a, action: sync+exec, exec: {command: a, user: www}}]}', /not as www/],
      ['', /more open/, network('driver_opts: {com.docker.network.bridge.gateway_mode_ipv4: isolated}')],
      ['runtime: runsc', /without the isolation of runsc/],
      ['userns_mode: auto', /userns_mode: auto is not supported/],
      ['isolation: hyperv', /only the isolation/],
      ['post_start: [{command: a, user: root}]', /another user/],
      ['pre_start: [{command: a, per_replica: true}]', /pre_start: per_replica is not supported/],
      ['pre_start: [{command: a}], volumes: [/a]', /would not see the service's anonymous volumes/],
      ['stop_signal: SIGNONE', /not a signal/],
      ['stop_signal: "65"', /not a signal/],
      ['ulimits: {files: 1}', /ulimit files is unknown/],
      ['ulimits: {nofile: {soft: 2, hard: 1}}', /exceeds its hard limit/],
      ['extra_hosts: ["a="]', /"" is not an IP address/],
      ['dns: resolver', /"resolver" is not an IP address/],
      ['dns_search: "a b"', /not a domain name/],
      ['working_dir: app', /absolute path/],
      ['ports: [{target: 80, published: http}]', /"http" is not a port/],
      ['devices: [/dev/absent]', /does not exist/],
      ['volumes: [{type: image, source: j, target: /b}]', /type image is not supported/],
      ['volumes: ["far:/a"]', /far.driver_opts: .* somewhere else/, 'volumes: {far: {driver_opts: {type: nfs}}}'],
      ['volumes: ["far:/a"]', /far.driver: .* somewhere else/, 'volumes: {far: {driver: rclone}}'],
      ['volumes_from: ["container:other"]', /must be another service/],
      [fixed, /lies in no subnet/],
      [fixed, /lies in no subnet/, network('ipam: {config: [{subnet: 10.2.0.0/16}]}')],
      ['', /encrypted: .* more open/, network('driver_opts: {encrypted: ""}')],
      ['', /enable_icc: .* more open/, network('driver_opts: {com.docker.network.bridge.enable_icc: "false"}')],
      ['', /driver: .* a different route/, network('driver: wireguard')],
      ['', /driver: .* on your LAN.* with `ports`/, network('driver: macvlan')],
      ['', /driver: .* on your LAN/, network('driver: ipvlan')],
    ];
    for (const [keys, problem, more] of cases)
      t.match(
        describeRefusal(() => translateFile(beside(keys, more))),
        problem,
        `${keys} ${more ?? ''}`,
      );
  },
);

await t.test(
  'translate resolves network_mode to the service that owns the network, whether it is named directly, by container name or through a third service',
  async (t) => {
    for (const mode of ['service:vpn', 'container:tunnel', 'service:chained']) {
      const { spec } = translateFile(beside(`network_mode: "${mode}"`));
      t.hasStrict(spec?.task, { networkMode: 'service', networkService: 'vpn', hostname: 'gate' }, mode);
      t.match(spec?.dependsOn, [{ service: 'vpn' }], 'and waits for it');
    }
    t.equal(translateFile(beside('network_mode: "service:offline"')).task?.networkMode, 'loopback');
  },
);

await t.test(
  "volumes_from adds the other service's mounts, and the service's own mounts take precedence at the same target",
  async (t) => {
    const { task, warnings } = translateFile(beside('volumes_from: ["vpn:ro"], volumes: ["/usr:/a"]'));
    t.strictSame(task?.mounts, [
      { type: 'bind', source: '/usr', target: '/a' },
      { type: 'volume', source: 'data', target: '/b', readOnly: true },
    ]);
    t.strictSame([task?.volumesFrom, warnings], [[{ service: 'vpn', readOnly: true }], []]);
  },
);

await t.test(
  'checkBuild rejects a build that needs a custom network, extra hosts, additional contexts or another platform',
  async (t) => {
    const cases = [
      ['build: {network: vpn}', /must not run outside the network vpn/],
      ['build: {extra_hosts: ["mirror=192.0.2.1"]}', /other hosts/],
      ['build: {additional_contexts: {base: .}}', /would pull images/],
      ['build: {platforms: [linux/s390x]}', /builds only for/],
      ['build: ., platform: linux/s390x', /builds only for/],
    ] as const;
    const check = (keys: string) => (): void => checkBuild(load(web(keys)).project, 'web');
    for (const [keys, problem] of cases) t.throws(check(keys), problem, keys);
    t.doesNotThrow(check('build: {network: none, platforms: [linux, linux/s390x]}'));
  },
);

await t.test('a volume that binds a directory keeps its options noexec and nosuid', async (t) => {
  const volumes = 'volumes: {etc: {driver_opts: {type: none, device: /etc, o: "bind,noexec"}}}';
  t.match(translateFile(beside('volumes: ["etc:/a"]', volumes)).task?.mounts, [{ flags: ['noexec'] }]);
});

await t.test('as in Docker Compose, start_interval is refused without start_period', async (t) => {
  t.match(
    describeRefusal(() => translateFile(web('healthcheck: {start_interval: 1s}'))),
    'requires start_period',
  );
});
