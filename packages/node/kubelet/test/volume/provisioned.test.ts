/** Tests the node's part in the volumes of the built-in provisioner: mounts, reports, transfers and the trash. */
import { readdirSync } from 'node:fs';
import {
  cleansClaimAnnotation,
  directoriesAnnotation,
  localProvisioner,
  persistentVolumes,
  provisionedByAnnotation,
  resumeClaimAnnotation,
  type PersistentVolume,
  type Pod,
  volumeNodeLabel,
} from '@flotilla/api';
import { holdAnnotation, nodes } from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import { until } from '@flotilla/base/test/support/until';
import { createLocalVolumes } from '../../dist/local-volumes.js';
import { podIdentityOf, podLabels } from '../../dist/pod/pod-identity.js';
import { createLocalMounts } from '../../dist/volume/local-mounts.js';
import { keepNodeVolumes } from '../../dist/volume/node-volumes.js';
import { openSuspensions } from '../../dist/volume/suspensions.js';
import { createVolumeFiles } from '../../dist/volume/volume-files.js';
import { fake, fakeClient, podWith, type PodSketch } from '../support/fakes.ts';
import { transcriptTests, type Scene } from '../support/transcript.ts';

const test = transcriptTests(import.meta.url);

function volumeNamed(
  name: string,
  { isRecorded = true, node = 'node-1', annotations = {}, policy = 'Delete' } = {},
): PersistentVolume {
  const directory = `${name}_shop_data`;
  const own = {
    [provisionedByAnnotation]: localProvisioner,
    [directoriesAnnotation]: JSON.stringify(isRecorded ? { 'node-1': directory } : {}),
    ...annotations,
  };
  return fake({
    apiVersion: 'v1',
    kind: 'PersistentVolume',
    metadata: { name, labels: { [volumeNodeLabel]: node }, annotations: own },
    spec: {
      hostPath: { path: `/old/${directory}` },
      claimRef: { namespace: 'shop', name: 'data' },
      capacity: { storage: '1' },
      accessModes: ['ReadWriteOnce'],
      persistentVolumeReclaimPolicy: policy,
    },
  });
}

const using = (...claims: string[]) => ({
  volumes: claims.map((claimName) => ({ persistentVolumeClaim: { claimName } })),
});

function openMounts(s: Scene, pods: readonly Pod[] = [], runningPods = pods) {
  const claim = {
    metadata: { namespace: 'shop', name: 'data', annotations: {} },
    spec: { volumeName: 'pv' },
    status: { phase: 'Bound' },
  };
  const objects = {
    'PersistentVolume/pv': volumeNamed('pv'),
    'PersistentVolumeClaim/shop/data': claim,
    'PersistentVolumeClaim/shop/pending': { ...claim, status: {} },
  };
  const suspensions = openSuspensions(s.path());
  const live = runningPods.map((pod) => ({ state: 'CONTAINER_RUNNING', labels: podLabels(podIdentityOf(pod)) }));
  const dead = { state: 'CONTAINER_EXITED', labels: podLabels(podIdentityOf(podWith({ name: 'dead' }))) };
  const mounts = createLocalMounts(
    fake({
      ...s.context,
      root: s.path(),
      suspensions,
      client: fakeClient(s, objects),
      created: () => undefined,
      pods: () => pods,
      runtime: { listContainers: ({ filter }) => ({ containers: filter?.state ? live : [...live, dead] }) },
    }),
  );
  const mount = (sketch: PodSketch = {}) =>
    mounts.mount(podWith(sketch), fake({ claim, persistentVolume: objects['PersistentVolume/pv'] }), s.signal);
  const users = async () => ({
    ofClaim: await mounts.usersOf(claim.metadata),
    ofDirectory: await mounts.podsUsing('pv_shop_data', s.signal),
  });
  return { mounts, mount, users, objects, claim, suspensions };
}

