/** Tests the summary and the metrics that the kubelet serves, with fixed readings. */
import { symlinkSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { Metrics, formatExposition } from '@flotilla/base/metrics';
import type { StatsService } from '@flotilla/cri';
import t, { type Test } from 'tap';
import { containerNameLabel, podIdentityOf, podLabels } from '../../dist/pod/pod-identity.js';
import { cgroupMetrics } from '../../dist/stats/cgroup-metrics.js';
import { cadvisorMetrics, resourceMetrics } from '../../dist/stats/exposition.js';
import { kubeletMetrics, probeMetrics, volumeMetrics } from '../../dist/stats/own-metrics.js';
import { measurePodDisk, type PodDiskOptions } from '../../dist/stats/pod-disk.js';
import { withOperationMetrics } from '../../dist/stats/runtime-metrics.js';
import { buildStatsSummary } from '../../dist/stats/summary.js';
import { createUsage, type ContainerUsage, type NodeUsage } from '../../dist/stats/usage.js';
import type { ResolvedVolume } from '../../dist/volume/volume-metrics.js';
import { callAt, checkCases, checkFields, parseSamples } from '../support/expectations.ts';
import { fake, podWith, type Sketch } from '../support/fakes.ts';
import { Fixture } from '../support/fixture.ts';

const disk = { device: 1, capacity: 100, available: 30, used: 60, inodes: 10, inodesFree: 4 };
const counters = [
  'rx_bytes',
  'rx_errors',
  'rx_packets',
  'rx_dropped',
  'tx_bytes',
  'tx_errors',
  'tx_packets',
  'tx_dropped',
];
const eth0 = { name: 'eth0', ...Object.fromEntries(counters.map((name, index) => [name, { value: index + 1 }])) };

function containerOf(pod: string, n: number, more: Sketch<ContainerUsage> = {}): Sketch<ContainerUsage> {
  const cpu = { cpuNs: BigInt(n * 1e9), cpuRate: { nanoCores: n, windowMs: n * 1000 } };
  return {
    id: `id${n}`,
    name: `c${n}`,
    image: 'app',
    pod: podIdentityOf(podWith({ name: pod })),
    startedAtMs: n * 1000,
    atMs: n * 10_000,
    ...cpu,
    workingSetBytes: n * 100,
    rssBytes: n * 10,
    processes: n,
    interfaces: [],
    ...more,
  };
}

const usage = fake<NodeUsage>({
  atMs: 50_000,
  disk,
  imageDisk: disk,
  machine: { cpuNs: 9_000_000_000n, memory: { capacity: 1000, available: 300 }, processes: { max: 99, current: 9 } },
  containers: [
    containerOf('web', 1, { interfaces: [eth0] }),
    containerOf('web', 2),
    containerOf('db', 3),
    containerOf('db', 4, { cpuRate: undefined }),
  ],
  volumesOf: (uid) => (uid === 'db-uid' ? [{ name: 'data' }] : []),
});

const at = (seconds: number) => new Date(seconds * 1000).toISOString().replace('.000', '');

t.test('the summary describes the node, and adds up the containers of each pod', async (t) => {
  const { node, pods } = buildStatsSummary('node-1', usage);
  const fs = { availableBytes: 30, capacityBytes: 100, usedBytes: 60, inodesFree: 4, inodes: 10, inodesUsed: 6 };
  checkFields(t, node, {
    nodeName: 'node-1',
    cpu: { time: at(50), usageCoreNanoSeconds: 9e9 },
    memory: { availableBytes: 300, workingSetBytes: 700 },
    fs,
    runtime: { imageFs: fs },
    rlimit: { maxpid: 99, curproc: 9 },
  });
  t.ok(Date.parse(node.startTime) < usage.atMs);
  const network = { name: 'eth0', rxBytes: 1, rxErrors: 2, txBytes: 5, txErrors: 6 };
  const second = {
    name: 'c2',
    startTime: at(2),
    cpu: { time: at(20), usageNanoCores: 2, window: 2, usageCoreNanoSeconds: 2e9 },
    memory: { workingSetBytes: 200, rssBytes: 20 },
  };
  checkFields(t, pods, [
    {
      podRef: { namespace: 'shop', name: 'web', uid: 'web-uid' },
      startTime: at(1),
      containers: [{ name: 'c1' }, second],
      cpu: { usageNanoCores: 1 + 2, usageCoreNanoSeconds: 1e9 + 2e9 },
      memory: { workingSetBytes: 100 + 200, rssBytes: 10 + 20 },
      network: { ...network, interfaces: [network] },
      volume: undefined,
    },
    // One container of this pod has no CPU rate yet, so a sum would be too low.
    { cpu: { usageNanoCores: undefined, usageCoreNanoSeconds: 7e9 }, network: undefined, volume: [{ name: 'data' }] },
  ]);
});

const ofWeb = { ...usage, containers: usage.containers.slice(0, 2) };
const ofPod = 'namespace="shop",pod="web"';

/** Asserts that the counters of an exposition are exactly the metrics whose names end in `_total`. */
function checkCounters(t: Test, text: string): void {
  const types = [...text.matchAll(/^# TYPE (\w+) (\w+)$/gm)];
  const namesOf = (matches: typeof types) => matches.map(([, name]) => name);
  t.strictSame(
    namesOf(types.filter(([, , type]) => type === 'counter')),
    namesOf(types.filter(([, name]) => name?.endsWith('_total'))),
  );
}

t.test("the resource metrics have Kubernetes' names, labels and units", async (t) => {
  const text = resourceMetrics(ofWeb);
  const container = `{container="c2",${ofPod}}`;
  checkFields(t, parseSamples(text), {
    [`container_cpu_usage_seconds_total${container}`]: 2,
    [`container_memory_working_set_bytes${container}`]: 200,
    [`container_start_time_seconds${container}`]: 2,
    [`pod_cpu_usage_seconds_total{${ofPod}}`]: 3,
    [`pod_memory_working_set_bytes{${ofPod}}`]: 300,
    node_cpu_usage_seconds_total: 9,
    node_memory_working_set_bytes: 700,
    resource_scrape_error: 0,
  });
  // metrics-server computes CPU rates from the timestamps of the samples.
  t.match(text, `container_cpu_usage_seconds_total${container} 2 20000\n`);
  t.match(text, 'node_cpu_usage_seconds_total 9 50000\n');
  checkCounters(t, text);
});

t.test("the cAdvisor metrics have cAdvisor's names, labels and units", async (t) => {
  const text = cadvisorMetrics(ofWeb, fake({ processesOf: () => [] }));
  const container = `container="c2",${ofPod},id="/id2",image="app",name="id2"`;
  const network = ['receive', 'transmit'].flatMap((direction) =>
    ['bytes', 'errors', 'packets', 'packets_dropped'].map(
      (counter) => `container_network_${direction}_${counter}_total{${ofPod},interface="eth0"}`,
    ),
  );
  checkFields(t, parseSamples(text), {
    [`container_cpu_usage_seconds_total{${container},cpu="total"}`]: 2,
    [`container_last_seen{${container}}`]: 20,
    [`container_memory_rss{${container}}`]: 20,
    [`container_memory_working_set_bytes{${container}}`]: 200,
    [`container_processes{${container}}`]: 2,
    [`container_start_time_seconds{${container}}`]: 2,
    ...Object.fromEntries(network.map((series, index) => [series, index + 1])),
    machine_cpu_cores: availableParallelism(),
    machine_memory_bytes: 1000,
  });
  checkCounters(t, text);
});

t.test('a container has the metrics that its own cgroup provides, in either version', async (t) => {
  const f = new Fixture(t);
  const samplesOf = (files: Record<string, string>) => {
    for (const name of ['cpu.stat', 'memory.stat', 'memory.swap.current', 'io.stat'])
      f.write(`box-id1/${name}`, files[name]);
    f.write('shared/memory.stat', 'file 999\n');
    const readCgroup = () =>
      ['shared', 'box-id1'].map((name) => ({
        path: f.path(name),
        mountPoint: f.path(),
        version: 2 as const,
        controllers: ['io'],
      }));
    const stats = fake<StatsService>({ processesOf: ({ container_id: id }) => (id === 'id1' ? [1] : []) });
    return parseSamples(formatExposition(cgroupMetrics([{ id: 'id1', labels: { pod: 'web' } }], stats, readCgroup)));
  };
  const version2 = {
    'cpu.stat': 'nr_periods 20\nnr_throttled 10\n',
    'memory.stat': 'active_file 1\nfile 30\n',
    'memory.swap.current': '40',
    'io.stat': '999:9 rbytes=1 wbytes=2 rios=3 wios=4\n',
  };
  t.strictSame(samplesOf(version2), {
    'container_cpu_cfs_periods_total{pod="web"}': 20,
    'container_cpu_cfs_throttled_periods_total{pod="web"}': 10,
    'container_memory_cache{pod="web"}': 30,
    'container_memory_swap{pod="web"}': 40,
    'container_fs_reads_bytes_total{pod="web",device="999:9"}': 1,
    'container_fs_writes_bytes_total{pod="web",device="999:9"}': 2,
    'container_fs_reads_total{pod="web",device="999:9"}': 3,
    'container_fs_writes_total{pod="web",device="999:9"}': 4,
  });
  const version1 = { 'cpu.stat': 'nr_periods 0\nnr_throttled 0\n', 'memory.stat': 'total_cache 50\ntotal_swap 60\n' };
  t.strictSame(samplesOf(version1), {
    'container_memory_cache{pod="web"}': 50,
    'container_memory_swap{pod="web"}': 60,
  });
});

t.test('the usage of running containers is read at most once a second', async (t) => {
  const f = new Fixture(t);
  const nowNs = () => BigInt(f.clock.wallMs()) * 1_000_000n;
  const containers = ['a', 'foreign'].map((id) => ({ id, image: { image: 'app' }, created_at: nowNs() }));
  const statsOf = (id: string) => ({
    attributes: {
      id,
      metadata: { name: id },
      labels: id === 'a' ? { ...podLabels(podIdentityOf(podWith())), [containerNameLabel]: 'main' } : {},
    },
    cpu: { timestamp: nowNs(), usage_core_nano_seconds: { value: 500n } },
    memory: { working_set_bytes: { value: 2 }, rss_bytes: { value: 1 } },
    process_count: { value: 3 },
  });
  const runtime = {
    stats: { listContainerStats: () => ({ stats: ['a', 'foreign', 'gone'].map(statsOf) }) },
    containers: { listContainers: f.spy('listContainers', () => ({ containers })) },
  };
  const reader = createUsage(fake({ clock: f.clock, directory: f.path(), runtime }));
  const readAfter = async (ms: number) => (await f.clock.advance(ms).then(reader.read)).containers;
  const own = {
    name: 'main',
    image: 'app',
    pod: { uid: 'web-uid' },
    cpuNs: 500n,
    workingSetBytes: 2,
    rssBytes: 1,
    processes: 3,
  };
  const foreign = { name: 'foreign', pod: { uid: '' } };
  const startedAtMs = f.clock.wallMs();
  await checkCases(t, readAfter, [
    [0, [{ ...own, startedAtMs, atMs: startedAtMs, cpuRate: undefined }, foreign]],
    [500, [{ atMs: startedAtMs }, foreign]],
    [1500, [{ atMs: startedAtMs + 2000, cpuRate: { nanoCores: 250, windowMs: 2000 } }, foreign]],
    [5000, [{ cpuRate: { nanoCores: 0, windowMs: 5000 } }, foreign]],
  ]);
  checkFields(
    t,
    f.takeCalls(),
    [0, 2000, 7000].map((atMs) => callAt(atMs, 'listContainers', { filter: { state: 'CONTAINER_RUNNING' } })),
  );
});

function openMetrics(f: Fixture) {
  const metrics = new Metrics();
  const items = ['READY', 'READY', 'NOTREADY'].map((state, uid) => ({ state: `SANDBOX_${state}`, metadata: { uid } }));
  const runtime = {
    listPodSandbox: () => ({ items }),
    listContainers: () => ({
      containers: ['RUNNING', 'RUNNING', 'EXITED'].map((state) => ({ state: `CONTAINER_${state}` })),
    }),
  };
  const own = kubeletMetrics(metrics, fake({ ...f.context, runtime }));
  return { own, scrape: async () => parseSamples(await metrics.text()) };
}

t.test("the kubelet's own metrics count and time its work under Kubernetes' names", async (t) => {
  const f = new Fixture(t);
  const { own, scrape } = openMetrics(f);
  for (const ms of [1000, 2000, 3000]) await own.timeRelist(() => f.clock.advance(ms));
  own.podSyncs.with('sync').observe(4);
  own.podStarts.with().observe(5);
  for (const hostUsers of [false, false, true]) own.userNamespaced.countStart(fake({ spec: { hostUsers } }));
  own.userNamespaced.countFailure(fake({ spec: { hostUsers: false } }));
  own.evictions.with('pid.available').add();
  checkFields(t, await scrape(), {
    'kubelet_node_name{node="node-1"}': 1,
    kubelet_running_pods: 2,
    'kubelet_running_containers{container_state="created"}': 0,
    'kubelet_running_containers{container_state="running"}': 2,
    'kubelet_running_containers{container_state="exited"}': 1,
    kubelet_pleg_relist_duration_seconds_sum: 1 + 2 + 3,
    kubelet_pleg_relist_interval_seconds_sum: 1 + 2,
    kubelet_pleg_relist_interval_seconds_count: 2,
    'kubelet_pod_worker_duration_seconds_sum{operation_type="sync"}': 4,
    kubelet_pod_start_duration_seconds_sum: 5,
    kubelet_started_user_namespaced_pods_total: 2,
    kubelet_started_user_namespaced_pods_errors_total: 1,
    'kubelet_evictions{eviction_signal="pid.available"}': 1,
  });
});

t.test("volumes are timed, counted and measured under the names of Kubernetes' volume plugins", async (t) => {
  const f = new Fixture(t);
  const { own, scrape } = openMetrics(f);
  const local = fake<ResolvedVolume>({
    volume: { name: 'data' },
    bound: { claim: { metadata: { name: 'c', namespace: 'shop' } }, persistentVolume: { spec: { local: {} } } },
  });
  await own.volumes.mount('a', local, () => f.clock.advance(500).then(() => f.path()));
  await own.volumes.mount('b', local, async () => f.path('removed'));
  await t.rejects(
    own.volumes.mount('c', local, () => Promise.reject(new Error('no disk'))),
    /no disk/,
  );
  const plugins = Object.entries({
    configMap: 'configmap',
    csi: 'csi',
    downwardAPI: 'downward-api',
    emptyDir: 'empty-dir',
    hostPath: 'host-path',
    nfs: 'nfs',
    projected: 'projected',
    secret: 'secret',
  });
  for (const [name] of plugins)
    await own.volumes.mount('gone', fake({ volume: { name, [name]: {} } }), async () => f.path());
  own.volumes.forget('gone');
  const mounts = (part: string, plugin: string, status = 'success') =>
    `storage_operation_duration_seconds_${part}{volume_plugin="kubernetes.io/${plugin}",` +
    `operation_name="volume_mount",status="${status}",migrated="false"}`;
  const total = (plugin: string, state: string) =>
    `volume_manager_total_volumes{plugin_name="kubernetes.io/${plugin}",state="${state}_state_of_world"}`;
  checkFields(t, await scrape(), {
    [mounts('sum', 'local-volume')]: 0.5,
    [mounts('count', 'local-volume')]: 2,
    [mounts('count', 'local-volume', 'fail-unknown')]: 1,
    ...Object.fromEntries(plugins.map(([, plugin]) => [mounts('count', plugin), 1])),
    [total('local-volume', 'desired')]: 3,
    [total('local-volume', 'actual')]: 2,
    [total('secret', 'actual')]: undefined,
  });
  const stats = await own.volumes.localStats();
  checkFields(
    t,
    stats,
    [{ name: 'data', pvcRef: { name: 'c', namespace: 'shop' } }],
    'only a path that exists is measured',
  );
  t.ok(
    stats.every(
      (one) =>
        one.usedBytes + one.availableBytes <= one.capacityBytes && one.inodesUsed + one.inodesFree === one.inodes,
    ),
  );
});

t.test('a claim has one series of each metric, however many pods use it, and an inline volume has none', async (t) => {
  const stats = {
    name: 'v',
    time: '',
    availableBytes: 1,
    capacityBytes: 2,
    usedBytes: 3,
    inodes: 4,
    inodesFree: 5,
    inodesUsed: 6,
  };
  t.strictSame(volumeMetrics([stats]), []);
  const text = formatExposition(
    volumeMetrics(['a', 'a', 'b'].map((name) => ({ ...stats, pvcRef: { name, namespace: 'shop' } }))),
  );
  const names = ['available_bytes', 'capacity_bytes', 'used_bytes', 'inodes', 'inodes_free', 'inodes_used'];
  const expected = names.flatMap((name, index) =>
    ['a', 'b'].map(
      (claim) => `kubelet_volume_stats_${name}{namespace="shop",persistentvolumeclaim="${claim}"} ${index + 1}`,
    ),
  );
  t.strictSame(text.match(/^\w.*/gm)?.sort(), expected.sort());
});

t.test("the results of a probe are counted under Kubernetes' labels", async (t) => {
  const text = probeMetrics([
    { pod: podIdentityOf(podWith()), container: 'main', kind: 'Startup', result: 'failed', count: 2 },
  ]);
  t.strictSame(parseSamples(text), {
    [`prober_probe_total{container="main",${ofPod},pod_uid="web-uid",probe_type="Startup",result="failed"}`]: 2,
  });
});

t.test("calls to the runtime are counted and timed under Kubernetes' names", async (t) => {
  const f = new Fixture(t);
  const metrics = new Metrics();
  const service = new Proxy({}, { get: (_, name) => f.stub(String(name), () => name) });
  const { containers, images } = withOperationMetrics(fake({ containers: service, images: service }), metrics, f.clock);
  await f.clock.advance(1000);
  f.holdNext('version', 2000);
  const [version] = await Promise.all([containers.version(), f.clock.advance(2000)]);
  t.equal(version, 'version');
  f.failNext('status');
  await t.rejects(containers.status(), /it broke/);
  const ofContainers = {
    runPodSandbox: 'run_podsandbox',
    stopPodSandbox: 'stop_podsandbox',
    removePodSandbox: 'remove_podsandbox',
    podSandboxStatus: 'podsandbox_status',
    listPodSandbox: 'list_podsandbox',
    createContainer: 'create_container',
    startContainer: 'start_container',
    stopContainer: 'stop_container',
    removeContainer: 'remove_container',
    listContainers: 'list_containers',
    containerStatus: 'container_status',
    updateContainerResources: 'update_container',
    execSync: 'exec_sync',
  };
  const ofImages = {
    listImages: 'list_images',
    imageStatus: 'image_status',
    pullImage: 'pull_image',
    removeImage: 'remove_image',
  };
  for (const name of Object.keys(ofContainers)) await containers[name as keyof typeof ofContainers]({} as never);
  for (const name of Object.keys(ofImages)) await images?.[name as keyof typeof ofImages]({} as never);
  const series = (name: string, operation: string) =>
    `kubelet_runtime_operations_${name}{operation_type="${operation}"}`;
  const operations = ['version', 'status', ...Object.values({ ...ofContainers, ...ofImages })];
  checkFields(t, parseSamples(await metrics.text()), {
    ...Object.fromEntries(operations.map((operation) => [series('total', operation), 1])),
    [series('duration_seconds_sum', 'version')]: 2,
    [series('errors_total', 'version')]: undefined,
    [series('errors_total', 'status')]: 1,
  });
});

t.test("a pod's disk usage includes its layers, logs, volumes on disk and deleted files, but no mounts", (t) => {
  const f = new Fixture(t);
  for (const path of [
    'pods/web-uid/volumes/cache/a',
    'pods/web-uid/volumes/config/a',
    'pods/web-uid/volumes/kubernetes.io~csi/a',
    'pods/web-uid/volumes/kubernetes.io~nfs/a',
    'pods/web-uid/containers/main/0',
    'logs/shop_web_web-uid/main/0.log',
    'shm/a',
  ])
    f.write(path);
  symlinkSync(f.path('shm'), f.path('pods/web-uid/volumes/ram'));
  const pod = podWith({
    volumes: [
      { name: 'cache', emptyDir: {} },
      { name: 'ram', emptyDir: { medium: 'Memory' } },
      { name: 'later', emptyDir: {} },
      { name: 'config' },
    ],
  });
  const inodesOf = async (deleted: object[]) => {
    const stats = fake<StatsService>({
      processesOf: () => [],
      writableLayer: ({ container_id: id }) => ({ bytes: 0, inodes: id === 'c0' ? 100 : 0 }),
    });
    const options = fake<PodDiskOptions>({
      stats,
      podsDirectory: f.path('pods'),
      logsDirectory: f.path('logs'),
      findUnlinked: () => deleted.map((file) => ({ bytes: 1, path: '/f', ...file })),
    });
    const { containers, emptyDirs, ...sums } = await measurePodDisk(options, pod, fake([{ id: 'c0', name: 'main' }]));
    return Object.fromEntries(
      [...containers, ...emptyDirs, ...Object.entries(sums)].map(([name, { inodes }]) => [name, inodes]),
    );
  };
  // The container has 100 inodes in its layer, and a directory with one file each for its log and its termination log.
  const usual = { main: 104, cache: 2, ram: 2, total: 113, heldOpen: 0 };
  const inContainer = { ...usual, main: 105, total: 114, heldOpen: 1 };
  return checkCases(t, inodesOf, [
    [[], usual],
    [[{ mount: { type: 'overlay', point: '/' } }], inContainer],
    [[{ mount: {}, path: '/layers/c0/f' }], inContainer],
    [[{}], inContainer, 'a process in a chroot has no known mount'],
    [[{ mount: { root: '/pods/web-uid/volumes/cache' } }], { ...usual, cache: 3, total: 114, heldOpen: 1 }],
    [[{ isInMemory: true, path: '/shm/web-uid/ram/f' }], { ...usual, ram: 3 }],
    [
      [
        { id: 1, mount: { type: 'overlay', point: '/data' } },
        { id: 2, mount: { type: 'xfs', point: '/' } },
      ],
      { ...usual, heldOpen: 2 },
    ],
  ]);
});
