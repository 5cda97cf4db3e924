/** Tests how the kubelet keeps its Node, its Lease, its mirror pods and its images. */
import { symlinkSync } from 'node:fs';
import { hostname, totalmem } from 'node:os';
import { dirname } from 'node:path';
import { mirrorPodAnnotation, nodes, type Pod } from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import t from 'tap';
import type { PressureCondition } from '../../dist/eviction/signals.js';
import { createImageGc, defaultImageGcLimits, type ImageGcLimits } from '../../dist/node/image-gc.js';
import { describeNode, type NodeSettings } from '../../dist/node/node-description.js';
import { extendLeaseForRestart, keepNodeLease, type NodeLeaseOptions } from '../../dist/node/node-lease.js';
import { createNodeStatusUpdater } from '../../dist/node/node-status.js';
import { awaitPodCidr } from '../../dist/node/pod-cidr.js';
import { createMirrorPods } from '../../dist/static-pods/mirror-pods.js';
import { buildMirrorPod, followStaticPods, readStaticPod } from '../../dist/static-pods/static-pods.js';
import { call, callAt, checkCases, checkFields, named, warningEvent } from '../support/expectations.ts';
import { apiError, fake, fakeClient, podWith } from '../support/fakes.ts';
import { Fixture } from '../support/fixture.ts';

function openNode(f: Fixture) {
  const api = createMemoryServer({ clock: f.clock, keepsManagers: false });
  api.intercept = async ({ verb, ref }) =>
    void (['list', 'watch'].includes(verb) || (await f.spy(`${verb} ${ref.subresource ?? 'Node'}`)()));
  const client = api.client();
  const state = {
    pressure: [] as PressureCondition[],
    conditions: [{ status: true }] as object[],
    images: [] as object[],
    unready: undefined as string | undefined,
  };
  const healthy = { ...state };
  const updater = createNodeStatusUpdater(
    fake({
      ...f.context,
      client,
      podCidrs: ['10.0.0.0/24'],
      kubeletPort: 10_250,
      node: {
        nodeName: 'node-1',
        labels: { own: 'yes' },
        hostAddresses: ['192.0.2.1'],
        capacity: { cpu: '2' },
        allocatable: { cpu: '1' },
      },
      devices: { counts: () => ({ capacity: { 'a.b/gpu': '4' }, allocatable: { 'a.b/gpu': '3' } }) },
      runtime: { status: f.stub('status', async () => ({ status: state })) },
      images: { listImages: f.stub('listImages', async () => state) },
      unready: () => state.unready,
      pressure: () => new Set(state.pressure),
    }),
  );
  /** Applies a change, lets a second pass, and returns the Node with the writes of the kubelet. */
  const report = async (change: Partial<typeof state> = {}) => {
    Object.assign(state, healthy, change);
    await Promise.all([updater.flush(f.signal), f.clock.advance(1000)]);
    const node = updater.current();
    const conditions = Object.fromEntries(node?.status?.conditions?.map((one) => [one.type, one]) ?? []);
    return { ...node, ...conditions, writes: f.takeCallNames('create Node', 'patch Node', 'patch status') };
  };
  return { updater, report, resource: client.resource(nodes) };
}

const condition = (status: string, reason: string, message: string | RegExp = /./) => ({ status, reason, message });

t.test('the Node is written when its status changes, and otherwise every five minutes', async (t) => {
  const f = new Fixture(t);
  const { updater, report, resource } = openNode(f);
  const registration = {
    writes: ['create Node', 'patch status'],
    metadata: { labels: { own: 'yes' } },
    spec: { podCIDR: '10.0.0.0/24', podCIDRs: ['10.0.0.0/24'] },
    status: {
      daemonEndpoints: { kubeletEndpoint: { Port: 10_250 } },
      capacity: { cpu: '2', 'a.b/gpu': '4' },
      allocatable: { cpu: '1', 'a.b/gpu': '3' },
      addresses: [
        { type: 'InternalIP', address: '192.0.2.1' },
        { type: 'Hostname', address: 'node-1' },
      ],
    },
  };
  updater.start(f.group);
  checkFields(t, await report(), registration);
  checkFields(t, await report(), { writes: [] });
  f.failNext('listImages');
  checkFields(t, await report(), { writes: [], Ready: { status: 'True' } }, 'a failure to list images is harmless');
  await resource.patch(
    { name: 'node-1' },
    { type: 'application/merge-patch+json', body: { metadata: { labels: { own: 'no' } } } },
  );
  checkFields(t, await report(), { metadata: registration.metadata }, 'the kubelet restores its labels');
  await resource.delete({ name: 'node-1' });
  checkFields(t, await report(), registration, 'the kubelet restores its Node');

  await f.clock.advance(295_000);
  checkFields(t, await report(), { writes: [] });
  await f.clock.advance(15_000);
  const times = { lastTransitionTime: /T00:00:0\dZ$/, lastHeartbeatTime: /T00:05:\d\dZ$/ };
  checkFields(t, await report(), { writes: ['patch status'], Ready: times });
});

