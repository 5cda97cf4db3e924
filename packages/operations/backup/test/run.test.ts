/**
 * Tests backup runs: the backup lock, the run history, and backing up claims with their hooks.
 */
import { once } from 'node:events';
import { rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { Readable } from 'node:stream';
import {
  configMaps,
  nodes,
  persistentVolumeClaims,
  persistentVolumes,
  podDisruptionBudgets,
  pods,
  readHold,
  sharedVolumeLabel,
} from '@flotilla/api';
import { type ApiClient, createMemoryServer } from '@flotilla/api-client';
import {
  create,
  createReadyNode,
  mergePatch,
  patchStatus,
  setNodeReady,
} from '@flotilla/api-client/test/support/objects';
import { createManualClock } from '@flotilla/base';
import { makeCertificate } from '@flotilla/base/certificate';
import { createSteppedClock, hour, noon } from '@flotilla/base/test/support/clocks';
import { until } from '@flotilla/base/test/support/until';
import { createDirectory, describeFailure } from '@flotilla/base/test/support/bench';
import { changeBackupPolicy, claimBackupFindings, listClaims } from '@flotilla/volumes';
import t, { type Test } from 'tap';
import { WebSocketServer } from 'ws';
import { deleteBackups } from '../dist/deletion.js';
import { describeSubject } from '../dist/repository/catalog.js';
import { warnAbout } from '../dist/repository/caveats.js';
import { openRepository, probeRepository, readCatalog } from '../dist/repository/repository.js';
import { withRestic } from '../dist/repository/restic.js';
import { restoreClaimFiles } from '../dist/restore/claim.js';
import { backUpClaims } from '../dist/run/claims.js';
import { type RunContext, showProgress } from '../dist/run/copy.js';
import { limitGrowth } from '../dist/run/growth-limit.js';
import { withHooks } from '../dist/run/pod-hooks.js';
import { cancelRun, readClusterId, runManualBackup, runScheduledWork } from '../dist/run/run.js';
import type { BackupHost, BackupSession } from '../dist/run/session.js';
import { createWaitLimit } from '../dist/run/wait-limit.js';
import { tryLock } from '../dist/schedule/lock.js';
import { encryptSettings, readRecords } from '../dist/schedule/records.js';
import { listOwnBackups } from '../dist/settings.js';
import { createContext, signal } from './support/context.ts';
import { installRestic } from './support/restic.ts';
import { listKeys, startStore } from './support/store.ts';
import { addClaim, answerVolumeCall, directoryName } from './support/volumes.ts';

const etcd = await startStore(t);
const root = createDirectory(t);
const ca = await makeCertificate({
  subject: { commonName: 'ca' },
  purpose: { type: 'authority' },
  notBefore: new Date(noon),
  notAfter: new Date(noon + hour),
});
writeFileSync(`${root}/ca.crt`, ca.certificate);
writeFileSync(`${root}/ca.key`, ca.key);
const state = { root, pki: root, sharedImages: `${root}/images` };
const context = { ...createContext(), state };
const { said } = context;
const statusPlace = { namespace: 'kube-system', name: 'flotilla-status' };
const host: BackupHost = {
  withClusterArchive({ report }, _, use) {
    report('took a snapshot');
    return use(() => Readable.from([Buffer.alloc(10_000, 'store')]));
  },
  async publishStatus(api, key, value) {
    await api.resource(configMaps).patch(statusPlace, mergePatch({ data: { [key]: value } }));
  },
};
const records = () => readRecords(etcd, context);
const putRecord = (name: string, value: object) =>
  etcd.kv.put({ key: `/flotilla/backups/${name}`, value: JSON.stringify(value) });

/** A log of the hook commands that ran in pods and of the volumes that were read, in order. */
const events: string[] = [];
const statuses: Readonly<Record<string, object>> = {
  fail: { details: { causes: [{ reason: 'ExitCode', message: '3' }] } },
  absent: { message: 'no such program' },
  cut: {},
};
const server = createServer((_, response) => response.writeHead(403).end());
new WebSocketServer({ server }).on('connection', (socket, { url = '' }) => {
  const { pathname, searchParams } = new URL(url, 'http://api');
  const command = searchParams.get('command') ?? '';
  events.push(`${pathname.split('/')[6]}: ${command}`);
  if (command === 'hang') return;
  if (command === 'fail') socket.send(Buffer.from(`\u0002${'.'.repeat(600)} oops\n`));
  socket.send(Buffer.from(`\u0003${JSON.stringify(statuses[command] ?? { status: 'Success' })}`));
  socket.close();
});
await once(server.listen(0, '127.0.0.1'), 'listening');
t.teardown(() => server.close().closeAllConnections());
const apiAccess = { server: `http://127.0.0.1:${(server.address() as AddressInfo).port}` };

async function openCluster(t: Test, changes: object = {}) {
  await etcd.kv.deleteRange({ key: '/', rangeEnd: '0' });
  const [{ env, access }, client, archives] = [
    installRestic(t),
    createMemoryServer().client(),
    new Map<string, Buffer>(),
  ];
  const kubelet: { onRead?: () => Promise<unknown>; answer?: () => object | Promise<object> } = {};
  async function* post(path: string, body: Uint8Array): AsyncGenerator<Buffer> {
    const claim = /read\?directory=pvc-([a-z]+)/.exec(path)?.[1];
    if (claim !== undefined) {
      const hold = readHold(await client.resource(persistentVolumes).get({ name: `pvc-${claim}` }));
      events.push(`read ${claim}${hold ? `, held for ${hold.purpose}` : ''}`);
      await kubelet.onRead?.();
    }
    yield answerVolumeCall(archives, path, body, await kubelet.answer?.());
  }
  const api: ApiClient = { ...client, transport: { ...client.transport, post } };
  const clock = { ...context.clock, wallMs: () => noon };
  const session: BackupSession = { ...context, clock, env, api, apiAccess, etcd, host, server: 'one' };
  const repositoryId = await withRestic(access, session, (restic) =>
    restic.run(['init']).then(() => openRepository(restic)),
  );
  const settings = { access, repositoryId, interval: '1h', keep: 1, sinceMs: noon - hour, isPaused: false, ...changes };
  await etcd.kv.put({ key: '/flotilla/backups/settings', value: encryptSettings(settings, state) });
  await create(api, configMaps, { metadata: statusPlace });
  await createReadyNode(api, 'one');
  said();
  events.length = 0;
  return {
    session,
    api,
    access,
    archives,
    kubelet,
    backups: async () =>
      (await withRestic(access, session, readCatalog)).backups.map(
        ({ run, subject }) => `${run} ${describeSubject(subject)}`,
      ),
    findings: async () =>
      (await api.resource(persistentVolumes).list()).items.flatMap(claimBackupFindings).map(({ cause }) => cause),
    published: async () => (await api.resource(configMaps).get(statusPlace)).data ?? {},
    async addData(name: string, annotations = {}): Promise<void> {
      await addClaim(api, name, { node: 'one', annotations });
      archives.set(directoryName(name), Buffer.alloc(300_000, name));
    },
  };
}

/**
 * Creates a pod that has the given backup hooks and uses the given claims.
 * @param hooks hook annotations with abbreviated keys: `pre/command` stands for `pre.hook.backup.velero.io/command`
 */
function addPod(
  api: ApiClient,
  name: string,
  hooks: Record<string, string>,
  claims: readonly string[] = [],
  nodeName = 'one',
) {
  const annotations = Object.fromEntries(
    Object.entries(hooks).map(([key, value]) => [key.replace('/', '.hook.backup.velero.io/'), value]),
  );
  const volumes = claims.map((claimName) => ({ name: claimName, persistentVolumeClaim: { claimName } }));
  return create(api, pods, {
    metadata: { namespace: 'default', name, annotations },
    spec: { nodeName, volumes, containers: [{ name: 'main', image: 'app' }] },
  });
}

const named = (name: string) => ({ namespace: 'default', name });
const runExpiring = (session: BackupSession) => runManualBackup(session, { expires: true });
const flawless = { failures: [] };
const freezing = { 'pre/command': 'freeze', 'post/command': 'thaw' };

t.test(
  'a backup run backs up the store, then copies claims between their pre- and post-backup hooks, and publishes its success',
  async (t) => {
    const { session, api, archives, addData, backups, published } = await openCluster(t);
    await addData('db', { 'flotilla.dev/backup-directory': 'dump' });
    archives.set(`${directoryName('db')}/dump`, Buffer.alloc(600_000, 'dump'));
    await addData('log');
    await addData('rest', { 'flotilla.dev/backup-directory': 'dump', 'flotilla.dev/backup-stop-pods': 'true' });
    await addClaim(api, 'nfs', { node: 'one', isExternal: true });
    await create(api, persistentVolumeClaims, {
      metadata: { namespace: 'default', name: 'unbound' },
      spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1' } } },
    });
    await changeBackupPolicy(session, named('nfs'), { policy: 'exclude', undo: false });
    await addPod(api, 'app', freezing, ['db', 'log']);
    await addPod(api, 'pending', freezing, ['rest'], '');
    t.strictSame(await runManualBackup(session), flawless);
    t.strictSame(events, ['app: freeze', 'read db', 'read log', 'app: thaw', 'read rest, held for a backup']);
    t.strictSame(said().slice(2, -1), [
      'claim default/nfs is excluded from backups',
      'running the pre-backup hook of pod default/app',
      'running the post-backup hook of pod default/app',
      'backed up claim default/db: 0.6 MB, of which 0.2 MB are new',
      'backed up claim default/log: 0.3 MB, of which 0.1 MB are new',
      'backed up claim default/rest: 0.3 MB, of which 0.1 MB are new',
    ]);
    t.strictSame(await backups(), [
      '1 the store and the keys',
      '1 claim default/db',
      '1 claim default/log',
      '1 claim default/rest',
    ]);
    const { backups: report = '', lastBackup } = await published();
    t.strictSame(JSON.parse(report), {
      lastSuccessMs: noon,
      verifiedPart: { index: 1, count: 1 },
      lastRun: { server: 'one', startedMs: noon, state: 'finished', failures: [] },
      schedule: { interval: '1h', keep: 1, sinceMs: noon - hour, isPaused: false },
      podsAwaitingHook: [],
    });
    t.equal(lastBackup, '2026-06-01T12:00:00.000Z');
    t.hasStrict((await listClaims(session))[0], { name: 'db', lastBackupMs: noon });
    t.strictSame(
      await listKeys(etcd),
      ['history', 'settings'].map((name) => `/flotilla/backups/${name}`),
    );
    t.notMatch(
      Buffer.from((await etcd.kv.range({ key: '/flotilla/backups/settings' })).kvs[0]?.value ?? '').toString(),
      'hunter22',
    );
    t.match(readClusterId(state), /^flotilla-[0-9a-f]{12}$/);
  },
);

t.test(
  'a backup run removes old backups unless the restic repository is locked, but keeps the last non-empty backup of a volume that is now empty',
  async (t) => {
    const { session, access, archives, addData, backups } = await openCluster(t);
    await addData('db');
    await runExpiring(session);
    archives.set(directoryName('db'), Buffer.alloc(1536));
    said();
    await runExpiring(session);
    const lines = said();
    t.strictSame(
      [lines[2], ...lines.slice(4)],
      [
        'backed up claim default/db: it is empty',
        'claim default/db has lost most of its data since backup 00000003, which is therefore kept',
        'removing old backups',
      ],
    );
    t.strictSame(await backups(), ['1 claim default/db', '2 the store and the keys', '2 claim default/db']);
    writeFileSync(`${access.location}/fail-forget`, 'already locked');
    t.strictSame(await runExpiring(session), flawless);
    t.match(said().at(-1), /^old backups stay until the next run, because the repository is locked;/);
    writeFileSync(`${access.location}/fail-forget`, 'read-only');
    t.strictSame((await runExpiring(session)).failures, ['removing old backups: restic: read-only']);
  },
);

t.test(
  'a backup run reports each volume or image that it fails to back up, does not list it as a backup, and continues with the rest',
  async (t) => {
    const { session, api, kubelet, addData, backups, findings, published } = await openCluster(t);
    await putRecord('history', { lastSuccessMs: 5 });
    await addData('annotated', { 'flotilla.dev/backup-stop-pods': 'yes' });
    await addData('changing');
    await addData('dumped', { 'flotilla.dev/backup-directory': 'dump' });
    await addData('good');
    await addPod(api, 'dumper', {}, ['dumped']);
    kubelet.onRead = async () => {
      if (events.at(-1) === 'read changing') await addPod(api, 'newcomer', freezing, ['changing']);
      if (events.at(-1) === 'read good') await addPod(api, 'unhooked', {}, ['good']);
    };
    const digest = `sha256:${'1'.repeat(64)}`;
    await create(api, configMaps, {
      metadata: { namespace: 'kube-system', name: 'flotilla-images' },
      data: { a: JSON.stringify({ name: 'app:1', digest, id: digest, size: 1 }) },
    });
    const failures = [
      'claim default/annotated was not backed up: the annotation flotilla.dev/backup-stop-pods of claim annotated is neither true nor false',
      'claim default/changing was not backed up: pod newcomer started or ended during the copy, which may therefore be inconsistent',
      'claim default/dumped was not backed up: node one: no such directory',
    ];
    const images = 'the shared images: one has no copy of app:1: load it again, or remove it with `flotilla image rm`';
    t.strictSame((await runManualBackup(session)).failures, [images, ...failures]);
    t.equal(said()[2], `failed: ${images}`);
    t.strictSame(await findings(), failures);
    t.strictSame(await backups(), ['1 the store and the keys', '1 claim default/good']);
    t.strictSame((await records()).history, {
      lastSuccessMs: 5,
      lastRun: { server: 'one', startedMs: noon, state: 'finished', failures: [images] },
      verifiedPart: { index: 1, count: 1 },
    });
    t.equal((await published())['lastBackup'], undefined);
  },
);

t.test('runManualBackup refuses to run if backups are paused or the repository has been replaced', async (t) => {
  t.equal(
    await describeFailure(runManualBackup((await openCluster(t, { isPaused: true })).session)),
    'BACKUPS_PAUSED: backups are paused since the restore: once the old cluster is off, run `flotilla backup schedule --interval 1h`',
  );
  const { session, api } = await openCluster(t, { repositoryId: 'another' });
  const two = { atMs: 1, reason: 'unmounted' };
  await putRecord('history', { unableServers: { two } });
  await api.resource(configMaps).delete(statusPlace);
  const reason =
    'the repository at this location is not the one that was set up: mount the right disk, or choose this one with `flotilla backup schedule --repository`';
  t.equal(await describeFailure(runManualBackup(session)), `REPOSITORY_REPLACED: ${reason}`);
  t.strictSame((await records()).history, { unableServers: { two, one: { atMs: noon, reason } } });
  t.match(said(), [/^`flotilla status` will not show the present state of backups: .*not found/]);
});

t.test(
  'only one server at a time holds the backup lock, and a server that has lost the lock writes no backup records',
  async (t) => {
    const { session, kubelet, addData, published } = await openCluster(t);
    await addData('db');
    await putRecord('history', { lastRun: { state: 'finished', failures: ['earlier'] } });
    const [lock, clock] = [await tryLock(etcd, 'two', signal), createSteppedClock()];
    await runScheduledWork(session, () => t.fail('the lock is taken'));
    const waiting = describeFailure(runManualBackup({ ...session, clock }));
    t.strictSame([await clock.asleep(), said()], [1_000, ['waiting for the backup on two to end']]);
    kubelet.onRead = async () => {
      t.hasStrict(JSON.parse((await published())['backups'] ?? ''), {
        lastRun: { state: 'running', failures: ['earlier'] },
      });
      await etcd.kv.deleteRange({ key: '/flotilla/backups/lock' });
    };
    await lock?.release();
    await clock.wake();
    t.equal(
      await waiting,
      'BACKUP_LOCK_LOST: the backup was stopped, because this server had no contact with the store for 30 s',
    );
    await runScheduledWork(session, () => false);
    t.strictSame((await records()).history, {
      lastRun: {
        server: 'one',
        startedMs: noon + 1_000,
        state: 'interrupted',
        failures: ['it was interrupted on one'],
      },
    });
  },
);

async function runHooks(
  { session, api }: Awaited<ReturnType<typeof openCluster>>,
  name: string,
  hooks: Record<string, string>,
) {
  const [users, lock, failures] = [
    [await addPod(api, name, hooks)],
    await tryLock(etcd, 'one', signal),
    [] as string[],
  ];
  if (!lock) throw new Error('the lock is taken');
  const waitLimit = createWaitLimit(session.clock, hour, () => undefined);
  const work = async () => events.push(`copy with ${(await records()).owedHooks.length} owed`);
  const outcome = await describeFailure(
    withHooks({ ...session, lock, waitLimit, onPostFailure: (text) => failures.push(text) }, users, work),
  );
  await lock.release();
  return { outcome, failures, events: events.splice(0), said: said().filter((text) => !text.startsWith('running')) };
}

t.test(
  'a failed pre-backup hook cancels the copy unless its on-error is Continue, and the post-backup hook always runs',
  async (t) => {
    const cluster = await openCluster(t);
    const [pre, post] = ['the pre-backup hook of pod default/', 'the post-backup hook of pod default/'];
    const goingOn =
      "could not be run: exec in c: no such program; continuing, because the hook's on-error annotation is Continue";
    t.strictSame(await runHooks(cluster, 'a', { ...freezing, 'pre/command': 'fail' }), {
      outcome: `HOOK_FAILED: ${pre}a exited with code 3`,
      failures: [],
      events: ['a: fail', 'a: thaw'],
      said: [`${pre}a printed: "${'.'.repeat(494)} oops"`],
    });
    t.strictSame(await runHooks(cluster, 'b', { 'post/command': 'absent' }), {
      outcome: 'no failure',
      failures: [`${post}b could not be run: exec in b: no such program`],
      events: ['copy with 1 owed', 'b: absent'],
      said: [],
    });
    t.strictSame(
      await runHooks(cluster, 'c', {
        'pre/command': 'absent',
        'pre/on-error': 'Continue',
        'post/command': 'absent',
        'post/on-error': 'Continue',
      }),
      {
        outcome: 'no failure',
        failures: [],
        events: ['c: absent', 'copy with 1 owed', 'c: absent'],
        said: [`${pre}c ${goingOn}`, `${post}c ${goingOn}`],
      },
    );
    // The test retries with longer timeouts, because on a slow machine the timeout may expire before the command has
    // started.
    for (let ms = 50; ; ms *= 2) {
      const { outcome } = await runHooks(cluster, `d${ms}`, { 'pre/command': 'hang', 'pre/timeout': `${ms}ms` });
      if (outcome.startsWith('HOOK_NOT_STARTED') && ms < 5_000) continue;
      t.equal(outcome, `HOOK_FAILED: ${pre}d${ms} did not end within its timeout of ${ms / 1000} s`);
      break;
    }
  },
);

t.test(
  'a post-backup hook that cannot be started stays pending until it has run or its pod has been deleted',
  async (t) => {
    const cluster = await openCluster(t);
    const { session, api, published } = cluster;
    t.hasStrict(await runHooks(cluster, 'a', { 'post/command': 'cut' }), {
      failures: ['the post-backup hook of pod default/a could not be started'],
    });
    await setNodeReady(api, 'one', false);
    t.strictSame(await runHooks(cluster, 'b', { 'post/command': 'fail' }), {
      outcome: 'no failure',
      failures: ['the post-backup hook of pod default/b could not be started'],
      events: ['copy with 2 owed'],
      said: [
        'the post-backup hook of pod default/b could not be started: node one is not Ready; it will be tried again',
      ],
    });
    await runScheduledWork(session, () => false);
    t.strictSame(JSON.parse((await published())['backups'] ?? '').podsAwaitingHook, ['default/a', 'default/b']);
    await setNodeReady(api, 'one', true);
    await api.resource(pods).delete({ namespace: 'default', name: 'a' }, { gracePeriodSeconds: 0 });
    await addPod(api, 'a', {});
    await putRecord('history', { lastRun: { state: 'finished', failures: ['earlier'] } });
    await runScheduledWork(session, () => false);
    const { owedHooks, history } = await records();
    t.strictSame([events, owedHooks], [['b: fail'], []]);
    t.strictSame(history.lastRun, {
      state: 'finished',
      failures: ['earlier', 'the post-backup hook of pod default/b exited with code 3'],
    });
  },
);

t.test('showProgress reports the progress of a long backup copy every ten seconds', async (t) => {
  const clock = createManualClock();
  const pausesMs = [10_000, 1, 5_000, 6_000, 0];
  said();
  const chunks = Readable.from(pausesMs.map(() => Buffer.alloc(100_000)));
  for await (const _ of showProgress(chunks, 'copying', { ...context, clock }))
    await clock.advance(pausesMs.shift() ?? 0);
  t.strictSame(said(), ['copying: 0.3 MB so far', 'copying: 0.5 MB so far']);
});

t.test('a copy whose files changed fails the run and is marked, until that is accepted', async (t) => {
  const { session, kubelet, addData, findings } = await openCluster(t);
  const copies = async () => (await listOwnBackups(session)).backups.filter(({ subject }) => subject.kind === 'claim');
  const warnings = async () => [...(await findings()), ...(await copies()).flatMap((one) => warnAbout(one) ?? [])];
  await addData('db', { 'flotilla.dev/backup-policy': 'accept' });
  await runManualBackup(session);
  kubelet.answer = () => ({ changes: 'tar: ./rows: file changed as we read it' });
  const changed = /claim default\/db may be inconsistent, because files changed/;
  t.match(await runManualBackup(session), { failures: [changed] });
  t.strictSame(
    (await copies()).map(({ outcome }) => outcome),
    ['consistent', 'changed'],
  );
  t.match(await warnings(), [changed, /`flotilla backup accept db -n default`$/]);
  await changeBackupPolicy(session, named('db'), { policy: 'accept', undo: false });
  t.strictSame([await warnings(), await runManualBackup(session)], [[], flawless]);
  await changeBackupPolicy(session, named('db'), { policy: 'accept', undo: true });
  t.equal((await warnings()).length, 3);
});

t.test('a claim on foreign storage is recorded as failed until it is excluded', async (t) => {
  const { session, api, findings } = await openCluster(t);
  await addClaim(api, 'nfs', { node: 'one', isExternal: true });
  await runExpiring(session);
  t.match(await findings(), [/^claim default\/nfs was not backed up: its storage is not Flotilla's/]);
  t.match((await listOwnBackups(session)).omissions, [{ subject: named('nfs'), outcome: 'failed' }]);
  await changeBackupPolicy(session, named('nfs'), { policy: 'exclude', undo: false });
  t.strictSame([await findings(), await runExpiring(session)], [[], flawless]);
  t.match(await listOwnBackups(session), { omissions: [{ run: 2, outcome: 'excluded' }], leftovers: { length: 0 } });
});

t.test('a backup reports a partial or stale backup directory, and files that a restore would reject', async (t) => {
  const { session, api, archives, kubelet, addData, findings } = await openCluster(t);
  await addData('db', { 'flotilla.dev/backup-directory': 'dump' });
  archives.set(`${directoryName('db')}/dump`, Buffer.from('sql'));
  const backUp = (answer: object) => {
    kubelet.answer = () => answer;
    return runManualBackup(session).then(findings);
  };
  await addData('log');
  await addPod(api, 'shell', {}, ['db', 'log']);
  await addPod(api, 'logger', freezing, ['log']);
  t.match(await backUp({}), [/default\/db may be outdated, .* no pre-backup hook/]);
  await addPod(api, 'app', freezing, ['db']);
  t.match(await backUp({ unmatchedName: 'uploads' }), [/holds only its backup directory/]);
  t.match((await runManualBackup(session)).failures, [/default\/db holds only its backup directory/]);
  t.match(await backUp({ whyNotRestorable: 'of a path' }), [/not backed up: a restore would reject it/]);
  await addPod(api, 'dumper', { 'pre/command': 'fail', 'pre/on-error': 'Continue' }, ['db']);
  t.match(await backUp({}), [/the hook that fills its backup directory failed/]);
});

t.test('a check that fails for another reason does not call the repository damaged', async (t) => {
  const { session, access } = await openCluster(t);
  await runExpiring(session);
  writeFileSync(`${access.location}/fail-check`, 'Fatal: connection refused');
  await runExpiring(session);
  t.match((await records()).history, { lastRun: { failures: [/^(?!.*damaged).*connection refused/] } });
});

t.test('a damaged repository fails the run, keeps old backups, and has the same part read again', async (t) => {
  const { session, access, backups } = await openCluster(t);
  await putRecord('history', { verifiedPart: { index: 1, count: 5 } });
  await runExpiring(session);
  writeFileSync(`${access.location}/fail-check`, 'pack 12ab: does not exist\nFatal: repository contains errors');
  await runExpiring(session);
  t.match((await records()).history, {
    verifiedPart: { index: 2 },
    lastRun: { failures: [/it is damaged.*pack 12ab/] },
  });
  t.equal((await backups()).length, 2);
});

/** Opens a cluster in which a backup is asked to stop the Ready pod `app`, which uses the claims `db` and `log`. */
async function openStoppingCluster(t: Test, changes: object = {}) {
  const cluster = await openCluster(t, changes);
  const { api, kubelet, addData } = cluster;
  await addData('db', { 'flotilla.dev/backup-stop-pods': 'true' });
  await addData('log');
  const { uid } = (await addPod(api, 'app', {}, ['db', 'log'])).metadata;
  const ownerReferences = [{ apiVersion: 'apps/v1', kind: 'StatefulSet', name: 'app', uid: 'set', controller: true }];
  await api.resource(pods).patch(named('app'), mergePatch({ metadata: { ownerReferences } }));
  await patchStatus(api, pods, named('app'), { phase: 'Running', conditions: [{ type: 'Ready', status: 'True' }] });
  const isRunning = async () =>
    (await api.resource(pods).list()).items.some(({ metadata }) => !metadata.deletionTimestamp);
  kubelet.answer = async () => ({ podUids: (await isRunning()) ? [uid] : [] });
  return { ...cluster, uid, isRunning };
}

t.test('a backup copies live instead of stopping a pod that uses any terminating claim', async (t) => {
  for (const name of ['db', 'log']) {
    const { session, api, backups, findings, isRunning } = await openStoppingCluster(t);
    const claims = api.resource(persistentVolumeClaims);
    await claims.patch(named(name), mergePatch({ metadata: { finalizers: ['kubernetes.io/pvc-protection'] } }));
    await claims.delete(named(name));
    await runManualBackup(session);
    t.strictSame([await isRunning(), (await backups()).length], [true, 3]);
    t.match(await findings(), [`its pods could not be stopped: claim ${name} is being deleted`]);
  }
});

t.test('a backup waits for a disruption budget, and copies live if it allows no stop in time', async (t) => {
  const { session, api, findings, isRunning } = await openStoppingCluster(t);
  await create(api, podDisruptionBudgets, { metadata: named('trio'), spec: { minAvailable: 2, selector: {} } });
  const allow = (disruptionsAllowed: number) =>
    patchStatus(api, podDisruptionBudgets, named('trio'), {
      observedGeneration: 1,
      expectedPods: 3,
      desiredHealthy: 2,
      disruptionsAllowed,
    });
  await allow(0);
  await runManualBackup(session);
  t.strictSame([await isRunning(), events.splice(0)], [true, ['read db', 'read log']]);
  t.match(await findings(), [/the PodDisruptionBudget trio does not allow stopping app$/]);
  await runManualBackup({ ...session, report: (text) => void (text.startsWith('waiting') && allow(1)) });
  t.strictSame([await isRunning(), events[0], await findings()], [false, 'read db, held for a backup', []]);
});

t.test('a backup copies live, and releases the claim, if a pod does not stop within --max-wait', async (t) => {
  const { session, kubelet, uid, findings, isRunning } = await openStoppingCluster(t, { maxWait: '20s' });
  kubelet.answer = () => ({ podUids: [uid] });
  const clock = createManualClock();
  const run = runManualBackup({ ...session, clock });
  await until(isRunning, { equals: false });
  await clock.advance(20_000);
  await run;
  t.strictSame(events, ['read db', 'read log']);
  t.match(await findings(), [/could not be stopped: the namespace has used up the 20 s/]);
});

t.test("a namespace's endless hooks delay neither the store nor another namespace, and share one limit", async (t) => {
  const { session, api, archives, addData, backups } = await openCluster(t);
  for (const name of ['a', 'b']) {
    await addData(name);
    await addPod(api, name, { ...freezing, 'pre/command': 'hang', 'pre/timeout': '500h' }, [name]);
  }
  await addClaim(api, 'cart', { node: 'one', namespace: 'shop' });
  archives.set(directoryName('cart'), Buffer.from('items'));
  const clock = createManualClock();
  const run = runManualBackup({ ...session, clock });
  await until(() => events.includes('a: hang'));
  await clock.advance(5_000);
  await until(() => said().some((text) => text.startsWith('backed up claim shop/cart')));
  t.strictSame(await backups(), ['1 the store and the keys', '1 claim shop/cart']);
  await clock.advance(hour / 2);
  t.match((await run).failures, [/default\/a .* used up the 1800 s/, /default\/b .* used up the 1800 s/]);
  t.strictSame(events, ['a: hang', 'read cart', 'a: thaw']);
});

t.test('a slow copy lets the next namespace start after a minute, up to four at a time', async (t) => {
  const { session, api, archives } = await openCluster(t);
  for (const name of ['a', 'b', 'c', 'd', 'e']) {
    await addClaim(api, name, { node: 'one', namespace: name });
    archives.set(directoryName(name), Buffer.from('rows'));
  }
  const [clock, copies] = [createManualClock(), [] as (() => void)[]];
  const run = () => new Promise<string>((resolve) => copies.push(() => resolve('')));
  const [stalling, log] = [
    { ...session, clock, restic: { clock, run } },
    { fail() {}, warn() {} },
  ];
  const running = backUpClaims(stalling as unknown as RunContext, await listClaims(session), { log, maxWaitMs: hour });
  for (const count of [1, 2, 3, 4]) {
    await until(() => copies.length, { equals: count });
    await clock.advance(60_000);
  }
  await clock.advance(600_000);
  t.equal(copies.length, 4);
  stalling.restic.run = () => Promise.resolve('');
  for (const end of copies) end();
  await running;
});

t.test('limitGrowth fails a stream that far outgrows its claim, and measures only large claims', async (t) => {
  const mebibyte = Buffer.alloc(2 ** 20);
  const copy = (gibibytes: number, measure: () => Promise<number>) =>
    describeFailure(
      Readable.from(limitGrowth(Readable.from(Array(gibibytes * 1024).fill(mebibyte)), measure)).toArray(),
    );
  const unmeasurable = () => Promise.reject(new Error('no answer'));
  t.equal(await copy(4, unmeasurable), 'no failure');
  t.equal(await copy(6, async () => 2 ** 27), 'no failure');
  t.match(await copy(7, async () => 2 ** 27), /^VOLUME_UNUSABLE: its archive grew to/);
  t.match(await copy(5, unmeasurable), /could not be measured: no answer/);
});

t.test('cancelling a backup starts its post-backup hooks, but does not wait long for them', async (t) => {
  const { session, api, addData } = await openCluster(t);
  await addData('db');
  await addPod(
    api,
    'app',
    { 'pre/command': 'hang', 'pre/timeout': '500h', 'post/command': 'hang', 'post/timeout': '500h' },
    ['db'],
  );
  t.equal(await cancelRun(session), false);
  const clock = createManualClock();
  const run = describeFailure(runManualBackup({ ...session, clock }));
  await until(() => events.length, { equals: 1 });
  const cancelling = cancelRun(session);
  await until(() => events.length, { equals: 2 });
  await clock.advance(10_000);
  t.strictSame([await run, await cancelling], ['BACKUP_CANCELLED: the backup was cancelled', true]);
  t.hasStrict((await records()).history.lastRun, { state: 'finished', failures: ['it was cancelled'] });
});

t.test("a restore needs the space that the files took, and continues the claim's backups", async (t) => {
  const { session, api, kubelet, addData } = await openCluster(t);
  const claim = { namespace: 'default', name: 'db' };
  const restore = (newName?: string) =>
    restoreClaimFiles(session, { ...claim, newName, backup: undefined, node: undefined, to: undefined, replace: true });
  await api
    .resource(nodes)
    .patch({ name: 'one' }, mergePatch({ metadata: { annotations: { 'flotilla.dev/removed-volumes': '' } } }));
  await addData('db');
  kubelet.answer = () => ({ footprint: { bytes: 2e6, inodes: 500 }, spareBytes: 1e6 });
  await runManualBackup(session);
  await t.rejects(restore(), /needs 2.0 MB/);
  kubelet.answer = () => ({ spareInodes: 499 });
  await t.rejects(restore(), /needs 500 inodes/);
  kubelet.answer = () => ({});

  const unprotect = mergePatch({ metadata: { finalizers: null } });
  await api.resource(persistentVolumeClaims).patch(claim, unprotect);
  await api.resource(persistentVolumeClaims).delete(claim);
  await api.resource(persistentVolumes).patch({ name: 'pvc-db' }, unprotect);
  await api.resource(persistentVolumes).delete({ name: 'pvc-db' });
  await addData('db');
  await restore();
  t.type((await listClaims(session))[0]?.lastBackupMs, 'number');
  await runManualBackup(session);
  await t.resolves(restore(), 'the user need not choose between the two claims');

  await t.rejects(restore('rehearsal'), /no StorageClass/);
  const { spec } = await api.resource(persistentVolumeClaims).get({ ...claim, name: 'rehearsal' });
  t.same(spec.resources?.requests, { storage: '100Mi' });
});

t.test('probeRepository notices a repository that was replaced or has vanished', async (t) => {
  const { session, access } = await openCluster(t);
  const probe = (repositoryId = '') =>
    withRestic(access, session, (restic) => probeRepository(restic, { repositoryId, withinMs: hour }));
  t.equal(await probe((await records()).settings?.repositoryId), undefined);
  t.match(await probe(), 'is not the repository that was set up');
  rmSync(`${access.location}/config`);
  t.match(await probe(), 'this machine has no repository');
});

t.test('a manual backup ends only by a confirmed deletion, and a jump of the clock expires none', async (t) => {
  const { session, addData, backups } = await openCluster(t);
  await addData('db');
  const runs = async () => (await backups()).map((text) => text.charAt(0)).join('');
  await runExpiring(session);
  await runManualBackup(session);
  await runManualBackup(session);
  await runExpiring({ ...session, clock: { ...session.clock, wallMs: () => noon + 9_600 * hour } });
  await runExpiring(session);
  t.equal(await runs(), '1122334455');
  await runExpiring(session);
  t.equal(await runs(), '223366');
  const ids = (await listOwnBackups(session)).backups.slice(0, 1).map(({ id }) => id);
  await t.rejects(
    deleteBackups(session, { ids, includesRuns: true, confirm: () => Promise.reject(new Error('no')) }),
    /^no$/,
  );
  t.equal(await runs(), '223366');
  await deleteBackups(session, { ids, includesRuns: true, confirm: async (plan) => void t.equal(plan.length, 3) });
  t.equal(await runs(), '3366');
});

t.test('a copy is repeated once if the kubelet expects a better one', async (t) => {
  const { session, kubelet, addData } = await openCluster(t);
  await addData('db');
  kubelet.answer = () => ({ changes: 'x', whyLive: 'a file was removed', isWorthRepeating: true });
  t.match((await runManualBackup(session)).failures, [/\(a file was removed\): give its pods a backup hook/]);
  t.strictSame(events, ['read db', 'read db']);
});

t.test("the copies of a pod's claims are inconsistent if more than one of the claims changes", async (t) => {
  const { session, api, kubelet, addData } = await openCluster(t);
  for (const name of ['data', 'wal', 'other']) await addData(name);
  await addPod(api, 'db', {}, ['data', 'wal']);
  await addPod(api, 'web', {}, ['other']);
  t.strictSame(await runManualBackup(session), flawless);
  kubelet.answer = () => ({ fingerprint: String(events.length) });
  const { failures } = await runManualBackup(session);
  t.strictSame(
    failures.map((text) => /default.(\w+) may not fit/.exec(text)?.[1]),
    ['data', 'wal'],
  );
  await changeBackupPolicy(session, named('wal'), { policy: 'accept', undo: false });
  t.strictSame(await runManualBackup(session), flawless);
});

t.test('a backup fails if the owner of a shared volume is gone', async (t) => {
  const { session, api, addData } = await openCluster(t);
  await addData('db');
  await addData('link');
  const linkTo = (name: string) =>
    api
      .resource(persistentVolumes)
      .patch({ name: 'pvc-link' }, mergePatch({ metadata: { labels: { [sharedVolumeLabel]: name } } }));
  await linkTo('pvc-db');
  t.strictSame(await runManualBackup(session), flawless);
  await linkTo('pvc-gone');
  t.match((await runManualBackup(session)).failures, [/default.link was not backed up: the project that owned/]);
});
