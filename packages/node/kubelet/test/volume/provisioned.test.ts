/** Tests the node's part in the volumes of the built-in provisioner: mounts, reports, transfers and the trash. */
import { readdirSync } from 'node:fs';
import {
  cleansClaimAnnotation,
  directoriesAnnotation,
  holdAnnotation,
  localProvisioner,
  nodes,
  persistentVolumes,
  provisionedByAnnotation,
  resumeClaimAnnotation,
  type PersistentVolume,
  type Pod,
  volumeNodeLabel,
} from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { createLocalVolumes } from '../../dist/local-volumes.js';
import { podIdentityOf, podLabels } from '../../dist/pod/pod-identity.js';
import { createLocalMounts } from '../../dist/volume/local-mounts.js';
import { keepNodeVolumes } from '../../dist/volume/node-volumes.js';
import { openSuspensions } from '../../dist/volume/suspensions.js';
import { createVolumeFiles } from '../../dist/volume/volume-files.js';
import { checkCases, checkFields, fails, named } from '../support/expectations.ts';
import { fake, fakeClient, podWith, type PodSketch } from '../support/fakes.ts';
import { Fixture } from '../support/fixture.ts';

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

function openMounts(f: Fixture, pods: readonly Pod[] = [], runningPods = pods) {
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
  const suspensions = openSuspensions(f.path());
  const live = runningPods.map((pod) => ({ state: 'CONTAINER_RUNNING', labels: podLabels(podIdentityOf(pod)) }));
  const dead = { state: 'CONTAINER_EXITED', labels: podLabels(podIdentityOf(podWith({ name: 'dead' }))) };
  const mounts = createLocalMounts(
    fake({
      ...f.context,
      root: f.path(),
      suspensions,
      client: fakeClient(f, objects),
      created: () => undefined,
      pods: () => pods,
      runtime: { listContainers: ({ filter }) => ({ containers: filter?.state ? live : [...live, dead] }) },
    }),
  );
  const mount = (sketch: PodSketch = {}) =>
    mounts.mount(podWith(sketch), fake({ claim, persistentVolume: objects['PersistentVolume/pv'] }), f.signal);
  const users = async () => ({
    ofClaim: await mounts.usersOf(claim.metadata),
    ofDirectory: await mounts.podsUsing('pv_shop_data', f.signal),
  });
  return { mounts, mount, users, objects, claim, suspensions };
}

const refused = (message: RegExp) => fails('MOUNT_FAILED', message);

t.test('a volume that is lost, held or on another node is not mounted', (t) => {
  const { mount, objects } = openMounts(new Fixture(t), [podWith()], []);
  return checkCases(t, (volume: PersistentVolume) => (objects['PersistentVolume/pv'] = volume) && mount(), [
    [volumeNamed('pv'), refused(/has lost its data.*flotilla volume restore data -n shop/), 'lost'],
    [volumeNamed('pv', { node: 'b' }), refused(/is on node b/), 'on another node'],
    [volumeNamed('pv', { annotations: { [holdAnnotation]: '' } }), refused(/is held/), 'held'],
    [{ ...volumeNamed('pv'), spec: {} }, refused(/has no directory/), 'without a path'],
  ]);
});

t.test(
  'a new directory is mounted once the provisioner has recorded it, and is in use until its release',
  async (t) => {
    const f = new Fixture(t);
    const { mounts, mount, users, objects } = openMounts(f, [podWith()], []);
    const mountAs = (volume: PersistentVolume) => (objects['PersistentVolume/pv'] = volume) && mount();
    const nobody = { ofClaim: [], ofDirectory: [] };
    const unrecorded = mountAs(volumeNamed('pv', { isRecorded: false }));
    await until(() => f.clock.pending, { equals: 1 });
    t.equal(await f.durationOf(unrecorded, 11_000), 10_000);
    await t.rejects(unrecorded, { code: 'MOUNT_FAILED', message: /has not yet recorded the new directory/ });
    checkFields(t, await users(), nobody);
    const path = f.path('pv_shop_data');
    t.strictSame(await mountAs(volumeNamed('pv')), { path, takesGroup: false });
    const local = { ...volumeNamed('pv'), spec: { local: { path: '/old/pv_shop_data' } } };
    t.strictSame(
      await mountAs(local),
      { path, takesGroup: true },
      'as in Kubernetes, only a local volume takes fsGroup',
    );
    checkFields(t, await users(), { ofClaim: ['web-uid'], ofDirectory: [named('web')] });
    mounts.release(podWith());
    checkFields(t, await users(), nobody);
  },
);

