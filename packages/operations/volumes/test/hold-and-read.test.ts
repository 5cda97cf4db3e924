/**
 * Tests holding (locking) a PersistentVolumeClaim, listing claims with their problems, and exporting and importing
 * archives.
 */
import { once } from 'node:events';
import { lstatSync, readFileSync, readdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { gunzipSync, gzipSync } from 'node:zlib';
import { nodes, persistentVolumeClaims, persistentVolumes, pods, readHold, sharedVolumeLabel } from '@flotilla/api';
import { apiError, mergePatch, patchStatus, setNodeReady } from '@flotilla/api-client/test/support/objects';
import { createDirectory, describeFailure, override } from '@flotilla/base/test/support/bench';
import t from 'tap';
import { changeVolume } from '../dist/change-volume.js';
import {
  claimsOnNode,
  exportClaim,
  holdClaim,
  importClaim,
  listClaims,
  listDirectoryPods,
  readClaim,
  recordBackup,
  changeBackupPolicy,
} from '../dist/index.js';
import { volumeFindings } from '../dist/volume-findings.js';
import { type VolumeCluster, createVolumeCluster, data, failing, holdKey } from './support/volume-cluster.ts';

const unusable = 'VOLUME_UNUSABLE: claim default/data';
const expired = 'VOLUME_HELD: the hold on claim default/data has expired, so pods may have used it: try again';
const hold = (
  c: VolumeCluster,
  use: (held: VolumeCluster['context']) => Promise<unknown> = () => Promise.resolve('done'),
) => holdClaim(c.context, data, 'a backup', use as never);
const other = { id: 'other', purpose: 'a move', renewals: 0 };

const volumeProblems = async (context: Parameters<typeof volumeFindings>[0]): Promise<readonly string[]> =>
  (await volumeFindings(context)).map(({ code, cause, remedy }) => `${code}: ${cause} | ${remedy}`);

void t.test(
  'holdClaim locks a PersistentVolumeClaim, stops its pods on all nodes, renews the lock every 5 s, and unlocks it when the callback returns',
  async (t) => {
    const c = await createVolumeCluster('shared');
    await c.addUser('one', 'a');
    await c.addUser('two', 'b', { spec: { terminationGracePeriodSeconds: 7 } });
    await c.addUser('unrelated', 'a', { uses: ['x'], owner: '' });
    const seen = await hold(c, async () => {
      for (let i = 0; i < 2; i++) await c.clock.advance(5_000).then(() => new Promise(setImmediate));
      return readHold(await c.volume());
    });
    t.match(seen, { purpose: 'a backup', renewals: 2 });
    t.strictSame(c.reports, ['stopping pod one, which may take 30 s', 'stopping pod two, which may take 7 s']);
    t.equal(readHold(await c.volume()), undefined);
    t.equal(c.clock.pending, 0);
  },
);

void t.test(
  'holdClaim also locks the PersistentVolumeClaims of other Compose projects that share the same volume directory',
  async (t) => {
    const c = await createVolumeCluster('a');
    const addLink = (name: string) =>
      c.volumes.create({
        apiVersion: 'v1',
        kind: 'PersistentVolume',
        metadata: { name, labels: { [sharedVolumeLabel]: 'pv-data' } },
        spec: {
          accessModes: ['ReadWriteOnce'],
          capacity: { storage: '1Gi' },
          hostPath: { path: '/v' },
          claimRef: { ...data, name },
        },
      });
    const holdOfLink = async () => readHold(await c.volumes.get({ name: 'link' }));
    await addLink('link');
    await c.addUser('own', 'a');
    await c.addUser('foreign', 'a', { uses: ['link'] });
    t.strictSame(
      (await listDirectoryPods(c.context, data)).map(({ metadata }) => metadata.name),
      ['own', 'foreign'],
    );
    t.match(await hold(c, holdOfLink), { purpose: 'a backup' });
    t.strictSame(c.reports, ['stopping pod own, which may take 30 s', 'stopping pod foreign, which may take 30 s']);
    t.equal(await holdOfLink(), undefined);
    const { uid } = (await c.addClaim('link', { volumeName: 'link' })).metadata;
    await c.volumes.patch({ name: 'link' }, mergePatch({ spec: { claimRef: { uid } } }));
    t.match(await listClaims(c.context), [
      { name: 'data', isLink: undefined },
      { name: 'link', isLink: true },
    ]);
    t.match(await describeFailure(hold(c, () => addLink('late'))), /^VOLUME_HELD: .* began to use claim default\/data/);
    t.equal(c.clock.pending, 0);
  },
);

void t.test(
  "if its lock on a PersistentVolumeClaim is lost, holdClaim aborts the callback and fails, and does not remove the new owner's lock",
  async (t) => {
    const c = await createVolumeCluster('a');
    t.equal(await describeFailure(hold(c, () => c.annotate(holdKey, null))), expired);
    const use = async ({ signal }: { signal: AbortSignal }) => {
      await c.annotate(holdKey, other);
      await c.clock.advance(5_000).then(() => new Promise(setImmediate));
      t.ok(signal.aborted);
    };
    t.equal(await describeFailure(hold(c, use)), expired);
    t.strictSame(readHold(await c.volume()), other);
  },
);

for (const [title, next, waitedMs, failure] of [
  ['is renewed', { ...other, renewals: 1 }, 10_000, true],
  ['is replaced', { ...other, id: 'third' }, 10_000, true],
  ['never changes', other, 181_000, true],
  ['expires', null, 10_000, false],
] as const) {
  void t.test(
    `holdClaim waits ${waitedMs} ms for another command's lock on a PersistentVolumeClaim if that lock ${title}`,
    async (t) => {
      const c = await createVolumeCluster('a');
      await c.annotate(holdKey, other);
      c.server.intercept = async ({ verb }) => {
        if (verb !== 'get' || c.clock.monotonicMs() !== 10_000) return;
        c.server.intercept = () => undefined;
        await c.annotate(holdKey, next);
      };
      t.equal(
        await describeFailure(hold(c)),
        failure ? 'VOLUME_HELD: claim default/data is held for a move: try again when that has ended' : 'no failure',
      );
      t.equal(c.clock.monotonicMs(), waitedMs);
      t.strictSame(c.reports, [
        'claim default/data is held for a move; waiting up to 45 s, in case that command has died',
      ]);
    },
  );
}

void t.test(
  "holdClaim fails if the claim is used by a Job's pod or by a pod that does not stop, or may be in use on a NotReady node",
  async (t) => {
    const c = await createVolumeCluster('shared');
    await c.addUser('db', 'b');
    const {
      metadata: { uid },
    } = await c.api.resource(pods).get({ ...data, name: 'db' });
    c.kubelets.before['users'] = (node) => ({ podUids: node === 'b' ? [uid] : ['gone'] });
    t.equal(await describeFailure(hold(c)), `${unusable} is still used by the pods with the uids gone, ${uid}`);
    t.strictSame([Math.round(c.clock.monotonicMs() / 10_000), c.reports.length], [15, 1]);
    c.kubelets.before = {};
    await setNodeReady(c.api, 'b', false);
    t.equal(
      await describeFailure(hold(c)),
      `${unusable} may be in use on node b, which is not Ready: if the machine is gone for good, say so with \`flotilla node remove b\``,
    );
    await c.api.resource(nodes).delete({ name: 'b' });
    await c.addUser('batch', 'a', { owner: 'Job' });
    t.equal(
      await describeFailure(hold(c)),
      `${unusable} is used by pod batch, whose Job would count its deletion as a failure: wait for the Job owner, or suspend it. If it is a Compose service, run \`flotilla compose stop\``,
    );
  },
);

void t.test('holdClaim stops no pod that keeps a terminating claim alive', async (t) => {
  const c = await createVolumeCluster('shared');
  await c.addUser('db', 'a');
  const claims = c.api.resource(persistentVolumeClaims);
  await claims.patch(data, mergePatch({ metadata: { finalizers: ['kubernetes.io/pvc-protection'] } }));
  await claims.delete(data);
  t.equal(
    await describeFailure(hold(c)),
    'POD_PROTECTED: claim data is being deleted, and stopping pod db would release its volume',
  );
  t.strictSame([c.reports, readHold(await c.volume())], [[], undefined]);
});

void t.test('changeVolume retries transient API errors for a minute, and does not retry other errors', async (t) => {
  for (const [error, seconds] of [
    [apiError(500, 'InternalError'), 60],
    [apiError(409, 'Conflict'), 60],
    [apiError(429, 'TooManyRequests'), 60],
    [apiError(403, 'Forbidden'), 0],
  ] as const) {
    const c = await createVolumeCluster();
    c.server.intercept = () => Promise.reject(error);
    await t.rejects(
      changeVolume(c.context, 'pv', () => undefined),
      error,
    );
    t.equal(Math.floor(c.clock.monotonicMs() / 1000), seconds);
  }
});

void t.test(
  'listClaims returns a row for each PersistentVolumeClaim on each node that stores its data, and can include sizes and leftover copies',
  async (t) => {
    const c = await createVolumeCluster('a');
    await c.addVolume('each', 'each');
    await c.addVolume('external', 'b');
    await c.volumes.patch(
      { name: 'pv-external' },
      mergePatch({ metadata: { annotations: { 'pv.kubernetes.io/provisioned-by': 'csi' } } }),
    );
    await c.addVolume('fresh', 'each', []);
    await c.addClaim('lost', { volumeName: 'gone' });
    await patchStatus(c.api, persistentVolumeClaims, { ...data, name: 'lost' }, { phase: 'Lost' });
    await c.addVolume('shared', 'shared');
    await c.addClaim('thief', { volumeName: 'pv-data' });
    await c.addVolume('unused', 'b', []);
    await recordBackup(
      c.context,
      { volume: 'pv-data', nodes: [] },
      { outcome: 'consistent', copiedMs: 1_700_000_000_000 },
    );
    await c.annotate(holdKey, other);
    const rows = await listClaims(c.context, { measures: true });
    t.strictSame(c.kubelets.calls.filter((call) => call.startsWith('list')).sort(), ['list on a', 'list on b']);
    t.strictSame(
      rows.map((row) => `${row.name} ${row.volume} ${row.node} ${row.isPerNode} ${row.state} ${row.usedBytes}`),
      [
        'data pv-data a false present 3',
        'each pv-each a true present 3',
        'each pv-each b true present 3',
        'external pv-external undefined false external undefined',
        'fresh pv-fresh undefined true unused undefined',
        'lost undefined undefined false missing undefined',
        'shared pv-shared undefined false present 3',
        'thief undefined undefined false unused undefined',
        'unused pv-unused b false unused undefined',
      ],
    );
    t.has((await listClaims(c.context))[0], {
      ...data,
      lastBackupMs: 1_700_000_000_000,
      heldFor: 'a move',
      usedBytes: undefined,
      problem: undefined,
    });
    t.strictSame(await listClaims(c.context, { namespace: 'other' }), []);
    t.strictSame(await claimsOnNode(c.context, 'a'), ['default/data', 'default/each']);
    t.strictSame(await volumeProblems(c.context), [
      'claim-held: claim default/data is held for a move | wait: its pods start again when that ends, or 45 s after its command has died',
      'claim-missing: claim default/lost has lost its PersistentVolume gone: create that again, or replace the claim | see `flotilla volume list -A`',
    ]);
    c.kubelets.before['measure'] = () => Promise.reject(apiError(403, 'Forbidden'));
    t.has((await listClaims(c.context, { measures: true }))[0], {
      state: 'unreachable',
      problem: "claim default/data can't be measured: node a: Forbidden; use an administrator's kubeconfig",
    });
    for (const [name, why] of Object.entries({
      external: 'is not a volume of the built-in provisioner: use `kubectl cp`, or the tools of its storage',
      thief: 'is not bound to its volume pv-data',
      lost: 'is not bound to its volume gone',
      unused: 'has no files yet: no pod has used it on node b',
      none: 'does not exist: create the PersistentVolumeClaim first, or give its namespace with -n (see `flotilla volume list -A`)',
    }))
      t.equal(
        await describeFailure(text(readClaim(c.context, { ...data, name }))),
        `VOLUME_UNUSABLE: claim default/${name} ${why}`,
      );
  },
);

void t.test(
  'readClaim reads a volume on shared storage through any node that responds, and gives up on a silent node after 15 s',
  async (t) => {
    const c = await createVolumeCluster('shared');
    c.kubelets.disk.set('b/pv-data_1', 'from b');
    c.kubelets.before['list'] = (node) => (node === 'a' ? failing('refused')() : undefined);
    t.equal(await text(readClaim(c.context, data)), 'from b');
    c.kubelets.before['list'] = async (_, signal) => {
      await Promise.all([signal && once(signal, 'abort'), c.clock.advance(15_000)]);
      throw new Error('aborted');
    };
    t.match(await volumeProblems(c.context), ["claim default/data can't be reached: node b: no answer for 15 s |"]);
    for (const name of ['a', 'b']) await setNodeReady(c.api, name, false);
    t.match(await volumeProblems(c.context), ["claim default/data can't be reached: no node is Ready |"]);
    c.server.intercept = failing('down');
    await t.rejects(volumeProblems(c.context), { message: 'down' });
  },
);

void t.test(
  'volumeFindings derives volume problems from PersistentVolumes and Nodes if it is forbidden to list PersistentVolumeClaims',
  async (t) => {
    const c = await createVolumeCluster('a');
    for (const [name, node] of [
      ['fine', 'a'],
      ['on-b', 'b'],
      ['on-c', 'c'],
      ['released', 'c'],
    ] as const)
      await c.addVolume(name, node);
    await patchStatus(c.api, persistentVolumes, { name: 'pv-released' }, { phase: 'Released' });
    await c.api
      .resource(nodes)
      .patch(
        { name: 'a' },
        mergePatch({ metadata: { annotations: { 'flotilla.dev/missing-volumes': 'x,pv-data_1' } } }),
      );
    await setNodeReady(c.api, 'b', false);
    c.server.intercept = ({ ref }) =>
      ref.resource === 'persistentvolumeclaims' ? Promise.reject(apiError(403, 'Forbidden')) : undefined;
    t.strictSame(
      (await volumeProblems(c.context)).map((problem) => problem.split(' Otherwise restore')[0]),
      [
        'claim-missing: claim default/data has lost its data: /run/flotilla/volumes/pv-data_1 is missing on node a | if its disk is not mounted, mount it.',
        "claim-unreachable: claim default/on-b can't be reached: node b is not Ready | if the machine is gone for good, say so with `flotilla node remove b`",
        'claim-stranded: claim default/on-c is stranded on node c, which has been removed | if the machine still has its disk, run `flotilla init` or `flotilla join` on it again, under the same node name.',
      ],
    );
    t.notMatch(
      (await volumeProblems(c.context)).at(-1),
      'volume reset',
      'no empty volume while the real one can return',
    );
    t.strictSame(await claimsOnNode(c.context, 'c'), ['default/on-c']);
  },
);

void t.test(
  'readClaim goes on if files change while it reads a whole volume, but fails if they change while it reads a requested subdirectory',
  async (t) => {
    const c = await createVolumeCluster('a');
    c.kubelets.disk.set('a/pv-data_1/dump', 'sql');
    t.equal(await text(readClaim(c.context, data, { subdirectory: 'dump', node: 'a' })), 'sql');
    t.equal(
      await describeFailure(text(readClaim(c.context, data, { node: 'b' }))),
      `${unusable} is on node a, not on b`,
    );
    c.kubelets.before['read'] = () => ({ changes: 'x' });
    t.equal(await text(readClaim(c.context, data)), 'old');
    t.equal(
      await describeFailure(text(readClaim(c.context, data, { subdirectory: 'dump' }))),
      `${unusable} has files in dump that changed while they were read`,
    );
  },
);

void t.test(
  "exportClaim picks the compression from the file name, and importClaim detects it from the file's content",
  async (t) => {
    const [c, directory] = [await createVolumeCluster('each'), createDirectory(t, { target: '' })];
    const at = (name: string) => ({ archive: join(directory, name), node: 'b', replace: true });
    await c.addUser('db', 'a');
    symlinkSync('target', at('link').archive);
    for (const name of ['x.gz.tar', 'link', 'x.tgz']) await exportClaim(c.context, data, at(name));
    t.strictSame(
      [
        readFileSync(at('x.gz.tar').archive, 'utf8'),
        readFileSync(at('target').archive, 'utf8'),
        gunzipSync(readFileSync(at('x.tgz').archive)).toString(),
      ],
      ['old', 'old', 'old'],
    );
    t.ok(lstatSync(at('link').archive).isSymbolicLink());
    t.strictSame(c.reports, []);
    for (const content of [Buffer.from('new'), gzipSync('new')]) {
      writeFileSync(at('in').archive, content);
      await importClaim(c.context, data, at('in'));
      t.strictSame(c.files(), ['a/pv-data_1: old', 'b/pv-data_new: new']);
    }
    writeFileSync(at('in').archive, gzipSync('cut off').subarray(0, -4));
    t.match(await describeFailure(importClaim(c.context, data, at('in'))), /^ARCHIVE_FAILED: gzip failed: gzip.*\w$/);
    t.equal(
      await describeFailure(() => importClaim(c.context, data, at('none'))),
      `ARCHIVE_FAILED: there is no file ${directory}/none`,
    );
    t.equal(
      await describeFailure(exportClaim(c.context, data, at('target/x'))),
      `ARCHIVE_FAILED: there is no directory ${directory}/target: create it first`,
    );
    await patchStatus(c.api, pods, { ...data, name: 'db' }, { phase: 'Running' });
    c.kubelets.before['read'] = failing('broken');
    for (const name of ['x.gz.tar', 'x.tgz'])
      t.equal(await describeFailure(exportClaim(c.context, data, at(name))), 'VOLUME_TRANSFER_FAILED: node b: broken');
    t.equal(readFileSync(at('x.gz.tar').archive, 'utf8'), 'old', 'a failed export replaces nothing');
    t.strictSame(readdirSync(directory).sort(), ['in', 'link', 'target', 'x.gz.tar', 'x.tgz']);
    override(t, process.env, 'PATH', directory);
    for (const [program, magic, ...suffixes] of [
      ['gzip', '1f8b', 'gz'],
      ['bzip2', '425a68', 'bz2', 'tbz', 'tbz2'],
      ['xz', 'fd377a585a00', 'xz', 'txz'],
      ['zstd', '28b52ffd', 'zst', 'tzst'],
    ] as const) {
      const missing = `ARCHIVE_FAILED: this archive needs the program ${program}: install it`;
      for (const suffix of suffixes)
        t.equal(await describeFailure(exportClaim(c.context, data, at(`y.${suffix}`))), missing);
      writeFileSync(at('in').archive, Buffer.from(`${magic}0000`, 'hex'));
      t.equal(await describeFailure(importClaim(c.context, data, at('in'))), missing);
    }
  },
);

void t.test(
  'an inconsistent export fails and displaces no archive, unless the claim accepts such copies',
  async (t) => {
    const c = await createVolumeCluster('a');
    const archive = join(createDirectory(t, { 'x.tar': 'sound' }), 'x.tar');
    c.kubelets.before['read'] = () => ({ changes: 'x' });
    await t.rejects(exportClaim(c.context, data, { archive }), { code: 'ARCHIVE_INCONSISTENT' });
    t.strictSame([readFileSync(archive, 'utf8'), readFileSync(`${archive}.inconsistent`, 'utf8')], ['sound', 'old']);
    await changeBackupPolicy(c.context, data, { policy: 'accept', undo: false });
    await exportClaim(c.context, data, { archive });
    t.equal(readFileSync(archive, 'utf8'), 'old');
  },
);

void t.test('an export that an import would reject fails, and displaces no archive', async (t) => {
  const c = await createVolumeCluster('a');
  const archive = join(createDirectory(t, { 'x.tar': 'sound' }), 'x.tar');
  c.kubelets.before['read'] = () => ({ whyNotRestorable: 'of a path' });
  t.match(await describeFailure(exportClaim(c.context, data, { archive })), /^ARCHIVE_FAILED: .*because of a path/);
  t.strictSame([readFileSync(archive, 'utf8'), readFileSync(`${archive}.unrestorable`, 'utf8')], ['sound', 'old']);
});