test('a new directory is mounted once the provisioner has recorded it', async (s) => {
  const { mounts, mount, users, objects } = openMounts(s, [podWith()], []);
  const mountAs = (volume: PersistentVolume) => (objects['PersistentVolume/pv'] = volume) && mount();
  await s.table(mountAs, {
    lost: volumeNamed('pv'),
    elsewhere: volumeNamed('pv', { node: 'b' }),
    held: volumeNamed('pv', { annotations: { [holdAnnotation]: '' } }),
    foreign: { ...volumeNamed('pv'), spec: {} },
  });
  const unrecorded = mountAs(volumeNamed('pv', { isRecorded: false }));
  await until(() => s.clock.pending, { equals: 1 });
  await s.show('unrecorded', () => unrecorded, 10_000);
  await s.show('users', users);
  await s.table(mountAs, {
    recorded: volumeNamed('pv'),
    local: { ...volumeNamed('pv'), spec: { local: { path: '/old/pv_shop_data' } } },
  });
  await s.show('users', users);
  mounts.release(podWith());
  await s.show('released', users);
});

test('a suspended claim admits only cleanup pods, until each new request to resume it', (s) => {
  const { mount, claim, suspensions } = openMounts(s);
  s.write('pv_shop_data/file');
  const cleanup = {
    ...using('data'),
    restartPolicy: 'Never',
    metadata: { annotations: { [cleansClaimAnnotation]: 'true' } },
  };
  return s.table(
    async ({
      resume,
      isCleanup,
      isSuspended = true,
    }: {
      resume?: string;
      isCleanup?: boolean;
      isSuspended?: boolean;
    }) => {
      suspensions.set('pv_shop_data', isSuspended ? 'suspended' : undefined);
      claim.metadata.annotations = { [resumeClaimAnnotation]: resume };
      await mount(isCleanup ? cleanup : {});
      return suspensions.get('pv_shop_data');
    },
    [{ resume: '1', isSuspended: false }, { resume: '1' }, { isCleanup: true }, { resume: '2' }],
  );
});

test("an earlier kubelet's pods count as users, and a deleted one delays mounts in its namespace", async (s) => {
  const foreign = { name: 'foreign', metadata: { namespace: 'other' }, ...using('data') };
  const pods = [using('none', 'pending', 'data'), { name: 'diskless' }, foreign].map(podWith);
  const { mount, users } = openMounts(
    s,
    [...pods, podWith({ name: 'waiting', ...using('data') })],
    [...pods, podWith({ name: 'deleted' })],
  );
  s.write('pv_shop_data/file');
  s.failNext('get PersistentVolume');
  for (const label of ['API server down', 'users']) await s.show(label, users);
  await s.show('same namespace', mount, 5000);
  await s.show('other namespace', () => mount(foreign));
});

test('a node reports its new and missing directories, and moves only released ones to the trash', async (s) => {
  const api = createMemoryServer({ clock: s.clock, keepsManagers: false });
  const client = api.client();
  const resource = client.resource(persistentVolumes);
  await client.resource(nodes).create({ apiVersion: 'v1', kind: 'Node', metadata: { name: 'node-1' }, spec: {} });
  const unrecorded = { isRecorded: false };
  for (const [name, options] of Object.entries({
    new1: unrecorded,
    new2: unrecorded,
    unused: unrecorded,
    fine: {},
    lost: {},
    foreign: { node: 'b' },
  }))
    await resource.create(volumeNamed(name, options));
  for (const policy of ['Delete', 'Retain'])
    await resource.updateStatus({
      ...(await resource.create(volumeNamed(policy.toLowerCase(), { policy }))),
      status: { phase: 'Released' },
    });
  for (const name of ['new1', 'new2', 'fine', 'delete', 'retain']) s.write(`volumes/${name}_shop_data/file`);
  api.intercept = ({ verb, body }) => void (verb === 'patch' && s.note('  patch', body));
  const sync = keepNodeVolumes(
    s.group,
    { ...s.context, client, directory: s.path('volumes'), registered: Promise.resolve() },
    s.path('run/flotilla/link'),
  );
  await until(() => s.lines.length > 0);
  s.note('behind the link', readdirSync(s.path('run/flotilla/link')).sort());
  await s.step('nothing changes', sync);
  await s.step('a directory vanishes', () => s.remove('volumes/fine_shop_data'), 30_000);
  await until(() => s.lines.at(-1), { includes: 'patch' });
});