t.test('a suspended claim admits only cleanup pods, until each new request to resume it', (t) => {
  const f = new Fixture(t);
  const { mount, claim, suspensions } = openMounts(f);
  f.write('pv_shop_data/file');
  const cleanup = {
    ...using('data'),
    restartPolicy: 'Never',
    metadata: { annotations: { [cleansClaimAnnotation]: 'true' } },
  };
  const suspensionAfter = async (given: { resume?: string; isCleanup?: boolean; isSuspended: boolean }) => {
    suspensions.set('pv_shop_data', given.isSuspended ? 'suspended' : undefined);
    claim.metadata.annotations = { [resumeClaimAnnotation]: given.resume };
    await mount(given.isCleanup ? cleanup : {});
    return suspensions.get('pv_shop_data');
  };
  return checkCases(t, suspensionAfter, [
    [{ isSuspended: false, resume: '1' }, undefined],
    [{ isSuspended: true, resume: '1' }, refused(/has filled the disk.*flotilla volume resume data -n shop/)],
    [{ isSuspended: true, isCleanup: true }, 'suspended'],
    [{ isSuspended: true, resume: '2' }, 'resumed'],
  ]);
});

t.test("an earlier kubelet's pods count as users, and a deleted one delays mounts in its namespace", async (t) => {
  const f = new Fixture(t);
  const foreign = { name: 'foreign', metadata: { namespace: 'other' }, ...using('data') };
  const pods = [using('none', 'pending', 'data'), { name: 'diskless' }, foreign].map(podWith);
  const { mount, users } = openMounts(
    f,
    [...pods, podWith({ name: 'waiting', ...using('data') })],
    [...pods, podWith({ name: 'deleted' })],
  );
  f.write('pv_shop_data/file');
  f.failNext('get PersistentVolume');
  await t.rejects(users(), /it broke/, 'a failed read is not taken for an unused claim');
  checkFields(t, await users(), { ofClaim: ['web-uid', 'deleted-uid'], ofDirectory: [named('web')] });
  const delayed = mount();
  t.ok((await f.durationOf(delayed, 5000)) > 0);
  await t.rejects(delayed, { code: 'MOUNT_FAILED', message: /the deleted pod deleted is still stopping/ });
  checkFields(t, await mount(foreign), { path: f.path('pv_shop_data') });
});

t.test('a node reports its new and missing directories, and moves only released ones to the trash', async (t) => {
  const f = new Fixture(t);
  const api = createMemoryServer({ clock: f.clock, keepsManagers: false });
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
  for (const name of ['new1', 'new2', 'fine', 'delete', 'retain']) f.write(`volumes/${name}_shop_data/file`);
  const patches: unknown[] = [];
  api.intercept = ({ verb, body }) => void (verb === 'patch' && patches.push(body));
  const sync = keepNodeVolumes(
    f.group,
    { ...f.context, client, directory: f.path('volumes'), registered: Promise.resolve() },
    f.path('run/flotilla/link'),
  );
  const report = (missing: string) => ({
    metadata: {
      annotations: {
        'flotilla.dev/missing-volumes': missing,
        'flotilla.dev/created-volumes': 'new1_shop_data,new2_shop_data',
        'flotilla.dev/removed-volumes': 'delete',
      },
    },
  });
  await until(() => patches.length > 0);
  const names = readdirSync(f.path('run/flotilla/link')).filter((name) => !name.startsWith('.record'));
  checkFields(t, names.sort(), [
    /^\.trash_\d+_delete_shop_data$/,
    ...['fine', 'new1', 'new2', 'retain'].map((name) => `${name}_shop_data`),
  ]);
  sync();
  await f.clock.advance(0);
  f.remove('volumes/fine_shop_data');
  await f.clock.advance(30_000);
  await until(() => patches.length > 1);
  checkFields(
    t,
    patches,
    [report('lost_shop_data'), report('fine_shop_data,lost_shop_data')],
    'only changes are written',
  );
});

function openFiles(f: Fixture, spare = { bytes: Infinity, inodes: Infinity }) {
  f.write('pv_a/rows', 'data');
  return createVolumeFiles({
    ...f.context,
    root: f.path(),
    trashMs: 1000,
    readSpare: () => spare,
    suspensions: { set: () => undefined, get: (name) => (name === 'pv_a' ? 'suspended' : 'resumed') },
  });
}

