/** Tests the registration of CSI drivers and the life of their volumes, with a gRPC driver that mounts nothing. */
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { readdirSync, symlinkSync } from 'node:fs';
import type { Node } from '@flotilla/api';
import { until } from '@flotilla/base/test/support/until';
import { listenPrivately } from '@flotilla/linux';
import { RpcError, StatusCode, createRpcServer } from '@flotilla/wire';
import type { Handlers } from '@flotilla/wire';
import { csi, csiNodeService, registrationService } from '@flotilla/wire/csi';
import t from 'tap';
import { createDriverClient } from '../../dist/csi/driver-client.js';
import { csiRecordsIn } from '../../dist/csi/layout.js';
import { createNodeCsi } from '../../dist/csi/node-csi.js';
import { createPluginRegistry } from '../../dist/csi/plugin-registry.js';
import { startVolumeManager } from '../../dist/csi/volume-manager.js';
import { createNodePlugins } from '../../dist/plugins/node-plugins.js';
import { call, callAt, checkCases, checkFields, normalEvent, warningEvent } from '../support/expectations.ts';
import { fake, fakeClient, podWith } from '../support/fakes.ts';
import { Fixture } from '../support/fixture.ts';

const node = fake<Node>({ metadata: { name: 'node-1', uid: 'u', labels: { zone: 'north' } } });
const { STAGE_UNSTAGE_VOLUME, GET_VOLUME_STATS, EXPAND_VOLUME } = csi.v1.NodeServiceCapability.RPC.Type;

/** @param answers overrides the fields of the responses to GetInfo and NodeGetInfo */
async function serveDriver(f: Fixture, answers: object = {}): Promise<string> {
  const server = createRpcServer('flotilla');
  server.add(
    registrationService,
    fake<Handlers<typeof registrationService>>({
      GetInfo: () => ({ type: 'CSIPlugin', name: 'disk', supported_versions: ['0.3', '1.0.0'], ...answers }),
      NotifyRegistrationStatus: f.spy('NotifyRegistrationStatus', () => ({})),
    }),
  );
  server.add(
    csiNodeService,
    fake<Handlers<typeof csiNodeService>>({
      ...Object.fromEntries(Object.keys(csiNodeService).map((method) => [method, f.spy(method, () => ({}))])),
      NodeGetInfo: f.spy('NodeGetInfo', () => ({ node_id: 'n', ...answers })),
      NodeGetCapabilities: f.spy('NodeGetCapabilities', () => ({
        capabilities: [STAGE_UNSTAGE_VOLUME, GET_VOLUME_STATS, EXPAND_VOLUME].map((type) => ({ rpc: { type } })),
      })),
      NodeGetVolumeStats: f.spy('NodeGetVolumeStats', () => ({
        usage: [
          { unit: 2, available: 1, total: 3, used: 2 },
          { unit: 1, available: 10, total: 30, used: 20 },
        ],
      })),
    }),
  );
  f.write('plugins_registry/not-a-socket');
  // The socket lies behind a symlink, so that its changes cause no scans at times that the test does not control.
  const stop = await listenPrivately(f.path('disk.sock'), (socket) => server.accept(socket));
  for (const name of ['disk.sock', '.hidden.sock'])
    symlinkSync(f.path('disk.sock'), f.path(`plugins_registry/${name}`));
  f.group.run('driver', async (signal) => {
    await once(signal, 'abort');
    stop();
    await server.close(0);
  });
  return f.path('disk.sock');
}

const openPlugins = (f: Fixture) =>
  createNodePlugins({ ...f.context, directory: f.path('plugins_registry'), nodeRegistered: () => Promise.resolve() });

function startRegistry(f: Fixture) {
  const client = fakeClient(f, {
    'Node/node-1': node,
    'CSIDriver/disk': { spec: { nodeAllocatableUpdatePeriodSeconds: 20 } },
  });
  const nodePlugins = openPlugins(f);
  const registry = createPluginRegistry({ ...f.context, client, nodePlugins, currentNode: () => node });
  nodePlugins.accept('CSIPlugin', registry.register);
  f.group.run('registry', registry.run);
  return registry;
}