t.test("an extended resource is allocatable while it is in the Node's capacity", async (t) => {
  const f = new Fixture(t);
  const { updater, report, resource } = openNode(f);
  updater.start(f.group);
  await report();
  const allocatableWith = async (amount: string | null) => {
    const body = { status: { capacity: { 'a.b/dongle': amount } } };
    await resource.patch({ name: 'node-1' }, { type: 'application/merge-patch+json', body }, { subresource: 'status' });
    await report();
    return (await report()).status?.allocatable;
  };
  t.same(await allocatableWith('4'), { cpu: '1', 'a.b/gpu': '3', 'a.b/dongle': '4' });
  t.same(await allocatableWith(null), { cpu: '1', 'a.b/gpu': '3' });
});

t.test("the Node's conditions follow the pressure and the runtime, and its largest images come first", async (t) => {
  const f = new Fixture(t);
  const { updater, report } = openNode(f);
  const image = (id: string, size: number, tags: string[], digests: string[] = []) => ({
    id,
    size,
    repo_tags: tags,
    repo_digests: digests,
  });
  const notReady = (message: string | RegExp) => ({
    Ready: { ...condition('False', 'KubeletNotReady', message), lastTransitionTime: '2026-01-01T00:00:03Z' },
  });
  updater.start(f.group);
  await checkCases(t, report, [
    [
      {},
      {
        MemoryPressure: condition('False', 'KubeletHasSufficientMemory'),
        DiskPressure: condition('False', 'KubeletHasNoDiskPressure'),
        PIDPressure: condition('False', 'KubeletHasSufficientPID'),
        Ready: condition('True', 'KubeletReady'),
      },
    ],
    [
      { pressure: ['MemoryPressure', 'DiskPressure', 'PIDPressure'] },
      {
        MemoryPressure: condition('True', 'KubeletHasInsufficientMemory'),
        DiskPressure: condition('True', 'KubeletHasDiskPressure'),
        PIDPressure: condition('True', 'KubeletHasInsufficientPID'),
      },
    ],
    [
      {
        images: [
          image('b', 1, ['b']),
          image('a', 1, ['a']),
          image('nameless', 5, []),
          image('c', 9, ['t4', 't3', 't2', 't1'], ['d2', 'd1']),
        ],
      },
      {
        status: {
          images: [{ names: ['d1', 'd2', 't1', 't2', 't3'], sizeBytes: 9 }, { names: ['a'] }, { names: ['b'] }],
        },
      },
    ],
    [
      { conditions: [{ type: 'NetworkReady', reason: 'R', message: 'm' }] },
      notReady(/^container runtime network not ready: .*reason:R message:m/),
    ],
    [{ conditions: [{ type: 'RuntimeReady', reason: 'R', message: 'm' }] }, notReady(/^container runtime not ready/)],
    [{ unready: 'bye' }, notReady('bye')],
  ]);
  await report();
  f.failNext('status');
  updater.resync();
  await f.clock.advance(0);
  checkFields(
    t,
    updater.current()?.status?.conditions?.at(-1),
    condition('False', 'KubeletNotReady', /runtime is down: it broke/),
  );
});

for (const [request, reason] of [
  ['get Node', 'Timeout'],
  ['create Node', 'Forbidden'],
  ['create Node', 'AlreadyExists'],
  ['patch status', 'Forbidden'],
] as const) {
  t.test(`a node is not registered while ${request} fails with ${reason}`, async (t) => {
    const f = new Fixture(t);
    const { updater } = openNode(f);
    f.failNext(request, apiError(reason));
    updater.start(f.group);
    await f.clock.advance(0);
    await t.rejects(
      Promise.all([updater.registered(f.signal), f.group.close()]),
      /closed before its node was registered/,
    );
    await t.rejects(updater.registered(f.signal), /closed before its node was registered/);
  });
}

