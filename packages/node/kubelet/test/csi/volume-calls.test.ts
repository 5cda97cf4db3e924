/** Tests the arguments and the order of the kubelet's calls to a CSI driver. */
import { readdirSync } from 'node:fs';
import type { CSIDriverSpec, PersistentVolume, PersistentVolumeClaim, Volume } from '@flotilla/api';
import { OperatingError } from '@flotilla/base';
import { RpcError, StatusCode } from '@flotilla/wire';
import { csi } from '@flotilla/wire/csi';
import t from 'tap';
import { createAttachments } from '../../dist/csi/attachments.js';
import { expandVolume, publishVolume, stageVolume, type VolumeCall } from '../../dist/csi/driver-calls.js';
import { isUncertain, type Capability } from '../../dist/csi/driver-client.js';
import { expandIfPending } from '../../dist/csi/expansion.js';
import { sha256, targetPathOf } from '../../dist/csi/layout.js';
import { createMounter } from '../../dist/csi/mounter.js';
import { type DriverInfo, writeDrivers } from '../../dist/csi/node-objects.js';
import { openVolumeRecords, type VolumeRecord } from '../../dist/csi/volume-records.js';
import {
  buildVolumeCapability,
  buildVolumeSpec,
  checkLifecycle,
  takesGroup,
  type VolumeSpec,
} from '../../dist/csi/volume-spec.js';
import { call, callAt, checkCases, checkFields, fails } from '../support/expectations.ts';
import { fake, fakeClient, podWith, type Sketch, withWatch } from '../support/fakes.ts';
import { Fixture } from '../support/fixture.ts';

const source = { driver: 'disk', volumeHandle: 'h' };
const specOf = (spec: Sketch<PersistentVolume['spec']> = {}, volume: Sketch<Volume> = {}) =>
  buildVolumeSpec(
    podWith(),
    fake({ volume, bound: { persistentVolume: { metadata: { name: 'pv' }, spec: { csi: source, ...spec } } } }),
  );
const failure = (status: keyof typeof StatusCode) =>
  new OperatingError('CSI_CALL_FAILED', status, { cause: new RpcError(StatusCode[status], '') });

interface Situation extends Sketch<Omit<VolumeCall, 'driver' | 'client'>> {
  readonly supports?: readonly Capability[];
}

function callWith(f: Fixture, { supports = [], spec, ...more }: Situation): VolumeCall {
  const client = fakeClient(f, {
    'Secret/shop/login': { metadata: {}, data: { password: btoa('hunter2') } },
    'PersistentVolumeClaim/data': {
      metadata: { name: 'data', resourceVersion: '2' },
      status: {
        conditions: ['Resizing', 'FileSystemResizePending', 'ControllerResizeError', 'NodeResizeError', 'Other'].map(
          (type) => ({ type }),
        ),
      },
    },
  });
  const driver = {
    call: (method: string, request: object) => f.spy(method)(request),
    supports: async (one: Capability) => supports.includes(one),
  };
  return fake({
    client,
    driver,
    signal: f.signal,
    settings: {},
    pod: podWith(),
    targetPath: '/target',
    spec: { ...specOf(), ...spec },
    ...more,
  });
}

t.test('a volume spec comes from a PersistentVolume or from an inline volume', async (t) => {
  const fields = { accessModes: ['ReadWriteMany'], mountOptions: ['noatime'] };
  await checkCases(t, (args: Parameters<typeof specOf>) => specOf(...args), [
    [[], { lifecycle: 'Persistent', name: 'pv', driver: 'disk', handle: 'h', readOnly: false }],
    [[fields], fields],
    [[{ csi: { ...source, fsType: 'xfs', volumeAttributes: { a: 'b' } } }], { fsType: 'xfs', attributes: { a: 'b' } }],
    [[{}, { persistentVolumeClaim: { readOnly: true } }], { readOnly: true }],
    [
      [{}, { name: 'scratch', csi: { driver: 'disk', nodePublishSecretRef: { name: 'login' } } }],
      {
        lifecycle: 'Ephemeral',
        handle: `csi-${sha256('web-uidscratch')}`,
        accessModes: ['ReadWriteOnce'],
        publishSecret: { name: 'login', namespace: 'shop' },
      },
    ],
    [[{ volumeMode: 'Block' }], fails('VOLUME_UNSUPPORTED', /Block is not supported/)],
    [[{ csi: undefined }], fails('VOLUME_UNSUPPORTED', /no longer a CSI volume/)],
  ]);
  await checkCases(t, (settings: CSIDriverSpec) => checkLifecycle(specOf(), settings), [
    [{}, undefined],
    [{ volumeLifecycleModes: ['Ephemeral'] }, fails('VOLUME_UNSUPPORTED', /"Persistent" not supported by driver disk/)],
  ]);
});

