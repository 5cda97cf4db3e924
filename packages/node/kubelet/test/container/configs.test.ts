/** Tests the CRI configs, the environment and the files that the kubelet derives from a pod's spec. */
import { readFileSync } from 'node:fs';
import type { Container, EnvVar, Service, Volume } from '@flotilla/api';
import { until } from '@flotilla/base/test/support/until';
import type { Image } from '@flotilla/cri';
import { withMemoryCap } from '@flotilla/base/test/support/boundaries';
import t from 'tap';
import { variableFromFile } from '../../dist/container/config/env-file.js';
import { containerEnvironment } from '../../dist/container/config/environment.js';
import { hostsMount, podNames, sharedHostsMount } from '../../dist/container/config/host-names.js';
import { linuxResources } from '../../dist/container/config/linux-resources.js';
import { createRuntimeConfigs, type RuntimeConfigsOptions } from '../../dist/container/config/runtime-configs.js';
import { checkNonRoot } from '../../dist/container/config/security-context.js';
import { serviceVariables } from '../../dist/container/config/service-variables.js';
import { noEdits } from '../../dist/devices/container-edits.js';
import { isFilledFromImage } from '../../dist/docker/image-settings.js';
import { followHosts } from '../../dist/docker/names.js';
import { readConfigObject, type ConfigObjectName } from '../../dist/pod/config-objects.js';
import { fieldValue, resourceValue } from '../../dist/pod/downward-api.js';
import type { ContainerView } from '../../dist/pod/pod-view.js';
import { execBudget } from '../../dist/pod/size-budget.js';
import { withTerminationMessage } from '../../dist/pod/termination-message.js';
import { claimUserRange } from '../../dist/pod/user-ranges.js';
import { call, checkCases, checkFields, fails, named, warningEvent } from '../support/expectations.ts';
import {
  containerWith,
  dockerMetadata,
  exited,
  fake,
  fakeClient,
  podWith,
  sandbox,
  sidecar,
  type PodSketch,
  type Sketch,
} from '../support/fakes.ts';
import { Fixture } from '../support/fixture.ts';

const node = {
  nodeName: 'node-1',
  hostname: 'machine',
  hostAddresses: ['192.0.2.1', 'fd00::1'],
  memoryBytes: 1000,
  allocatable: { cpu: '4' },
};
const placement = { ...node, podAddresses: ['10.0.0.5', 'fd00::5'] };
const limited = (limits: Record<string, string>) => ({ resources: { limits } });
const hostsService = (name: string, namespace: string) =>
  fake<Service>({
    metadata: { name, namespace, ...dockerMetadata({ hosts: [`10.9.9.9\t${name}-${namespace}`] }) },
    spec: {},
  });

type Case = PodSketch & {
  readonly options?: Sketch<RuntimeConfigsOptions>;
  readonly image?: Sketch<Image>;
  readonly targetId?: string;
};

function openConfigs(f: Fixture, { options, image, targetId, ...sketch }: Case) {
  const { pod, container } = containerWith(sketch);
  const configs = createRuntimeConfigs(
    fake({
      ...f.context,
      node,
      nodeRuntime: { rejects: [] },
      seccompDefault: true,
      podsDirectory: f.path('pods'),
      logsDirectory: '/logs',
      userRangesDirectory: f.path('ranges'),
      services: {
        list: () => [hostsService('db', 'other'), hostsService('cache', 'shop'), hostsService('db', 'shop')],
        listSynced: () => [],
      },
      devices: { prepare: () => noEdits },
      replicas: { acquire: () => undefined },
      listPods: () => [pod],
      isTenantPod: () => false,
      ...options,
    }),
  );
  f.write('data/file');
  const request = {
    pod,
    container,
    attempt: 2,
    sandbox,
    imageRef: 'sha',
    image,
    targetId,
    volumes: new Map([['data', f.path('data')]]),
    volumeImages: new Map([['tools', 'sha-tools']]),
  };
  const ofSandbox = () => configs.forSandbox(pod, 1);
  return {
    configs,
    ofSandbox,
    ofContainer: () => configs.forContainer(fake({ ...request, sandboxConfig: ofSandbox() }), f.signal),
  };
}

const invalid = (message: string | RegExp) => fails('CONTAINER_CONFIG', message);
const withContext = (fields: object) => ({ linux: { security_context: fields } });
const labels = {
  'io.kubernetes.pod.name': 'web',
  'io.kubernetes.pod.namespace': 'shop',
  'io.kubernetes.pod.uid': 'web-uid',
};