t.test(
  'the Lease is renewed four times in its duration, at once after a conflict, and soon after a failure',
  async (t) => {
    const f = new Fixture(t);
    const objects: Record<string, object> = {};
    // The test ends within 5 s, after which the Lease would report the CPU starvation of this machine.
    const options = fake<NodeLeaseOptions>({
      ...f.context,
      client: fakeClient(f, objects),
      durationSeconds: 4,
      node: () => ({ metadata: { uid: 'u' } }),
    });
    f.failNext('get Lease');
    f.failNext('create Lease', apiError('AlreadyExists'));
    f.group.run('lease', (signal) => keepNodeLease(options, signal));
    await f.clock.advance(1000);
    const lease = {
      metadata: {
        name: 'node-1',
        namespace: 'kube-node-lease',
        ownerReferences: [{ kind: 'Node', name: 'node-1', uid: 'u' }],
      },
      spec: { holderIdentity: 'node-1', leaseDurationSeconds: 4, renewTime: '2026-01-01T00:00:00.500000Z' },
    };
    checkFields(t, f.takeCalls(), [
      callAt(500, 'create Lease', lease),
      callAt(500, 'update Lease', lease),
      callAt(1000, 'update Lease', { spec: { renewTime: '2026-01-01T00:00:01.000000Z' } }),
    ]);

    const foreign = { metadata: { annotations: { foreign: 'kept' } }, spec: { leaseTransitions: 1 } };
    objects['Lease/kube-node-lease/node-1'] = foreign;
    f.failNext('update Lease', apiError('Conflict'));
    await f.clock.advance(1000);
    checkFields(t, f.takeCalls(), [callAt(2000, 'update Lease'), callAt(2000, 'update Lease', foreign)]);
    f.failNext('update Lease');
    await f.clock.advance(1500);
    checkFields(t, f.takeCalls(), [callAt(3000, 'update Lease'), callAt(3500, 'update Lease')]);
  },
);

t.test('a stopping kubelet extends its Lease, and stops even if that fails', async (t) => {
  const f = new Fixture(t);
  f.failNext('patch Lease');
  await extendLeaseForRestart(fake({ ...f.context, client: fakeClient(f), durationSeconds: 300 }));
  const spec = { leaseDurationSeconds: 300, renewTime: '2026-01-01T00:00:00.000000Z' };
  checkFields(t, f.takeCalls(), [
    call('patch Lease', { namespace: 'kube-node-lease', name: 'node-1' }, { body: { spec } }),
  ]);
});

t.test('a node registers itself and waits for its pod CIDR, also through errors', async (t) => {
  const f = new Fixture(t);
  const objects: Record<string, object> = {};
  const cidr = awaitPodCidr({ ...f.context, client: fakeClient(f, objects) });
  await f.clock.advance(0);
  objects['Node/node-1'] = { spec: {} };
  f.failNext('get Node');
  await f.clock.advance(20_000);
  objects['Node/node-1'] = { spec: { podCIDRs: ['10.0.0.0/24'] } };
  await f.clock.advance(5000);
  t.equal(await cidr, '10.0.0.0/24');
  checkFields(t, f.takeCalls(), [call('create Node', named('node-1'))]);
});