const { Mode } = csi.v1.VolumeCapability.AccessMode;

t.test('the access mode depends on whether the driver counts writers', (t) => {
  const modesOf = (mode: string) =>
    [false, true].map(
      (countsWriters) => buildVolumeCapability(specOf({ accessModes: [mode] }), { countsWriters }).access_mode.mode,
    );
  return checkCases(t, modesOf, [
    ['ReadWriteOnce', [Mode.SINGLE_NODE_WRITER, Mode.SINGLE_NODE_MULTI_WRITER]],
    ['ReadWriteOncePod', [Mode.SINGLE_NODE_WRITER, Mode.SINGLE_NODE_SINGLE_WRITER]],
    ['ReadOnlyMany', [Mode.MULTI_NODE_READER_ONLY, Mode.MULTI_NODE_READER_ONLY]],
    ['ReadWriteMany', [Mode.MULTI_NODE_MULTI_WRITER, Mode.MULTI_NODE_MULTI_WRITER]],
    ['Other', [Mode.UNKNOWN, Mode.UNKNOWN]],
  ]);
});

t.test('the fsGroupPolicy decides whether the kubelet applies fsGroup', (t) => {
  const spec = { ...specOf(), fsType: 'xfs', accessModes: ['ReadOnlyMany', 'ReadWriteOncePod'] };
  return checkCases(t, (given: Partial<VolumeSpec> & CSIDriverSpec) => takesGroup({ ...spec, ...given }, given), [
    [{}, true],
    [{ fsType: '' }, false],
    [{ readOnly: true }, false],
    [{ accessModes: ['ReadWriteMany'] }, false],
    [{ fsGroupPolicy: 'None' }, false],
    [{ fsGroupPolicy: 'File', fsType: '' }, true],
  ]);
});

t.test('a driver gets the Secrets, tokens, pod info and group that it asks for', (t) => {
  const f = new Fixture(t);
  const pod = podWith({ securityContext: { fsGroup: 7 }, serviceAccountName: 'robot' });
  const requestsOf = async (situation: Situation) => {
    const volume = callWith(f, { pod, ...situation });
    await stageVolume(volume, { lun: '1' });
    await publishVolume(volume, { lun: '1' }, fake({ get: () => ({ text: 'jwt', expiresAtMs: 0 }) }));
    await expandVolume(volume, 100);
    const [stage, publish, expand] = f.takeCalls().map(({ args }) => args[0]);
    return { stage, publish, expand };
  };
  const plain = {
    volume_id: 'h',
    publish_context: { lun: '1' },
    secrets: {},
    volume_context: {},
    volume_capability: { mount: { volume_mount_group: '' } },
  };
  const secret = { namespace: 'shop', name: 'login' };
  const secrets = { password: 'hunter2' };
  const tokenRequests = [{ audience: 'vault' }];
  const tokens = {
    'csi.storage.k8s.io/serviceAccount.tokens': JSON.stringify({
      vault: { token: 'jwt', expirationTimestamp: '1970-01-01T00:00:00Z' },
    }),
  };
  const podInfo = {
    'csi.storage.k8s.io/pod.name': 'web',
    'csi.storage.k8s.io/pod.namespace': 'shop',
    'csi.storage.k8s.io/pod.uid': 'web-uid',
    'csi.storage.k8s.io/serviceAccount.name': 'robot',
    'csi.storage.k8s.io/ephemeral': 'false',
  };
  const capable = {
    volume_capability: {
      mount: { mount_flags: ['ro'], volume_mount_group: '7' },
      access_mode: { mode: Mode.SINGLE_NODE_MULTI_WRITER },
    },
  };
  return checkCases(t, requestsOf, [
    [{}, { stage: plain, publish: { ...plain, target_path: '/target', readonly: false } }],
    [{}, { expand: { volume_id: 'h', volume_path: '/target', capacity_range: { required_bytes: 100 } } }],
    [{ spec: { stageSecret: secret } }, { stage: { secrets }, publish: { secrets: {} }, expand: { secrets: {} } }],
    [{ spec: { publishSecret: secret, expandSecret: secret } }, { publish: { secrets }, expand: { secrets } }],
    [{ spec: { stageSecret: { name: 'none' } } }, fails('CONTAINER_CONFIG', 'secret "none" not found')],
    [{ settings: { podInfoOnMount: true } }, { stage: plain, publish: { volume_context: podInfo } }],
    [
      {
        settings: { podInfoOnMount: true },
        spec: { lifecycle: 'Ephemeral', attributes: { 'csi.storage.k8s.io/pod.name': 'other' } },
      },
      { publish: { volume_context: { ...podInfo, 'csi.storage.k8s.io/ephemeral': 'true' } } },
      'an inline volume cannot impersonate another pod',
    ],
    [{ settings: { tokenRequests } }, { publish: { volume_context: tokens, secrets: {} } }],
    [
      { settings: { tokenRequests, serviceAccountTokenInSecrets: true } },
      { publish: { volume_context: {}, secrets: tokens } },
    ],
    [
      { supports: ['VOLUME_MOUNT_GROUP', 'SINGLE_NODE_MULTI_WRITER'], spec: { mountOptions: ['ro'] } },
      { stage: capable, publish: capable },
    ],
  ]);
});