function openFiles(s: Scene, spare = { bytes: Infinity, inodes: Infinity }) {
  s.write('pv_a/rows', 'data');
  return createVolumeFiles({
    ...s.context,
    root: s.path(),
    trashMs: 1000,
    readSpare: () => spare,
    suspensions: { set: () => undefined, get: (name) => (name === 'pv_a' ? 'suspended' : 'resumed') },
  });
}

test('a volume is discarded, recovered and removed only under a valid name', async (s) => {
  const files = openFiles(s);
  for (const name of ['lost+found/x', 'file', '.scratch_node-1_old/x', '.scratch_node-2_busy/x']) s.write(name);
  s.note('list', [files.list(), openFiles(s, { bytes: -1, inodes: 5 }).list()]);
  await s.table((name: string) => files.measure(name, s.signal), ['../pv_a', 'pv_a/..', 'pv', 'pv_none']);
  await s.show('discard', () => files.discard('pv_a', '{"reason":"test"}').then(files.trash));
  const source = files.trash().entries[0]?.directory ?? '';
  await s.table((directory: string) => files.recover({ source, directory }).then(files.list), ['pv_b', 'pv_b']);
  await files.remove('pv_b');
  await files.removeLeftovers();
  s.note('left', readdirSync(s.path()).sort());
});

test(
  'an upload that is out of order, damaged, too large or idle leaves nothing behind',
  async (s) => {
    const spare = { bytes: 512, inodes: 0 };
    const files = openFiles(s, spare);
    const write = (offset: number, directory = 'pv_b') => files.write(directory, { offset, bytes: Buffer.alloc(256) });
    await s.show('existing', () => write(0, 'pv_a'));
    await s.table(write, [256, 0, 256, 0, 0]);
    await files.removeLeftovers();
    s.note('directories during an upload', readdirSync(s.path()).length);
    await s.show('damaged', () => files.finish('pv_b', { sha256: '', originalChecksum: undefined }, s.signal));
    spare.inodes = -1;
    await s.table(write, [0, 256, 0]);
    await s.clock.advance(600_000);
    await s.show('idle', () => write(256));
    await until(() => readdirSync(s.path()).join(), { equals: 'pv_a' });
  },
  needs('Linux', 'GNU tar'),
);

test(
  "a node's volumes are measured, and their disk is guarded",
  async (s) => {
    const open = (sharedVolumeDirectory?: string) =>
      createLocalVolumes(fake({ ...s.context, dataDirectory: s.path(), sharedVolumeDirectory, volumeTrashSeconds: 2 }));
    s.note('without a directory', open());
    const { diskGuard, service } = open(s.path('v'));
    const files = service.files as NonNullable<typeof service.files>;
    s.note('before the first volume', [files.list().directories, diskGuard?.hasBlamedClaim]);
    for (const name of ['pv_a/rows', 'pv_b/rows', '.suspended_pv_a']) s.write(`v/${name}`, 'data');
    const usage = () =>
      files.usage().then(({ bytes, suspended }) => ({ measured: Object.keys(bytes).sort(), suspended }));
    await s.show('usage', usage);
    await s.show('trash', () => files.discard('pv_b', '').then(files.trash));
    await s.show('usage', usage);
    await s.show('measure', () =>
      files.measure('pv_a', s.signal).then(({ inodes, hasFiles }) => ({ inodes, hasFiles })),
    );
  },
  needs('Linux', 'GNU coreutils'),
);