const failed = (message: RegExp) => fails('VOLUME_TRANSFER_FAILED', message);

t.test('a volume is discarded, recovered and removed only under a valid name', async (t) => {
  const f = new Fixture(t);
  const files = openFiles(f);
  for (const name of ['lost+found/x', 'file', '.scratch_node-1_old/x', '.scratch_node-2_busy/x']) f.write(name);
  checkFields(t, files.list(), { path: f.path(), directories: ['pv_a'], spareBytes: undefined });
  checkFields(t, openFiles(f, { bytes: -1, inodes: 5 }).list(), { spareBytes: 0, spareInodes: 5 });
  await checkCases(t, (name: string) => files.measure(name, f.signal), [
    ['../pv_a', failed(/is not the name of a volume/)],
    ['pv_a/..', failed(/is not the name of a volume/)],
    ['pv', failed(/is not the name of a volume/)],
    ['pv_none', failed(/is missing/)],
  ]);
  await files.discard('pv_a', '{"reason":"test"}');
  const { entries } = files.trash();
  const nowMs = f.clock.wallMs();
  checkFields(t, entries, [{ trashedAtMs: nowMs, expiresAtMs: nowMs + 1000, record: { reason: 'test' } }]);
  const recover = () => files.recover({ source: entries[0]?.directory ?? '', directory: 'pv_b' });
  await recover();
  t.strictSame(files.list().directories, ['pv_b']);
  await t.rejects(recover, /pv_b exists already/);
  await files.remove('pv_b');
  await files.removeLeftovers();
  t.strictSame(readdirSync(f.path()).sort(), ['.scratch_node-2_busy', 'file', 'lost+found'], "others' files are kept");
});

t.test(
  'an upload that is out of order, damaged, too large or idle leaves nothing behind',
  needs('Linux', 'GNU tar'),
  async (t) => {
    const f = new Fixture(t);
    const spare = { bytes: 512, inodes: 0 };
    const files = openFiles(f, spare);
    const write = (offset: number, directory = 'pv_b') => files.write(directory, { offset, bytes: Buffer.alloc(256) });
    await t.rejects(async () => write(0, 'pv_a'), /pv_a exists already/);
    await checkCases(t, write, [
      [256, failed(/the upload has ended/)],
      [0, undefined],
      [256, undefined],
      [0, failed(/expected offset 512, not 0/)],
      [0, undefined],
    ]);
    await files.removeLeftovers();
    t.equal(readdirSync(f.path()).length, 2, 'an upload in progress is no leftover');
    await t.rejects(
      files.finish('pv_b', { sha256: '', originalChecksum: undefined }, f.signal),
      /did not arrive as it was sent/,
    );
    spare.inodes = -1;
    await checkCases(t, write, [
      [0, undefined],
      [256, failed(/don't fit on the disk/)],
      [0, undefined],
    ]);
    await f.clock.advance(600_000);
    await t.rejects(async () => write(256), /the upload has ended, because it was idle/);
    await until(() => readdirSync(f.path()).join(), { equals: 'pv_a' });
  },
);

t.test("a node's volumes are measured, and their disk is guarded", needs('Linux', 'GNU coreutils'), async (t) => {
  const f = new Fixture(t);
  const open = (sharedVolumeDirectory?: string) =>
    createLocalVolumes(fake({ ...f.context, dataDirectory: f.path(), sharedVolumeDirectory, volumeTrashSeconds: 2 }));
  checkFields(
    t,
    open(),
    { diskGuard: undefined, service: { files: undefined } },
    'a node without a directory has none',
  );
  const { diskGuard, service } = open(f.path('v'));
  const files = service.files as NonNullable<typeof service.files>;
  t.strictSame([files.list().directories, diskGuard?.hasBlamedClaim], [[], false]);
  for (const name of ['pv_a/rows', 'pv_b/rows', '.suspended_pv_a']) f.write(`v/${name}`, 'data');
  const usage = () =>
    files.usage().then(({ bytes, suspended }) => ({ measured: Object.keys(bytes).sort(), suspended }));
  t.strictSame(await usage(), { measured: ['pv_a', 'pv_b'], suspended: ['pv_a'] });
  await files.discard('pv_b', '');
  checkFields(t, files.trash().entries, [{ directory: /_pv_b$/, expiresAtMs: f.clock.wallMs() + 2000 }]);
  t.strictSame((await usage()).measured, ['pv_a']);
  checkFields(t, await files.measure('pv_a', f.signal), { inodes: 2, hasFiles: true });
});