const missing = { code: 'CSI_DRIVER_MISSING', message: /not found in the list of registered CSI drivers/ };

t.test('a driver is registered, asked again at its own period, and dropped with its socket', async (t) => {
  const f = new Fixture(t);
  await serveDriver(f, {
    endpoint: `unix://${f.path('disk.sock')}`,
    supported_versions: ['v1'],
    max_volumes_per_node: 7,
    accessible_topology: { segments: { zone: 'north', rack: '1' } },
  });
  const registry = startRegistry(f);
  const scan = async () => {
    await until(() => f.clock.pending, { equals: 2 });
    await f.clock.advance(10_000);
    await until(() => f.clock.pending, { equals: 2 });
  };
  await t.rejects(registry.driver('other'), missing);
  const entry = { name: 'disk', nodeID: 'n', topologyKeys: ['rack', 'zone'], allocatable: { count: 7 } };
  checkFields(t, f.takeCalls(), [
    call('NodeGetInfo'),
    call('create CSINode', { spec: { drivers: [entry] } }),
    call('patch Node', { name: 'node-1' }, { body: { metadata: { labels: { zone: 'north', rack: '1' } } } }),
    call('NotifyRegistrationStatus', { plugin_registered: true }),
  ]);
  f.failNext('NodeGetInfo', new RpcError(StatusCode.INTERNAL, 'busy'));
  for (let count = 0; count < 4; count++) {
    await scan();
    t.ok(await registry.driver('disk'));
  }
  checkFields(t, f.takeCalls(), [callAt(20_000, 'NodeGetInfo'), callAt(30_000, 'NodeGetInfo')], 'a failure is retried');
  f.remove('disk.sock');
  await scan();
  await t.rejects(registry.driver('disk'), missing);
  checkFields(t, f.takeCalls('create CSINode'), [call('create CSINode', { spec: { drivers: [] } })]);
});

for (const [problem, answers, error, failingCall] of [
  ['another type', { type: 'DevicePlugin' }, /type "DevicePlugin" are not supported/],
  ['no CSI version 1.x', { supported_versions: ['0.1', '10.0'] }, /versions \[0.1, 10.0\]/],
  ['no node ID', { node_id: '' }, /no node id/],
  ['a conflicting topology', { accessible_topology: { segments: { zone: 'south' } } }, /topology value collision/],
  ['a CSINode that cannot be written', {}, /it broke/, 'create CSINode'],
] as const) {
  t.test(`a plugin with ${problem} is told why it is not registered`, async (t) => {
    const f = new Fixture(t);
    await serveDriver(f, answers);
    if (failingCall) f.failNext(failingCall);
    await t.rejects(startRegistry(f).driver('disk'), missing);
    const notification = call('NotifyRegistrationStatus', { plugin_registered: false, error });
    checkFields(t, f.takeCalls(notification.name), [notification]);
  });
}

t.test("a driver's error does not reveal the Secret of the call", async (t) => {
  const f = new Fixture(t);
  const driver = createDriverClient(await serveDriver(f), f.signal);
  f.failNext('NodeStageVolume', new RpcError(StatusCode.ABORTED, 'bad password hunter2hunter2'));
  const message = /bad password \*\*\*$/;
  await checkCases(t, (password: string) => driver.call('NodeStageVolume', { secrets: { password } }), [
    ['hunter2hunter2', { thrown: { code: 'CSI_CALL_FAILED', message, cause: { message } } }],
  ]);
});

const volumeMethods = [
  'NodeStageVolume',
  'NodePublishVolume',
  'NodeExpandVolume',
  'NodeGetVolumeStats',
  'NodeUnpublishVolume',
  'NodeUnstageVolume',
];
const broken = new RpcError(StatusCode.INTERNAL, 'broken');

