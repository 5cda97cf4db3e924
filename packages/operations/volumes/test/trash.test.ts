/** Tests the commands for the trash and for unreferenced directories, and the findings about disks. */
import { claimMetadataAnnotation, namespaces, persistentVolumeClaims, statefulSets } from '@flotilla/api';
import { create, mergePatch, patchStatus } from '@flotilla/api-client/test/support/objects';
import { describeFailure } from '@flotilla/base/test/support/bench';
import t from 'tap';
import {
  blockUncoveredClaims,
  describeClaimDeletion,
  listClaims,
  listDetached,
  purgeDetached,
  replaceClaim,
  undeleteClaim,
  volumeFindings,
} from '../dist/index.js';
import { type VolumeCluster, createVolumeCluster, data, holdKey } from './support/volume-cluster.ts';

const replace = (c: VolumeCluster, content: string) =>
  replaceClaim(c.context, data, { archive: () => [Buffer.from(content)], replace: true });
const addNamespace = (c: VolumeCluster) =>
  c.api.resource(namespaces).create({ apiVersion: 'v1', kind: 'Namespace', metadata: { name: data.namespace } });
const trashed = (c: VolumeCluster) => [...c.kubelets.trash.values()].map(({ content }) => content);

void t.test("undeleteClaim never guesses between directories, and never overwrites a claim's files", async (t) => {
  const c = await createVolumeCluster('a');
  for (const content of ['second', 'third']) await replace(c, content);
  const choice = await describeFailure(undeleteClaim(c.context, data, { replace: true }));
  const [, name = ''] = /(\w{8}) {2}replaced at 1970-01-01T00:00:01Z, 3 B\n.*6 B$/.exec(choice) ?? [];
  t.match(
    await describeFailure(undeleteClaim(c.context, { ...data, name }, { replace: false })),
    /has files.*--as NAME/,
  );
  await undeleteClaim(c.context, { ...data, name }, { replace: true });
  t.strictSame([c.files(), trashed(c)], [['a/pv-data_new: old'], ['second', 'third']]);
});

void t.test('an interrupted undeleteClaim keeps the files, and can be repeated', async (t) => {
  const c = await createVolumeCluster('a');
  await replace(c, 'new');
  c.kubelets.before['recover'] = () => c.annotate(holdKey, null);
  await t.rejects(undeleteClaim(c.context, data, { replace: true }), { code: 'VOLUME_HELD' });
  c.kubelets.before = {};
  await undeleteClaim(c.context, data, { replace: true });
  t.strictSame([c.files(), trashed(c)], [['a/pv-data_new: old'], ['new']]);
});

void t.test('undeleteClaim refuses to recreate a namespace, which would lack its labels', async (t) => {
  const c = await createVolumeCluster();
  c.kubelets.trash.set('a/.trash_pv', { content: 'old', record: { reason: 'deleted', spec: { claimRef: data } } });
  t.match(
    await describeFailure(undeleteClaim(c.context, data, { replace: false })),
    /^VOLUME_UNUSABLE: .*kubectl create namespace default.*backup restore-namespace default/,
  );
  t.strictSame([(await c.api.resource(namespaces).list()).items, trashed(c)], [[], ['old']]);
});

void t.test('undeleteClaim creates a missing claim, with a volume that no other claim can bind', async (t) => {
  const c = await createVolumeCluster('b');
  await addNamespace(c);
  await replace(c, 'new');
  const copy = { ...data, name: 'copy' };
  c.kubelets.before['recover'] = () => patchStatus(c.api, persistentVolumeClaims, copy, { phase: 'Bound' });
  await undeleteClaim(c.context, data, { as: 'copy', replace: false });
  const {
    metadata,
    spec: { volumeName: name = '' },
  } = await c.claims.get(copy);
  t.match(await c.volumes.get({ name }), { spec: { claimRef: { uid: metadata.uid } } });
  t.equal(c.kubelets.disk.get(`b/${name}_default_copy`), 'old');
  t.strictSame(await listDetached(c.context), []);
});

void t.test('every directory that no volume refers to is listed, and only a former volume can be purged', async (t) => {
  const c = await createVolumeCluster('a');
  for (const key of ['a/pv-lost_shop_db', 'a/backups', 'b/pv-data_1']) c.kubelets.disk.set(key, 'x');
  const listed = await listDetached(c.context);
  t.strictSame(
    listed.map(({ node, directory }) => `${node}/${directory}`),
    ['a/pv-lost_shop_db', 'a/backups', 'b/pv-data_1'],
  );
  const [lost = '', foreign = ''] = listed.map(({ id }) => id);
  t.match(await volumeFindings(c.context), [{ code: 'volume-unreferenced', cause: 'claim shop/db', remedy: lost }]);
  const confirm = () => Promise.resolve();
  await t.rejects(purgeDetached(c.context, [lost, foreign], confirm), /was never a volume/);
  await purgeDetached(c.context, [lost], confirm);
  t.equal(c.kubelets.disk.size, 3);
});

void t.test('status names a suspended claim, and one that exceeds a request that its user wrote', async (t) => {
  const c = await createVolumeCluster('a');
  for (const name of ['compose', 'hog', 'modest']) await c.addVolume(name, 'a');
  await c.claims.patch(
    { ...data, name: 'compose' },
    mergePatch({ metadata: { labels: { 'compose.flotilla.dev/project': 'p' } } }),
  );
  const bytes = { 'pv-data_1': 2e9, 'pv-compose_1': 2e9, 'pv-hog_1': 5e8, 'pv-modest_1': 2 ** 30 };
  c.kubelets.before['usage'] = () => ({ bytes, suspended: ['pv-hog_1'] });
  t.strictSame(
    (await volumeFindings(c.context)).map(({ cause }) => cause),
    [
      'claim default/data uses 2.0 GB, but requests only 1Gi',
      'claim default/hog has filled its disk with 500 MB, so its pods are stopped',
    ],
  );
});