t.test('a sandbox gets the identity, namespaces, ports, names and limits of its pod', (t) => {
  const f = new Fixture(t);
  const dns = { clusterDns: ['10.96.0.10'], clusterDomain: 'corp', node: () => ({ searches: [] }) };
  const namespaces = (fields: object) => withContext({ namespace_options: fields });
  const idRange = [{ container_id: 0, length: 65_536 }];
  const main = limited({ memory: '100', cpu: '1' });
  return checkCases(t, (given: Case) => openConfigs(f, given).ofSandbox(), [
    [{}, { metadata: { namespace: 'shop', name: 'web', uid: 'web-uid', attempt: 1 }, labels }],
    [{}, { hostname: 'web', log_directory: '/logs/shop_web_web-uid', has_several_containers: false }],
    [{}, { annotations: { 'io.kubernetes.pod.terminationGracePeriod': '30' }, may_keep_ids: undefined }],
    [{}, namespaces({ network: 'POD', pid: 'CONTAINER', ipc: 'POD', userns_options: undefined })],
    [{ hostNetwork: true }, { hostname: 'machine', ...namespaces({ network: 'NODE' }) }],
    [{ hostPID: true, hostIPC: true }, namespaces({ network: 'POD', pid: 'NODE', ipc: 'NODE' })],
    [{ shareProcessNamespace: true }, namespaces({ pid: 'POD' })],
    [{ hostUsers: false }, namespaces({ userns_options: { uids: idRange, gids: idRange } })],
    [{}, withContext({ privileged: false })],
    [{ initContainers: [{ securityContext: { privileged: true } }] }, withContext({ privileged: true })],
    [
      { main: { ports: [{ containerPort: 80 }] } },
      { port_mappings: [{ protocol: 'TCP', container_port: 80, host_port: 0 }] },
    ],
    [
      { main: { ports: [{ containerPort: 53, protocol: 'UDP', hostPort: 5, hostIP: '::1' }] } },
      { port_mappings: [{ protocol: 'UDP', container_port: 53, host_port: 5, host_ip: '::1' }] },
    ],
    [
      { securityContext: { sysctls: [{ name: 'net/ipv4/conf/eth0.1/x', value: '1' }] } },
      { linux: { sysctls: { 'net.ipv4.conf.eth0/1.x': '1' } } },
    ],
    [{ main }, { linux: { resources: { memory_limit_in_bytes: 100, cpu_quota: undefined } } }],
    [
      { main, initContainers: [{}] },
      { has_several_containers: true, linux: { resources: { cpu_shares: 2, memory_limit_in_bytes: undefined } } },
    ],
    [
      {
        ...limited({ memory: '100', cpu: '2' }),
        main: limited({ memory: '100' }),
        initContainers: [{ ...sidecar, ...limited({ memory: '100' }) }],
      },
      {
        annotations: { 'flotilla.pod.shares-limits': 'true' },
        linux: { resources: { memory_limit_in_bytes: 100, cpu_period: 100_000, cpu_quota: 200_000 } },
      },
    ],
    [
      {
        options: { nodeRuntime: { ownUser: 1000, rejects: [] } },
        volumes: [{ hostPath: {} }],
        main: { env: [{ value: '1000' }] },
      },
      { may_keep_ids: true },
    ],
    [{ subdomain: 'sub', setHostnameAsFQDN: true }, { hostname: 'web.sub.shop.svc.cluster.local' }],
    [{ options: { dns }, subdomain: 'sub', setHostnameAsFQDN: true }, { hostname: 'web.sub.shop.svc.corp' }],
    [
      { options: { dns }, docker: { searchedNetworks: ['front', 'back'] } },
      { dns_config: { servers: ['10.96.0.10'], searches: [/^front\.back\./, 'shop.svc.corp', 'svc.corp', 'corp'] } },
    ],
  ]);
});