async function openVolumes(f: Fixture) {
  await serveDriver(f);
  const claim = {
    metadata: { name: 'data', namespace: 'shop' },
    spec: { volumeName: 'pv' },
    status: { phase: 'Bound', capacity: { storage: '10' } },
  };
  const persistentVolume = {
    metadata: { name: 'pv' },
    spec: { capacity: { storage: '10' }, csi: { driver: 'disk', volumeHandle: 'h' } },
  };
  const settings = {
    attachRequired: false,
    requiresRepublish: false,
    volumeLifecycleModes: ['Persistent', 'Ephemeral'],
  };
  const client = fakeClient(f, {
    'Node/node-1': node,
    'CSIDriver/disk': { spec: settings },
    'PersistentVolumeClaim/shop/data': claim,
    'PersistentVolume/pv': persistentVolume,
  });
  const volume = { name: 'data', persistentVolumeClaim: { claimName: 'data' } };
  const pod = podWith({ volumes: [{ name: 'other' }, volume] });
  const refreshes: Promise<void>[] = [];
  const run: Fixture['group']['run'] = (name, task) =>
    name === 'volume refresh' ? void refreshes.push(task(f.signal)) : f.group.run(name, task);
  const start = () => {
    const nodePlugins = openPlugins(f);
    const manager = startVolumeManager(
      fake({
        nodePlugins,
        ...f.context,
        group: { run, signal: f.signal },
        client,
        runtime: {},
        directory: f.path(),
        recordsDirectory: csiRecordsIn(f.path()),
        currentNode: () => node,
      }),
    );
    nodePlugins.accept('CSIPlugin', manager.register);
    return manager;
  };
  const volumes = start();
  const setUp = () => volumes.setUp(pod, fake({ volume, bound: { claim, persistentVolume } }), f.signal);
  const takeMethods = () => f.takeCallNames(...volumeMethods);
  const refresh = async (manager = volumes) => {
    manager.refresh(pod);
    await Promise.all(refreshes);
    return { methods: takeMethods(), events: f.takeEvents(), stats: manager.statsOf('web-uid') };
  };
  return { volumes, pod, settings, persistentVolume, start, setUp, takeMethods, refresh };
}

t.test("a volume that is set up twice at once is staged and published once, at Kubernetes' paths", async (t) => {
  const f = new Fixture(t);
  const { setUp } = await openVolumes(f);
  const target = f.path('pods/web-uid/volumes/kubernetes.io~csi/pv/mount');
  const staging = f.path(
    `plugins/kubernetes.io/csi/disk/${createHash('sha256').update('h').digest('hex')}/globalmount`,
  );
  t.strictSame(await Promise.all([setUp(), setUp()]), [target, target]);
  checkFields(t, f.takeCalls(...volumeMethods), [
    call('NodeStageVolume', { staging_target_path: staging }),
    call('NodePublishVolume', { staging_target_path: staging, target_path: target }),
  ]);
});

t.test('a refresh measures, expands and republishes a volume, and reports its failures', async (t) => {
  const f = new Fixture(t);
  const { volumes, pod, settings, persistentVolume, start, setUp, takeMethods, refresh } = await openVolumes(f);
  await setUp().then(takeMethods);
  const bytes = { availableBytes: 10, capacityBytes: 30, usedBytes: 20 };
  const stats = [
    { name: 'data', pvcRef: { name: 'data', namespace: 'shop' }, ...bytes, inodesFree: 1, inodes: 3, inodesUsed: 2 },
  ];
  for (let count = 0; count < 2; count++) volumes.refresh(pod);
  checkFields(
    t,
    await refresh(),
    { methods: ['NodeGetVolumeStats', 'NodeGetVolumeStats'], stats },
    'requests are merged',
  );

  persistentVolume.spec.capacity.storage = '20';
  const methods = ['NodeExpandVolume', 'NodeGetVolumeStats'];
  for (const method of methods) f.failNext(method, broken);
  checkFields(t, await refresh(), { methods, events: [warningEvent('VolumeResizeFailed', /broken/)], stats: [] });
  checkFields(t, await refresh(), { methods, events: [normalEvent('FileSystemResizeSuccessful')], stats });

  settings.requiresRepublish = true;
  checkFields(t, await refresh(), { methods: ['NodePublishVolume', 'NodeGetVolumeStats'], events: [] });
  f.failNext('NodePublishVolume', broken);
  checkFields(t, await refresh(), { events: [warningEvent('FailedMount', /volume "data" .*broken/)] });
  const { methods: afterRestart } = await refresh(start());
  t.strictSame(afterRestart.slice(0, 2), ['NodeStageVolume', 'NodePublishVolume'], 'the machine may have rebooted');
});