void t.test('status suggests undeleting a claim that pods wait for, which keeps its labels and backups', async (t) => {
  const c = await createVolumeCluster();
  const annotations = {
    [claimMetadataAnnotation]: '{"labels":{"app":"db"}}',
    'flotilla.dev/backup-records': '[{"copiedMs":7}]',
  };
  const record = { reason: 'deleted', spec: { claimRef: { ...data, uid: 'first' } }, annotations };
  c.kubelets.trash.set('a/.trash_pv', { content: 'old', record });
  t.strictSame(await volumeFindings(c.context), []);
  await addNamespace(c);
  await c.addUser('db', undefined);
  t.match(await volumeFindings(c.context), [{ code: 'claim-missing', remedy: /volume undelete \w{8}/ }]);
  c.kubelets.before['recover'] = () => patchStatus(c.api, persistentVolumeClaims, data, { phase: 'Bound' });
  await undeleteClaim(c.context, data, { replace: false });
  t.same((await c.claims.get(data)).metadata.labels, { app: 'db' });
  t.match(await listClaims(c.context), [{ origin: 'first', lastBackupMs: 7 }]);
});

void t.test('after a restore, the pods of an NFS claim wait unless it was excluded from backups', async (t) => {
  const c = await createVolumeCluster('a');
  for (const name of ['exclude', 'nfs']) {
    const { metadata, spec } = await c.addClaim(name, { volumeName: name });
    await c.volumes.create({
      apiVersion: 'v1',
      kind: 'PersistentVolume',
      metadata: { name, annotations: { 'flotilla.dev/backup-policy': name } },
      spec: {
        accessModes: spec.accessModes,
        capacity: { storage: '1Gi' },
        nfs: { server: 'nas', path: '/' },
        claimRef: { ...data, name, uid: metadata.uid },
      },
    });
  }
  await blockUncoveredClaims(c.context);
  t.strictSame(
    (await listClaims(c.context)).flatMap(({ name, awaitsData }) => (awaitsData ? name : [])),
    ['nfs'],
  );
});

void t.test("status reports a StatefulSet's new claim while the trash has the files of its predecessor", async (t) => {
  const c = await createVolumeCluster('a');
  await c.addVolume('data-db-0', 'a');
  const claimRef = { ...data, name: 'data-db-0', uid: 'first' };
  c.kubelets.trash.set('a/.trash_pv', { content: 'old', record: { reason: 'deleted', spec: { claimRef } } });
  t.strictSame(await volumeFindings(c.context), [], 'a claim that a person created again is no fault');
  const labels = { app: 'db' };
  const { metadata } = await create(c.api, statefulSets, {
    metadata: { ...data, name: 'db' },
    spec: {
      selector: { matchLabels: labels },
      template: { metadata: { labels }, spec: { containers: [{ name: 'db', image: 'db' }] } },
      volumeClaimTemplates: [{ metadata: { name: 'data' }, spec: (await c.claims.get(data)).spec }],
    },
  });
  const findAfter = (ms: number) => {
    const trashedAtMs = Date.parse(metadata.creationTimestamp ?? '') + ms;
    const entry = { directory: '.trash_pv', trashedAtMs, record: { reason: 'deleted', spec: { claimRef } } };
    c.kubelets.before['trash'] = () => ({ entries: [entry] });
    return volumeFindings(c.context);
  };
  t.match(await findAfter(1_000), [{ cause: /^StatefulSet db has replaced/, remedy: /undelete \w{8} --replace/ }]);
  t.strictSame(await findAfter(-1_000), [], 'nor is a StatefulSet that was installed afresh');
});

void t.test('status says how to purge a deleted claim that still fills its disk', async (t) => {
  const c = await createVolumeCluster('a');
  const record = { reason: 'deleted', spec: { claimRef: { namespace: 'shop', name: 'hog' } } };
  c.kubelets.trash.set('a/.trash_pv_shop_hog', { content: 'old', record });
  c.kubelets.before['usage'] = () => ({ bytes: {}, suspended: ['.trash_pv_shop_hog'] });
  t.match(await volumeFindings(c.context), [{ subject: 'claim/shop/hog', remedy: /volume purge \w{8}/ }]);
});

void t.test("describeClaimDeletion tells the volume's policy, and how long the node keeps its trash", async (t) => {
  const c = await createVolumeCluster('a');
  const setPolicy = (policy: string) =>
    c.volumes.patch({ name: 'pv-data' }, mergePatch({ spec: { persistentVolumeReclaimPolicy: policy } }));
  await setPolicy('Delete');
  const describe = async (trashMs?: number): Promise<string> => {
    c.kubelets.before['list'] = () => ({ trashMs });
    return (await describeClaimDeletion(c.context, data)).join(' ');
  };
  t.match(await describe(7_200_000), /deleted at once.*policy Delete.*trash for 2 hours.*undelete data -n default/);
  t.match(await describe(), 'trash for a limited time');
  t.match(await describe(0), 'the trash is turned off. This cannot be undone');
  await setPolicy('Retain');
  t.match(await describe(), 'policy Retain, so the volume and its data stay');
});