t.test('a container gets its image, command, files, devices and resources', async (t) => {
  const f = new Fixture(t);
  const terminationLog = {
    container_path: '/dev/termination-log',
    host_path: f.path('pods/web-uid/containers/main/2'),
  };
  const hosts = { container_path: '/etc/hosts', host_path: f.path('pods/web-uid/etc-hosts'), readonly: false };
  const mounts = [{ container_path: '/lib/' }];
  const edits = { variables: { GPU: '0' }, annotations: { a: 'b' }, cdiDevices: ['x/y=0'], devices: [], mounts };
  await checkCases(t, (given: Case) => openConfigs(f, given).ofContainer(), [
    [{}, { metadata: { name: 'main', attempt: 2 }, labels: { ...labels, 'io.kubernetes.container.name': 'main' } }],
    [{}, { image: { image: 'sha', user_specified_image: 'app:1' }, log_path: 'main/2.log' }],
    [{ docker: { keepsNoLog: true } }, { log_path: '' }],
    [{}, { command: [], args: [], stdin: false, tty: false, mounts: [terminationLog, hosts] }],
    [{}, { linux: { resources: { cpu_shares: 2, oom_score_adj: 1000 } }, user_files: undefined }],
    [
      { main: { command: ['echo'], args: ['$(A)'], env: [{ name: 'A', value: '1' }], workingDir: '/w' } },
      { command: ['echo'], args: ['1'], envs: [{ key: 'A', value: '1' }], working_dir: '/w' },
    ],
    [{ main: { stdin: true, stdinOnce: true, tty: true } }, { stdin: true, stdin_once: true, tty: true }],
    [{ main: { terminationMessagePath: '/end' } }, { mounts: [{ ...terminationLog, container_path: '/end' }, hosts] }],
    [{ main: { args: ['a', '\0'] } }, invalid(/contains a NUL byte/)],
    [
      { options: { devices: { prepare: () => edits } } },
      {
        envs: [{ key: 'GPU' }],
        annotations: { a: 'b' },
        CDI_devices: [{ name: 'x/y=0' }],
        mounts: [...mounts, terminationLog, hosts],
      },
    ],
    [{ options: { nodeRuntime: { ownUser: 1000, rejects: [] } } }, { user_files: { is_requested: false } }],
    [
      { image: { id: 'sha' }, options: { replicas: { acquire: f.spy('acquire', () => '/layer') } } },
      { kept_layer: '/layer' },
    ],
  ]);
  const start = { imageId: 'sha', logPath: '/logs/shop_web_web-uid/main/2.log' };
  checkFields(t, f.takeCalls(), [call('acquire', named('web'), start)]);
});

t.test("a container's security context overrides that of its pod", (t) => {
  const f = new Fixture(t);
  const securityContext = {
    runAsUser: 1,
    runAsGroup: 2,
    fsGroup: 3,
    supplementalGroups: [4],
    seccompProfile: { type: 'Unconfined' },
    appArmorProfile: { type: 'RuntimeDefault' },
  };
  const own = (fields: object) => ({ securityContext, main: { securityContext: fields } });
  const profile = (type: string) => ({ profile_type: type });
  return checkCases(t, async (given: Case) => (await openConfigs(f, given).ofContainer()).linux?.security_context, [
    [{}, { privileged: false, readonly_rootfs: false, no_new_privs: false, unmasked_proc: false }],
    [{}, { run_as_user: undefined, seccomp: profile('RuntimeDefault') }],
    [{ options: { seccompDefault: false } }, { seccomp: profile('Unconfined') }],
    [own({}), { run_as_user: { value: 1 }, run_as_group: { value: 2 }, supplemental_groups: [4, 3] }],
    [own({}), { seccomp: profile('Unconfined'), apparmor: profile('RuntimeDefault') }],
    [{ securityContext: { supplementalGroupsPolicy: 'Strict' } }, { supplemental_groups_policy: 'Strict' }],
    [own({ runAsUser: 0, runAsGroup: 0 }), { run_as_user: { value: 0 }, run_as_group: { value: 0 } }],
    [own({ readOnlyRootFilesystem: true }), { readonly_rootfs: true }],
    [own({ allowPrivilegeEscalation: false }), { no_new_privs: true }],
    [own({ procMount: 'Unmasked' }), { unmasked_proc: true }],
    [own({ privileged: true }), { privileged: true, unmasked_proc: true }],
    [
      own({ capabilities: { add: ['A'], drop: ['B'] } }),
      { capabilities: { add_capabilities: ['A'], drop_capabilities: ['B'] } },
    ],
    [
      own({ seccompProfile: { type: 'Localhost', localhostProfile: 'p' } }),
      { seccomp: { ...profile('Localhost'), localhost_ref: 'p' } },
    ],
    [{ targetId: 'target' }, { namespace_options: { pid: 'TARGET', target_id: 'target' } }],
  ]);
});

t.test('requests and limits become cgroup settings that the kernel accepts', (t) =>
  checkCases(t, linuxResources, [
    [{}, { cpu_shares: 2, cpu_quota: undefined, memory_limit_in_bytes: undefined }],
    [
      { requests: { cpu: '250m' }, limits: { cpu: '2' } },
      { cpu_shares: 256, cpu_period: 100_000, cpu_quota: 200_000 },
    ],
    [{ limits: { memory: '1Ki' } }, { memory_limit_in_bytes: 1024 }],
    [{ limits: { cpu: '5m' } }, { cpu_shares: 5, cpu_quota: 1000 }],
    [{ limits: { cpu: '0' } }, { cpu_shares: 2, cpu_quota: 0 }],
    [{ limits: { 'kubernetes.io/batch-cpu': '500' } }, { cpu_shares: 2, cpu_quota: 50_000 }],
    [{ limits: { 'kubernetes.io/batch-memory': '1Ki' } }, { memory_limit_in_bytes: 1024 }],
  ]),
);