t.test('an orphaned pod keeps its volume until the driver has unmounted it', async (t) => {
  const f = new Fixture(t);
  const { volumes, pod, setUp, takeMethods } = await openVolumes(f);
  await setUp().then(takeMethods);
  const inline = { volume: { name: 'pv', csi: { driver: 'disk' } }, bound: undefined };
  await t.rejects(volumes.setUp(pod, inline, f.signal), { code: 'MOUNT_FAILED', message: /are both named pv/ });
  await volumes.setUp(podWith({ name: 'db' }), inline, f.signal);
  t.strictSame(takeMethods(), ['NodePublishVolume'], 'an inline volume is not staged');
  const tearDown = async () => ({
    mounted: [...(await volumes.tearDownOrphans((uid) => uid === 'web-uid'))].sort(),
    methods: takeMethods(),
  });
  f.failNext('NodeUnpublishVolume', broken);
  t.strictSame(await tearDown(), { mounted: ['db-uid', 'web-uid'], methods: ['NodeUnpublishVolume'] });
  t.strictSame(await tearDown(), { mounted: ['db-uid'], methods: ['NodeUnpublishVolume', 'NodeUnstageVolume'] });
  t.strictSame(await setUp().then(takeMethods), ['NodeStageVolume', 'NodePublishVolume']);
});

t.test("CSI support starts when a driver's pod mounts this node's registry, and only as root", async (t) => {
  const f = new Fixture(t);
  const nodePlugins = { accept: () => undefined };
  const options = {
    ...f.context,
    nodePlugins,
    directory: f.path(),
    recordsDirectory: f.path('records'),
    group: f.spies('run'),
  };
  const mount = async ({ path, isRoot = true }: { path: string; isRoot?: boolean }) => {
    const volumes = createNodeCsi(fake(options), () => isRoot);
    volumes.expectDriver(podWith({ volumes: [{}, { hostPath: { path } }] }));
    await volumes.tearDownOrphans(() => true);
    return { isStarted: f.takeCalls().length > 0, directories: readdirSync(f.path()).sort(), events: f.takeEvents() };
  };
  const unavailable = (message: RegExp) => ({ isStarted: false, events: [warningEvent('CSIUnavailable', message)] });
  await checkCases(t, mount, [
    [{ path: '/data' }, { isStarted: false, directories: [], events: [] }],
    [{ path: '/other/plugins_registry' }, unavailable(/set the driver's kubelet directory/)],
    [{ path: f.path() }, { isStarted: true, directories: ['plugins', 'plugins_registry', 'pods'], events: [] }],
    [{ path: '/data' }, { isStarted: true }, 'a restarted kubelet finds the registry'],
    [{ path: f.path('plugins_registry'), isRoot: false }, unavailable(/need a kubelet that runs as root/)],
  ]);
  const rootless = createNodeCsi(fake(options), () => false);
  await t.rejects(() => rootless.setUp(podWith(), fake({ volume: {} }), f.signal), {
    code: 'VOLUME_UNSUPPORTED',
    message: /runs as root/,
  });
});