type Expansion = Situation & Sketch<Pick<PersistentVolumeClaim, 'status' | 'metadata'>> & { knownBytes?: number };

/** Expands a volume whose PersistentVolume has grown to 20 bytes. */
function expand(f: Fixture, { status, metadata, knownBytes = 10, ...situation }: Expansion) {
  const claim = { metadata: { name: 'data', resourceVersion: '1', ...metadata }, status };
  return expandIfPending(
    callWith(f, { supports: ['EXPAND_VOLUME'], ...situation }),
    fake({ clock: f.clock, knownBytes, claim, persistentVolume: { spec: { capacity: { storage: '20' } } } }),
  );
}

const inState = (storage: string) => ({
  allocatedResources: { storage: '15' },
  allocatedResourceStatuses: { storage },
});
const claimPatch = (resourceVersion: string, status: object) =>
  call(
    'patch PersistentVolumeClaim',
    { name: 'data' },
    { body: { metadata: { resourceVersion }, status } },
    { subresource: 'status' },
  );
const expansionTo = (bytes: number) => call('NodeExpandVolume', { capacity_range: { required_bytes: bytes } });

t.test('a volume is expanded only when its claim waits for the node', (t) => {
  const f = new Fixture(t);
  const shared = { status: { capacity: { storage: '20' } }, spec: { accessModes: ['ReadWriteMany'] } };
  const untouched = { bytes: undefined, calls: [] };
  const calls = [
    claimPatch('1', { allocatedResourceStatuses: { storage: 'NodeResizeInProgress' } }),
    expansionTo(15),
    claimPatch('2', {
      allocatedResourceStatuses: { storage: null },
      capacity: { storage: '15' },
      conditions: [{ type: 'Other' }],
    }),
  ];
  return checkCases(t, async (given: Expansion) => ({ bytes: await expand(f, given), calls: f.takeCalls() }), [
    [{ knownBytes: 20 }, untouched],
    [{ supports: [] }, untouched],
    [{ status: inState('NodeResizePending') }, { bytes: 15, calls }],
    [{}, { bytes: 20, calls: [expansionTo(20), claimPatch('1', { capacity: { storage: '20' } })] }, 'an old resizer'],
    [{ status: inState('ControllerResizeInProgress') }, untouched],
    [{ status: { allocatedResources: { storage: '20' } } }, untouched],
    [{ status: inState('NodeResizeInProgress'), spec: { readOnly: true } }, fails('MOUNT_FAILED', /read-only/)],
    [{ status: shared.status }, untouched],
    [shared, { bytes: 20, calls: [expansionTo(20)] }, 'each node expands its own mount of a shared volume'],
    [{ ...shared, knownBytes: 15, status: { ...shared.status, ...inState('') } }, untouched],
    [{ ...shared, metadata: { annotations: { 'volume.kubernetes.io/node-expansion-not-required': '' } } }, untouched],
  ]);
});