/** Returns a container's config, with its mounts keyed by their paths in the container. */
async function dockerConfigOf(f: Fixture, given: Case) {
  const { mounts, ...config } = await openConfigs(f, given).ofContainer();
  return { ...config, mounts: Object.fromEntries(mounts.map((one) => [one.container_path, one])) };
}

t.test("a container gets the process, user and mounts of its pod's Docker options", (t) => {
  const f = new Fixture(t);
  const main = { volumeMounts: [{ name: 'data', mountPath: '/data' }] };
  return checkCases(t, (given: Case) => dockerConfigOf(f, given), [
    [
      { docker: { init: true, stopSignal: 'SIGINT', maxPids: 5 } },
      { has_init: true, stop_signal: 'SIGINT', max_pids: 5 },
    ],
    [{ docker: { startGate: true }, main: { stdin: true } }, { start_gate: true }],
    [{ docker: { startGate: true } }, { start_gate: undefined }, 'a start gate needs stdin'],
    [{ docker: { user: 'www' } }, withContext({ run_as_username: 'www' })],
    [
      { docker: { user: 'www' }, securityContext: { runAsUser: 5 } },
      withContext({ run_as_username: undefined, run_as_user: { value: 5 } }),
    ],
    [
      { docker: { user: 'root' }, securityContext: { runAsNonRoot: true }, image: { username: '', uid: { value: 5 } } },
      withContext({ run_as_username: undefined }),
    ],
    [
      {
        main,
        volumes: [{ name: 'x' }, { name: 'data', hostPath: { path: '/dev/fuse' } }],
        docker: { devices: ['/data'] },
      },
      { devices: [{ host_path: '/dev/fuse', container_path: '/data' }], mounts: { '/data': undefined } },
    ],
    [{ docker: { devices: ['/data'] } }, invalid(/is not the mount of a hostPath volume/)],
    [{ main, docker: { mounts: { '/data': { owner: { uid: 1, gid: 1 } } } } }, invalid(/can't have an owner/)],
    [{ main, docker: { mounts: { '/data': { tmpfsMode: 0 } } } }, invalid(/not the mount of a memory-backed emptyDir/)],
    [
      {
        main,
        volumes: [{ name: 'data', emptyDir: {} }],
        docker: { imageVolumes: ['/data'], filledVolumes: ['data'] },
        image: { volumes: ['data/'] },
      },
      { mounts: { '/data': { host_path: f.path('data'), fills_from_image: true } } },
    ],
    [{ main, docker: { imageVolumes: ['/data'] } }, { mounts: { '/data': undefined } }, 'the image has no such VOLUME'],
  ]);
});

t.test("ulimits above the node's ceilings are lowered, with an Event", async (t) => {
  const f = new Fixture(t);
  const ulimits = [
    { name: 'cpu', soft: 1, hard: -1 },
    { name: 'fsize', soft: 9, hard: 9 },
    { name: 'data', soft: 10, hard: 10 },
  ];
  const options = { ulimitCeilings: { forOthers: () => [9, 9, 9] } };
  checkFields(t, (await dockerConfigOf(f, { docker: { ulimits }, options })).rlimits, [
    { type: 'RLIMIT_CPU', resource: 0, soft: 1, hard: 9 },
    { type: 'RLIMIT_FSIZE', resource: 1, soft: 9, hard: 9 },
    { type: 'RLIMIT_DATA', resource: 2, soft: 9, hard: 9 },
  ]);
  checkFields(t, f.takeEvents(), [warningEvent('UlimitLowered', /: cpu=9, data=9$/)]);
});

t.test("a container can have only a loopback network, or share a running pod's network and hosts file", async (t) => {
  const f = new Fixture(t);
  const sharing = (name: string, containers: object[]): Case => ({
    docker: { network: { app: 'db' } },
    options: {
      listPods: () => [podWith({ name: 'other' }), podWith({ name, metadata: { labels: { app: 'db' } } })],
      runtime: { listContainers: f.spy('listContainers', () => ({ containers })) },
    },
  });
  const hosts = { host_path: f.write('pods/db-uid/etc-hosts'), readonly: true };
  await checkCases(t, (given: Case) => dockerConfigOf(f, given), [
    [{ docker: { network: 'loopback' } }, { network: { type: 'loopback' } }],
    [{ docker: { network: 'loopback' }, options: { plainProcesses: {} } }, invalid(/^the process runtime cannot/)],
    [
      sharing('db', [{ id: 'c' }]),
      { network: { type: 'container', container_id: 'c' }, mounts: { '/etc/hosts': hosts } },
    ],
    [sharing('new', [{ id: 'c' }]), { mounts: { '/etc/hosts': undefined } }, 'the owner has no hosts file'],
    [sharing('db', []), fails('NETWORK_OWNER_ABSENT', /with the labels app=db/)],
  ]);
  const filter = { state: 'CONTAINER_RUNNING', label_selector: { 'io.kubernetes.pod.uid': 'db-uid' } };
  checkFields(t, f.takeCalls()[0], call('listContainers', { filter }));
});

t.test("an image's HEALTHCHECK becomes probes only if the pod asks for that and has none of its own", (t) => {
  const f = new Fixture(t);
  const timing = { intervalSeconds: 1, timeoutSeconds: 2, startPeriodSeconds: 3, retries: 4 };
  const image = { healthcheck: { test: ['CMD', 'check'], ...timing } };
  const probesOf = async (given: Case) => {
    const { annotations } = await dockerConfigOf(f, { image, ...given });
    return (JSON.parse(annotations['flotilla.container.made-from'] ?? '') as { probes?: object }).probes;
  };
  const probe = { exec: { command: ['check'] }, periodSeconds: 1, timeoutSeconds: 2 };
  const ownTiming = { intervalSeconds: 5, timeoutSeconds: 6, startPeriodSeconds: 70, retries: 8 };
  // The startup probe may fail throughout the start period, and then `retries` more times.
  return checkCases(t, probesOf, [
    [{ docker: {} }, undefined],
    [{ docker: { healthcheck: {} }, main: { livenessProbe: {} } }, undefined],
    [
      { docker: { healthcheck: { restarts: true } } },
      { startupProbe: { ...probe, failureThreshold: 3 + 4 }, livenessProbe: { ...probe, failureThreshold: 4 } },
    ],
    [
      { docker: { healthcheck: { restarts: true, ...ownTiming } } },
      {
        startupProbe: { failureThreshold: 70 / 5 + 8 },
        livenessProbe: { periodSeconds: 5, timeoutSeconds: 6, failureThreshold: 8 },
      },
    ],
  ]);
});

t.test('only a writable volume of the cluster is filled from the image', (t) => {
  const isFilled = (volume: Sketch<Volume>) =>
    isFilledFromImage(
      podWith({ volumes: [{ name: 'x' }, { name: 'v', ...volume }], docker: { filledVolumes: ['v'] } }),
      'v',
    );
  return checkCases(t, isFilled, [
    [{ hostPath: {} }, false],
    [{ persistentVolumeClaim: {} }, true],
    [{ persistentVolumeClaim: { readOnly: true } }, false],
  ]);
});

t.test('runAsNonRoot refuses every user that may be root', (t) => {
  const check = ({ runAsUser, username = '' }: { runAsUser?: number; username?: string }) =>
    checkNonRoot(
      podWith({ securityContext: { runAsNonRoot: true, runAsUser } }),
      { name: 'main' },
      fake({ image: { username }, defaultUser: 0 }),
    );
  return checkCases(t, check, [
    [{}, invalid(/image will run as root/)],
    [{ runAsUser: 0 }, invalid(/runAsUser breaks non-root policy/)],
    [{ runAsUser: 1 }, undefined],
    [{ username: 'www' }, invalid(/non-numeric user \(www\), cannot verify user is non-root/)],
    [{ username: 'root' }, invalid(/image will run as root/)],
  ]);
});

t.test("a pod's hostname and aliases follow its spec, within the kernel's limit", (t) => {
  const namesOf = (sketch: PodSketch) => podNames(podWith(sketch), { nodeHostname: 'machine', clusterDomain: 'corp' });
  return checkCases(t, namesOf, [
    [
      { hostNetwork: true, docker: { hostname: 'own' } },
      { hostname: 'machine', aliases: [] },
    ],
    [{ hostnameOverride: 'a.b' }, { hostname: 'a.b', aliases: ['a.b'] }],
    [
      { hostname: 'h', subdomain: 's' },
      { hostname: 'h', aliases: ['h.s.shop.svc.corp', 'h'] },
    ],
    [{ name: `${'a'.repeat(61)}-.b` }, { hostname: 'a'.repeat(61) }],
    [{ subdomain: 's'.repeat(46), setHostnameAsFQDN: true }, { hostname: /^web\..{60}$/ }],
    [{ subdomain: 's'.repeat(47), setHostnameAsFQDN: true }, fails('SANDBOX_CONFIG', /longer than 64 characters/)],
  ]);
});

const readHosts = (f: Fixture) => readFileSync(f.path('pods/web-uid/etc-hosts'), 'utf8');
const localhost = ['127.0.0.1 localhost', '::1 localhost ip6-localhost ip6-loopback'];
const readHostEntries = (f: Fixture) =>
  readHosts(f)
    .replaceAll('\t', ' ')
    .match(/^[^#\n].*/gm);

t.test("a pod's /etc/hosts has its names and aliases, or the machine's entries", async (t) => {
  const f = new Fixture(t);
  const hosts = [
    { name: 'host', address: 'host-gateway' },
    { name: 'x', address: '10.1.1.1' },
  ];
  const own = [...localhost, '10.0.0.5 web'];
  await checkCases(
    t,
    (given: Case) =>
      openConfigs(f, given)
        .ofContainer()
        .then(() => readHostEntries(f)),
    [
      [{ hostAliases: [{ ip: '10.2.2.2', hostnames: ['a', 'b'] }] }, [...own, '10.2.2.2 a b']],
      [{ docker: { hosts, ownNames: ['me'] } }, [...own, '192.0.2.1 host', '10.1.1.1 x', '10.0.0.5 me']],
      [{ docker: { hostsFrom: 'db' } }, [...own, '10.9.9.9 db-shop']],
      [{ docker: { network: 'loopback' } }, [...localhost, '127.0.1.1 web']],
    ],
  );
  await openConfigs(f, { hostNetwork: true }).ofContainer();
  t.ok(readHosts(f).includes(readFileSync('/etc/hosts', 'utf8').trimEnd()));
});

t.test("a restarted kubelet updates a pod's /etc/hosts from its Service and its sandbox", async (t) => {
  const f = new Fixture(t);
  f.write('pods/web-uid/etc-hosts', '# outdated\n'.repeat(50));
  const runtime = {
    listPodSandbox: () => ({ items: [{ id: 'box' }] }),
    podSandboxStatus: () => ({
      status: { metadata: {}, network: { ip: '10.0.0.6', additional_ips: [{ ip: 'fd00::6' }] } },
    }),
  };
  const { configs } = openConfigs(f, { docker: { hostsFrom: 'db' }, options: { runtime } });
  const services = { list: () => [hostsService('db', 'shop')], ...f.spies('onChange') };
  f.group.run('hosts', (signal) =>
    followHosts(fake({ ...f.context, ...f.spies('waitForPods'), configs, services }), signal),
  );
  await until(() => !readHosts(f).includes('outdated'));
  t.strictSame(readHostEntries(f), [...localhost, '10.0.0.6 web', 'fd00::6 web', '10.9.9.9 db-shop']);
});

t.test('a container that mounts a volume at /etc/hosts gets no hosts file', async (t) => {
  const f = new Fixture(t);
  f.write('pods/web-uid/etc-hosts');
  const container = fake<Container>({ volumeMounts: [{ mountPath: '/a' }, { mountPath: '/etc/hosts' }] });
  t.strictSame(hostsMount(container, fake({})), []);
  t.strictSame(sharedHostsMount(container, { podsDirectory: f.path('pods'), pod: podWith() }), []);
});

t.test('variables come from ConfigMaps and Secrets, each of which is read once', async (t) => {
  const f = new Fixture(t);
  const client = fakeClient(f, {
    'ConfigMap/shop/a': { metadata: {}, data: { K: 'plain' } },
    'ConfigMap/shop/mixed': { metadata: {}, data: { K: 'plain' }, binaryData: { logo: btoa('\0') } },
    'Secret/shop/a': { metadata: {}, data: { K: btoa('secret') } },
  });
  const read = f.spy('read', (name: ConfigObjectName) => readConfigObject(client, name, f.signal));
  const from = (...sources: Sketch<EnvVar['valueFrom']>[]) => ({
    env: sources.map((valueFrom, index) => ({ name: `V${index}`, valueFrom })),
  });
  const absent = { name: 'none', key: 'K', optional: true };
  const variablesOf = async (container: Sketch<Container>) => {
    const variables = await containerEnvironment(
      fake(container),
      fake({ pod: podWith(), placement, services: [], read }),
    );
    return [...variables].map(([name, value]) => `${name}=${value}`);
  };
  const envFrom = [{ configMapRef: { name: 'a' } }, { secretRef: { name: 'a' }, prefix: 'S_' }, { secretRef: absent }];
  t.strictSame(await variablesOf({ envFrom, ...from({ secretKeyRef: { name: 'a', key: 'K' } }) }), [
    'K=plain',
    'S_K=secret',
    'V0=secret',
  ]);
  t.equal(f.takeCalls('read').length, 3);
  await checkCases(t, variablesOf, [
    [{ envFrom: [{ configMapRef: { name: 'mixed' } }] }, ['K=plain']],
    [
      from({ configMapKeyRef: { name: 'mixed', key: 'logo' } }),
      invalid("couldn't find key logo in ConfigMap shop/mixed"),
    ],
    [{ env: [{ name: 'A' }, { name: 'B', value: '[$(A)]$(C)' }] }, ['A=', 'B=[]$(C)']],
    [from({ secretKeyRef: absent }), []],
    [from({ secretKeyRef: absent }, { secretKeyRef: { name: 'none' } }), invalid('secret "none" not found')],
    [from({ secretKeyRef: { name: 'a', key: 'X' } }), invalid("couldn't find key X in Secret shop/a")],
    [
      from({ fieldRef: { fieldPath: 'metadata.name' } }, { resourceFieldRef: { resource: 'limits.cpu' } }),
      ['V0=web', 'V1=4'],
    ],
    [from({}), invalid(/unsupported valueFrom/)],
    [{ env: [{ name: 'A', value: '\0' }] }, invalid(/variable A contains a NUL byte/)],
    [{ env: [{ name: 'A', value: 'x'.repeat(4 << 20) }] }, invalid(/variables exceed 4 MiB/)],
  ]);
});

t.test('an env file has quoted assignments and comments, and nothing else', async (t) => {
  const f = new Fixture(t);
  const read = (more: object) =>
    variableFromFile({ volumeName: 'v', path: 'env', key: 'KEY', ...more }, new Map([['v', f.path()]]));
  await checkCases(t, (text: string) => f.write('env', text) && read({}), [
    ["KEY='one'", 'one'],
    ["# note\r\n  KEY='a b'  # note", 'a b'],
    ["A='1'\nKEY='2' ", '2'],
    ["KEY='a\r\nb'", 'a\nb'],
    ['KEY= ', ''],
    ['KEY=bare', invalid(/line 1 does not have the form NAME='value'$/)],
    ["A='1'\nKEY ='2'", invalid(/line 2 does not have the form/)],
    ["KEY='1'x", invalid(/line 1 does not have the form/)],
    ["#KEY='1'", invalid(/key "KEY" not found/)],
    ["KEY='1'\n".padEnd(2 ** 20), '1'],
    ["KEY='1'\n".padEnd(2 ** 20 + 1), invalid(/exceeds 1048576 bytes/)],
  ]);
  await checkCases(t, read, [
    [{ volumeName: 'none' }, invalid('cannot find volume "none"')],
    [{ path: '.' }, invalid(/not a regular file/)],
    [{ path: 'none' }, invalid(/key "KEY" not found in file "none"/)],
    [{ path: 'none', optional: true }, undefined],
  ]);
});

t.test('the downward API gives the fields and resources of a pod', async (t) => {
  const pod = podWith({
    serviceAccountName: 'robot',
    metadata: { labels: { bb: '"', a: '1' }, annotations: { bb: '2', c: '3' } },
    main: { resources: { requests: { cpu: '250m', 'hugepages-2Mi': '2' }, limits: { memory: '1500' } } },
  });
  await checkCases(t, (path: string) => fieldValue(pod, path, placement), [
    ['metadata.name', 'web'],
    ['metadata.namespace', 'shop'],
    ['metadata.uid', 'web-uid'],
    ['metadata.labels', 'a="1"\nbb="\\""'],
    ['metadata.annotations', 'bb="2"\nc="3"'],
    ["metadata.labels['bb']", '"'],
    ["metadata.labels['none']", ''],
    ["metadata.annotations['bb']", '2'],
    ["metadata.labels['a']x", invalid(/unsupported fieldPath/)],
    ['spec.nodeName', 'node-1'],
    ['spec.serviceAccountName', 'robot'],
    ['status.podIP', '10.0.0.5'],
    ['status.podIPs', '10.0.0.5,fd00::5'],
    ['status.hostIP', '192.0.2.1'],
    ['status.hostIPs', '192.0.2.1,fd00::1'],
  ]);
  for (const path of ['metadata.labels', "metadata.annotations['a']", 'status.podIP', 'status.hostIP'])
    t.equal(fieldValue(podWith(), path, { ...placement, podAddresses: [], hostAddresses: [] }), '', `no ${path}`);
  const valueOf = ([resource = '', divisor, containerName = 'main']: string[]) =>
    resourceValue(pod, { resource, divisor, containerName }, { placement });
  await checkCases(t, valueOf, [
    [['requests.cpu'], '1'],
    [['requests.cpu', '1m'], '250'],
    [['limits.memory', '1Ki'], '2'],
    [['requests.memory'], '0'],
    [['requests.hugepages-2Mi'], '2'],
    [['limits.cpus'], invalid(/unsupported container resource/)],
    [['xlimits.cpu'], invalid(/unsupported container resource/)],
    [['limits.cpu', '1', 'none'], invalid('container none not found')],
  ]);
});

t.test('a pod gets variables for the API and for the Services of its namespace that have a cluster IP', async (t) => {
  const service = (name: string, clusterIP?: string, namespace = 'shop', ports: object[] = [{ port: 80 }]) =>
    fake<Service>({ metadata: { name, namespace }, spec: { clusterIP, ports } });
  const services = [
    service('kubernetes', '10.96.0.1', 'default'),
    service('my-dns', 'fd00::a', 'shop', [{ name: 'a-b', port: 53, protocol: 'UDP' }]),
    service('headless', 'None'),
    service('external'),
    service('foreign', '10.96.0.2', 'other'),
    service('portless', '10.96.0.3', 'shop', []),
  ];
  const ofApi = serviceVariables(podWith({ enableServiceLinks: false }), services);
  t.strictSame(
    [...ofApi.keys()].filter((name) => !name.startsWith('KUBERNETES_')),
    [],
  );
  t.equal(ofApi.get('KUBERNETES_PORT'), 'tcp://10.96.0.1:80');
  t.strictSame(Object.fromEntries(serviceVariables(podWith(), services)), {
    ...Object.fromEntries(ofApi),
    MY_DNS_SERVICE_HOST: 'fd00::a',
    MY_DNS_SERVICE_PORT: '53',
    MY_DNS_SERVICE_PORT_A_B: '53',
    MY_DNS_PORT: 'udp://[fd00::a]:53',
    MY_DNS_PORT_53_UDP: 'udp://[fd00::a]:53',
    MY_DNS_PORT_53_UDP_PROTO: 'udp',
    MY_DNS_PORT_53_UDP_PORT: '53',
    MY_DNS_PORT_53_UDP_ADDR: 'fd00::a',
  });
});

t.test('a pod with more than 8 containers gets a smaller budget for its arguments', (t) => {
  const spend = ({ containers, bytes }: { containers: number; bytes: number }) => {
    const initContainers = Array.from({ length: containers - 2 }, () => ({}));
    return execBudget('arguments', podWith({ initContainers, ephemeralContainers: [{}] }))(bytes);
  };
  return checkCases(t, spend, [
    [{ containers: 8, bytes: 4 << 20 }, undefined],
    [{ containers: 9, bytes: 1 << 20 }, undefined],
    [{ containers: 9, bytes: (1 << 20) + 1 }, invalid(/arguments exceed 1 MiB/)],
  ]);
});

t.test('each pod with its own users keeps a range of IDs that no other pod has', async (t) => {
  const f = new Fixture(t);
  const claim = (name: string) =>
    claimUserRange({ claimsDirectory: f.path('ranges'), podDirectory: f.path(name) }).uids[0]?.host_id ?? 0;
  const first = claim('a');
  t.ok(first >= 65_536, "the range has none of the host's usual IDs");
  t.equal(claim('a'), first);
  t.ok(Math.abs(claim('b') - first) >= 65_536);
});

t.test(
  'a termination message is the end of the file, or of the log after a failure',
  withMemoryCap(async (t) => {
    const f = new Fixture(t);
    const entry = (text: string) => `2026-01-01T00:00:00.000000000Z stdout ${text}\n`;
    type Exit = Partial<ContainerView> & { file?: string; log?: string; policy?: string };
    const messageOf = ({ file = '', log = entry('P a') + entry('F b'), policy, ...more }: Exit) => {
      f.write('web-uid/containers/main/0', file);
      const pod = podWith({ main: { terminationMessagePolicy: policy ?? 'FallbackToLogsOnError' } });
      return withTerminationMessage(f.path(), pod, exited('main', 1, { logPath: f.write('log', log), ...more }))
        .message;
    };
    return checkCases(t, messageOf, [
      [{}, 'ab\n'],
      [{ exitCode: 0 }, ''],
      [{ policy: 'File' }, ''],
      [{ file: 'bye', message: 'OOM' }, 'OOM: bye'],
      [{ file: 'of an earlier attempt', attempt: 1 }, 'ab\n'],
      [{ state: 'CONTAINER_RUNNING' }, ''],
      [{ file: `start${'x'.repeat(4096)}` }, 'x'.repeat(4096)],
      [{ log: entry('F x').repeat(100) }, 'x\n'.repeat(80)],
      [{ log: entry(`F ${'x'.repeat(3000)}`) }, `${'x'.repeat(2047)}\n`],
    ]);
  }),
);