t.test('a node is described by its machine and its settings', async (t) => {
  const f = new Fixture(t);
  const settings = fake<NodeSettings>({
    nodeName: 'n',
    labels: { own: 'yes' },
    maxPods: 5,
    dataDirectory: f.path(),
    reserved: [],
    thresholds: [],
    runtimeAdvice: 'be root',
  });
  const node = await describeNode(fake({ version: () => ({ runtime_name: 'cri', runtime_version: '1' }) }), settings);
  checkFields(t, node, {
    hostname: hostname().toLowerCase(),
    labels: { 'kubernetes.io/hostname': 'n', 'kubernetes.io/os': /^\w+$/, 'kubernetes.io/arch': /^\w+$/, own: 'yes' },
    capacity: { pods: '5' },
    nodeInfo: { containerRuntimeVersion: 'cri://1 (be root)', osImage: /^[^"\n]{3,}$/, machineID: /^\w*$/ },
  });
  t.type(node.nodeInfo.runningInUserNamespace, 'boolean');
  t.ok(Math.abs(node.memoryBytes - totalmem()) < 1024);
});

const manifest = (image: string, name = 'db') =>
  JSON.stringify({ apiVersion: 'v1', kind: 'Pod', metadata: { name }, spec: { containers: [{ name, image }] } });

t.test('static pods follow their manifests, and survive an invalid edit', async (t) => {
  const f = new Fixture(t);
  // The files are edited behind symlinks, so that only the periodic read notices a change.
  const directory = dirname(f.write('manifests/.swap', 'junk'));
  symlinkSync(f.write('db.json', manifest('db:1')), `${directory}/db.json`);
  const lists: (readonly Pod[])[] = [];
  const changed = (pods: readonly Pod[]) => void lists.push(pods);
  f.group.run('static pods', (signal) => followStaticPods({ ...f.context, directory, changed }, signal));
  for (const edit of [
    () => f.write('db.json', manifest('')),
    () => f.write('db.json', manifest('db:2')),
    () => f.remove('manifests'),
  ]) {
    edit();
    await f.clock.advance(21_000);
  }
  const podsWith = (image: string) => [{ ...named('db-node-1'), spec: { containers: [{ image }] } }];
  checkFields(t, lists, [podsWith('db:1'), podsWith('db:2'), []]);
  t.not(lists[0]?.[0]?.metadata.uid, lists[1]?.[0]?.metadata.uid);
});

t.test('a mirror pod names its static pod, belongs to the Node, and is never evicted for a taint', async (t) => {
  const pod = readStaticPod(manifest('db:1'), new Fixture(t).context);
  const { uid } = pod.metadata;
  checkFields(t, buildMirrorPod(pod, 'node-uid'), {
    metadata: {
      name: 'db-node-1',
      namespace: 'default',
      uid: undefined,
      annotations: {
        'kubernetes.io/config.source': 'file',
        'kubernetes.io/config.hash': uid,
        [mirrorPodAnnotation]: uid,
      },
      ownerReferences: [{ apiVersion: 'v1', kind: 'Node', name: 'node-1', uid: 'node-uid', controller: true }],
    },
    spec: { tolerations: [{ operator: 'Exists', effect: 'NoExecute' }] },
  });
});

t.test('each static pod has exactly one mirror pod', async (t) => {
  const f = new Fixture(t);
  const mirror = (name: string, deletionTimestamp?: string) =>
    podWith({ name, metadata: { uid: 'm', deletionTimestamp, annotations: { [mirrorPodAnnotation]: `${name}-uid` } } });
  const known: { node?: object; statics?: Pod[] } = {};
  const mirrors = createMirrorPods(
    fake({
      ...f.context,
      client: fakeClient(f),
      node: () => known.node,
      staticPods: () => known.statics,
      mirrors: () => [mirror('kept'), mirror('stale'), mirror('deleted', 'now')],
    }),
  );
  f.group.run('mirrors', mirrors.run);
  await f.clock.advance(0);
  known.node = { metadata: { uid: 'u' } };
  await f.clock.advance(1000);
  t.strictSame(f.takeCalls(), [], 'nothing is deleted before the manifests are read');

  const deletion = (name: string) =>
    call('delete Pod', { name }, { gracePeriodSeconds: 0, preconditions: { uid: 'm' } });
  const repair = [
    deletion('stale'),
    deletion('deleted'),
    call('create Pod', named('deleted')),
    call('create Pod', named('new')),
  ];
  f.failNext('delete Pod', apiError('NotFound'));
  f.failNext('create Pod', apiError('AlreadyExists'));
  known.statics = ['kept', 'deleted', 'new'].map((name) => podWith({ name }));
  await f.clock.advance(10_000);
  checkFields(t, f.takeCalls(), repair);
  f.failNext('delete Pod');
  mirrors.resync();
  await f.clock.advance(1000);
  checkFields(t, f.takeCalls(), [deletion('stale'), ...repair], 'another error is retried');
});

t.test('an unused image is removed at its maximum age, or at once under pressure', async (t) => {
  const f = new Fixture(t);
  const images = new Map(
    Object.entries({ idle: {}, used: {}, pinned: { pinned: true }, built: { isLocal: true }, shared: {}, replica: {} }),
  );
  const containers = [{ image: { image: 'used' } }];
  const open = (limits: Partial<ImageGcLimits>) =>
    createImageGc(
      fake({
        ...f.context,
        limits: { ...defaultImageGcLimits, ...limits },
        sharedImageIds: f.stub('read shared images', () => ['shared']),
        keptImageIds: () => ['replica'],
        runtime: { listContainers: () => ({ containers }) },
        images: {
          listImages: () => ({ images: [...images].map(([id, more]) => ({ id, size: 1, ...more })) }),
          imageFsInfo: () => ({ image_filesystems: [{ fs_id: { mountpoint: f.path() } }] }),
          removeImage: ({ image }) => images.delete(image.image),
        },
      }),
    );
  f.write('layer', 'x');
  const kept = ['pinned', 'built', 'shared', 'replica'];
  const imagesAfter = (ms: number) => f.clock.advance(ms).then(() => [...images.keys()]);
  f.failNext('read shared images');
  open({ imageGCHighThresholdPercent: 100, imageMaximumGCAgeMs: 300_000 }).start(f.group);
  t.strictSame(
    await imagesAfter(600_000),
    ['idle', 'used', ...kept],
    'nothing is removed while shared images are unknown',
  );
  checkFields(t, f.takeEvents(), [warningEvent('ImageGCFailed', 'it broke')]);
  t.strictSame(await imagesAfter(300_000), ['used', ...kept]);
  containers.pop();
  t.strictSame(await imagesAfter(300_000), ['used', ...kept], 'the age counts from the last use');
  open({ imageGCHighThresholdPercent: 0, imageGCLowThresholdPercent: 0 }).start(f.group);
  t.strictSame(await imagesAfter(0), ['used', ...kept], 'a full disk spares a young image');
  await open({}).removeAllUnused();
  t.strictSame([...images.keys()], kept);
  checkFields(t, f.takeEvents(), [warningEvent('FreeDiskSpaceFailed', /^Failed to garbage collect required amount/)]);
});