t.test(
  "a failed expansion appears in the claim's status, and is infeasible if the driver refuses the size",
  async (t) => {
    const f = new Fixture(t);
    const kept = ['Resizing', 'FileSystemResizePending', 'ControllerResizeError', 'Other'].map((type) => ({ type }));
    for (const [message, storage] of [
      ['OUT_OF_RANGE', 'NodeResizeInfeasible'],
      ['INTERNAL', 'NodeResizeInProgress'],
    ] as const) {
      f.failNext('NodeExpandVolume', failure(message));
      await t.rejects(expand(f, { status: inState('NodeResizePending') }), { code: 'CSI_CALL_FAILED' });
      const conditions = [...kept, { type: 'NodeResizeError', status: 'True', message }];
      checkFields(t, f.takeCalls().at(-1), claimPatch('2', { allocatedResourceStatuses: { storage }, conditions }));
    }
  },
);

function openMounter(f: Fixture) {
  const records = openVolumeRecords(f.path('records'));
  const mounter = createMounter(
    fake({
      records,
      attachments: { waitFor: f.spy('waitFor', () => ({ lun: '1' })), ...f.spies('reportInUse') },
      plugins: { driver: () => ({ call: (method: string, request: object) => f.spy(method)(request) }) },
      runtime: {
        missesMount: (path) => path.includes('hidden'),
        fileOwners: { run: (argv) => f.spy('fsGroup')(...argv.slice(4)) },
      },
    }),
  );
  const pathOf = (uid: string) => targetPathOf(f.path(), { uid, name: 'pv' });
  const stagingPath = f.path('staged/h/mount');
  return {
    pathOf,
    stagingPath,
    mount: (uid: string, more: Situation = {}) =>
      mounter.mount(callWith(f, { targetPath: pathOf(uid), stagingPath, ...more }), 'data', fake({})),
    unmount: (uid: string) => mounter.unmount(records.get(pathOf(uid)) as VolumeRecord),
    readRecords: () => openVolumeRecords(f.path('records')).list(),
  };
}

t.test('a volume is staged for its first pod, and unstaged after its last', async (t) => {
  const f = new Fixture(t);
  const { mount, unmount, readRecords, pathOf, stagingPath } = openMounter(f);
  const methodsOf = (work: Promise<unknown>) => work.then(() => f.takeCallNames());
  t.strictSame(await mount('a'), { lun: '1' });
  t.strictSame(f.takeCallNames(), ['waitFor', 'NodeStageVolume', 'NodePublishVolume']);
  checkFields(t, readRecords(), [
    { driver: 'disk', handle: 'h', targetPath: pathOf('a'), stagingPath, mayBePublished: true },
  ]);
  t.strictSame(await methodsOf(mount('b')), ['waitFor', 'NodePublishVolume']);
  const other = {
    spec: { handle: 'other' },
    stagingPath: f.path('staged/other/mount'),
    settings: { attachRequired: false },
  };
  t.strictSame(await methodsOf(mount('other', other)), ['NodeStageVolume', 'NodePublishVolume']);
  const inline = { spec: { lifecycle: 'Ephemeral' }, stagingPath: undefined } as const;
  t.strictSame(await methodsOf(mount('inline', inline)), ['NodePublishVolume']);

  t.strictSame(await methodsOf(unmount('a')), ['NodeUnpublishVolume', 'reportInUse']);
  await unmount('b');
  checkFields(t, f.takeCalls(), [
    call('NodeUnpublishVolume', { volume_id: 'h', target_path: pathOf('b') }),
    call('NodeUnstageVolume', { volume_id: 'h', staging_target_path: stagingPath }),
    call('reportInUse'),
  ]);
  t.strictSame(await methodsOf(unmount('other')), ['NodeUnpublishVolume', 'NodeUnstageVolume']);
  t.strictSame(await methodsOf(unmount('inline')), ['NodeUnpublishVolume']);
  f.write('records/damaged.json', '{}');
  t.strictSame(readRecords(), []);
  t.strictSame(readdirSync(f.path(), { recursive: true, encoding: 'utf8' }).sort(), ['pods', 'records', 'staged']);
  t.strictSame(await methodsOf(mount('again')), ['waitFor', 'NodeStageVolume', 'NodePublishVolume']);
});

t.test('a failed call is undone only if it may have taken effect', async (t) => {
  const f = new Fixture(t);
  for (const status of ['CANCELLED', 'DEADLINE_EXCEEDED', 'UNAVAILABLE', 'RESOURCE_EXHAUSTED', 'ABORTED'] as const)
    t.ok(isUncertain(failure(status)), status);
  const { mount, unmount } = openMounter(f);
  const undo = async ([method, status]: [string, keyof typeof StatusCode]) => {
    f.failNext(method, failure(status));
    await t.rejects(mount('a', { settings: { attachRequired: false } }), { code: 'CSI_CALL_FAILED' });
    await unmount('a');
    return f.takeCallNames('NodeUnpublishVolume', 'NodeUnstageVolume');
  };
  await checkCases(t, undo, [
    [['NodeStageVolume', 'INTERNAL'], []],
    [['NodeStageVolume', 'ABORTED'], ['NodeUnstageVolume']],
    [['NodePublishVolume', 'INTERNAL'], ['NodeUnstageVolume']],
    [
      ['NodePublishVolume', 'ABORTED'],
      ['NodeUnpublishVolume', 'NodeUnstageVolume'],
    ],
  ]);
});

t.test('a mount that containers would not see fails, and an unmount never deletes files', async (t) => {
  const f = new Fixture(t);
  const { mount, unmount, readRecords, stagingPath } = openMounter(f);
  await t.rejects(mount('hidden'), { code: 'MOUNT_FAILED', message: /mount --make-rshared/ });
  f.write('staged/h/mount/data');
  await t.rejects(unmount('hidden'), { code: 'ENOTEMPTY' });
  t.strictSame(readdirSync(stagingPath), ['data']);
  checkFields(t, readRecords(), [{ stagingPath, mayBePublished: false }], 'the record is kept for the next attempt');
});

t.test('the kubelet applies fsGroup to a mounted volume unless the driver does', (t) => {
  const f = new Fixture(t);
  const { mount, pathOf } = openMounter(f);
  const settings = { fsGroupPolicy: 'File', attachRequired: false };
  const pod = podWith({ securityContext: { fsGroup: 7 } });
  const applied = (when: string) => [call('fsGroup', '7', pathOf('a'), '0o660', when)];
  return checkCases(t, (more: Situation) => mount('a', { settings, ...more }).then(() => f.takeCalls('fsGroup')), [
    [{}, []],
    [{ pod }, applied('always')],
    [
      { pod: podWith({ securityContext: { fsGroup: 7, fsGroupChangePolicy: 'OnRootMismatch' } }) },
      applied('unless-given'),
    ],
    [{ pod, supports: ['VOLUME_MOUNT_GROUP'] }, []],
    [{ pod, spec: { readOnly: true } }, []],
  ]);
});

function openAttachments(f: Fixture) {
  const node: { metadata: object; status?: object } = { metadata: { name: 'node-1', resourceVersion: '1' } };
  const attachment = { metadata: {}, status: { attached: true, attachmentMetadata: { lun: '1' } } };
  const objects = { 'Node/node-1': node, [`VolumeAttachment/csi-${sha256('hdisknode-1')}`]: attachment };
  const { client, notify } = withWatch(fakeClient(f, objects), 'Node', () => [node]);
  const list = () =>
    ['h', 'a', 'h', 'inline'].map((handle) => ({ driver: 'disk', handle, needsAttachment: handle !== 'inline' }));
  const attachments = createAttachments(fake({ ...f.context, client, records: { list }, currentNode: () => node }));
  return { node, attachment, attachments, notify };
}

const volumesInUse = ['kubernetes.io/csi/disk^a', 'kubernetes.io/csi/disk^h'];
const reportAt = (atMs: number) =>
  callAt(atMs, 'patch Node', { name: 'node-1' }, { body: { status: { volumesInUse } } }, { subresource: 'status' });

t.test('a volume is reported as in use before the kubelet waits for its attachment', async (t) => {
  const f = new Fixture(t);
  const { node, attachment, attachments, notify } = openAttachments(f);
  const wait = async () => {
    const attached = attachments.waitFor(specOf(), f.signal);
    await f.durationOf(attached, 20_000);
    return attached;
  };
  const notAttached = { code: 'MOUNT_FAILED', message: /not attached to the node yet: see the VolumeAttachment csi-/ };
  node.status = { volumesAttached: [{ name: 'other' }] };
  await t.rejects(wait(), notAttached);
  checkFields(t, f.takeCalls(), [reportAt(0)]);
  f.clock.after(500, () => {
    node.status = { volumesAttached: [{ name: 'other' }, { name: volumesInUse[1] }] };
    notify();
  });
  t.strictSame(await wait(), { lun: '1' });
  attachment.metadata = { deletionTimestamp: 'now' };
  await t.rejects(wait(), notAttached, 'the volume is being detached');
  Object.assign(attachment, { metadata: {}, status: undefined });
  await t.rejects(wait(), notAttached, 'the volume is detached');
});

t.test("the Node's volumesInUse is written every 10 s until it is right", async (t) => {
  const f = new Fixture(t);
  const { node, attachments } = openAttachments(f);
  f.failNext('patch Node');
  f.group.run('repair', attachments.run);
  await f.clock.advance(10_000);
  node.status = { volumesInUse };
  await f.clock.advance(20_000);
  checkFields(t, f.takeCalls(), [reportAt(0), reportAt(10_000)]);
});

t.test('drivers are written to the CSINode before the Node, and a changed one is removed and added again', (t) => {
  const f = new Fixture(t);
  const entry = { name: 'disk', nodeID: 'n' };
  const disk = { name: 'disk', nodeId: 'n', maxVolumes: 0, topology: {} };
  const known = (drivers: object[] | null, uid = 'u') => ({
    metadata: { ownerReferences: [{ uid }] },
    spec: { drivers },
  });
  const write = async ([csiNode, ...drivers]: [object | undefined, ...DriverInfo[]]) => {
    const client = fakeClient(f, { 'CSINode/n': csiNode, 'Node/n': {} });
    await writeDrivers(client, fake({ node: { metadata: { name: 'n', uid: 'u' } }, drivers }), f.signal);
    return f.takeCalls();
  };
  const csiNode = (verb: string, ...drivers: object[]) =>
    call(`${verb} CSINode`, {
      metadata: { ownerReferences: [{ kind: 'Node', name: 'n', uid: 'u' }] },
      spec: { drivers },
    });
  const node = (nodeIds: object | null, labels = {}) => {
    const annotations = {
      'csi.volume.kubernetes.io/nodeid': nodeIds && JSON.stringify(nodeIds),
      'volumes.kubernetes.io/controller-managed-attach-detach': 'true',
    };
    return call('patch Node', { name: 'n' }, { body: { metadata: { labels, annotations } } });
  };
  const topology = { zone: 'a', rack: 'b' };
  return checkCases(t, write, [
    [
      [undefined, { ...disk, maxVolumes: 2 ** 40, topology }],
      [
        csiNode('create', { ...entry, topologyKeys: ['rack', 'zone'], allocatable: { count: 2 ** 31 - 1 } }),
        node({ disk: 'n' }, topology),
      ],
    ],
    [[known([entry]), disk], [node({ disk: 'n' })]],
    [
      [known([entry]), disk, { ...disk, name: 'nas' }],
      [csiNode('update', entry, { name: 'nas' }), node({ disk: 'n', nas: 'n' })],
    ],
    [
      [known([entry]), { ...disk, maxVolumes: 3 }],
      [csiNode('update'), csiNode('update', { allocatable: { count: 3 } }), node({ disk: 'n' })],
    ],
    [[known([entry])], [csiNode('update'), node(null)]],
    [[known(null, 'old')], [csiNode('update'), node(null)], 'a recreated Node becomes the owner'],
  ]);
});
