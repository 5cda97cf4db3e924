/**
 * Tests the pure decisions behind backups: the catalog, retention, the choice of a backup to restore, stale locks,
 * scheduling, status findings, and hook annotations.
 */
import type { PersistentVolumeClaim, Pod } from '@flotilla/api';
import t from 'tap';
import { redactSecrets, sshDestination } from '../dist/repository/access.js';
import { type Backup, type Subject, parseCatalog, receiptTags, streamTags } from '../dist/repository/catalog.js';
import { chooseClaimBackup, chooseClusterBackups } from '../dist/repository/choice.js';
import { chooseDataPart } from '../dist/repository/check.js';
import { planUnlock } from '../dist/repository/locks.js';
import { planRetention } from '../dist/repository/retention.js';
import { groupBySharedPods, parseClaimOptions, parseHook } from '../dist/schedule/hooks.js';
import type { BackupHistory, BackupRun } from '../dist/schedule/records.js';
import { backupFindings, checkSchedule, maxWaitMs, msUntilDue } from '../dist/schedule/timing.js';

const [minute, hour] = [60_000, 3_600_000];
const claim = (name: string, uid = name): Subject => ({ kind: 'claim', namespace: 'default', name, uid });
const subjects: Readonly<Record<string, Subject>> = {
  s: { kind: 'cluster' },
  i: { kind: 'images' },
  a: claim('a'),
  b: claim('b'),
  A: claim('a', 'created-again'),
};

/**
 * Builds backups from a compact notation. For example, `a3:50` is the backup with ID `a3` of claim `a` in run 3, with a
 * size of 50 bytes. A size of 0 marks the backup as empty.
 */
function backups(text: string, clusterId = 'one'): readonly Backup[] {
  return text.split(' ').map((word) => {
    const [id = '', size = '100'] = word.split(':');
    const subject = subjects[id.charAt(0)] ?? claim('other');
    const sizes = { sizeBytes: Number(size) || 100, isEmpty: size === '0' };
    return { id, receiptId: `receipt-${id}`, clusterId, run: Number(id.slice(1)), takenMs: 0, subject, ...sizes };
  });
}

const ids = (list: readonly { readonly id: string }[]): string => list.map(({ id }) => id).join(' ');

void t.test(
  'parseCatalog counts a restic snapshot as a backup only if a second snapshot confirms it as complete, and orders backups by run number, not time',
  async (t) => {
    const snapshot = (id: string, time: string, tags: readonly string[]) => ({ id, time, hostname: 'one', tags });
    const label = (run: number) => ({ run, streamId: `stream${run}` });
    const receipt = (run: number) =>
      snapshot(`r${run}`, '2026', receiptTags({ sizeBytes: 7, isEmpty: false }, label(run)));
    const catalog = parseCatalog([
      snapshot('second', '2026', streamTags(claim('a'), label(2))),
      snapshot('first', '2999', streamTags(claim('a'), label(1))),
      snapshot('truncated', '2026', streamTags(claim('a'), label(3))),
      snapshot('foreign', '2026', ['run=1']),
      ...[1, 2, 4].map(receipt),
    ]);
    t.equal(ids(catalog.backups), 'first second');
    t.match(catalog.backups[0], { subject: claim('a'), sizeBytes: 7, isEmpty: false, receiptId: 'r1' });
    t.equal(ids(catalog.leftovers), 'truncated r4');
  },
);

void t.test(
  'planRetention keeps the newest backups of the store and of each volume, and also the last backup from before a volume lost its data',
  async (t) => {
    const cases = [
      ['keeps the newest two of each subject', 's1 a1 s2 a2 s3 a3', 's1 a1', ''],
      ['keeps the backups of a claim that is lost or failing now', 'a1 b1 b2 b3 b4', 'b1 b2', ''],
      ['keeps the backups of a claim that was deleted and created again', 'a1 A2 A3 A4', 'A2', ''],
      ['keeps the last backup with files of a volume that was emptied', 'a1 a2 a3:0 a4:0 a5:0', 'a1 a3', 'a2'],
      ['keeps the last large backup of a volume that lost most of its data', 'a1:900 a2:40 a3:40 a4:41', 'a2', 'a1'],
      ['lets that backup go once the volume has grown again', 'a1:900 a3:40 a4:500', 'a1', ''],
    ] as const;
    for (const [title, present, forgotten, spared] of cases) {
      const plan = planRetention({ backups: backups(present), omissions: [], leftovers: [] }, { keep: 2, run: 9 });
      t.same(
        [plan.forget, ids(plan.spared)],
        [forgotten.split(' ').flatMap((id) => [id, `receipt-${id}`]), spared],
        title,
      );
    }
    const { forget } = planRetention(
      { backups: backups('a1'), omissions: [], leftovers: backups('a2 a3') },
      { keep: 1, run: 3 },
    );
    t.same(forget, ['a2'], 'removes what earlier runs left unconfirmed, and lets none of it displace a backup');
  },
);

void t.test(
  'a restore chooses the newest backup or the requested one, and refuses to guess if the choice is ambiguous',
  async (t) => {
    const choose = (text: string, id?: string): string =>
      chooseClaimBackup(backups(text), { namespace: 'default', name: 'a' }, id).id;
    t.equal(choose('a1 a2 b3'), 'a2', "is the claim's newest");
    t.equal(choose('a1 a2', 'a1'), 'a1', 'is an older one if that is asked for');
    t.throws(() => choose('a1 b1', 'b1'), { code: 'BACKUP_NOT_FOUND' }, "is never another claim's");
    t.throws(
      () => choose('a1 a2:3400000 A3:20'),
      /claim 1 of 2: backup a2 of 1970-01-01T00:00:00Z, 3.4 MB\n +claim 2 of 2: backup A3 of .*, 20 B$/,
      'is not guessed among claims of one name',
    );
    t.equal(choose('a1 A2', 'a1'), 'a1');
    t.throws(() => choose('a1 a2:0'), /a2, is empty.*backup a1/, 'is not silently an empty one');

    t.match(chooseClusterBackups(backups('i1 s1 a1 i2 a2')), { store: { id: 's1' } });
    t.equal(
      ids(chooseClusterBackups(backups('i1 s1 a1 i2 a2')).others),
      'i1 a1 a2',
      'includes claims of a run that was cut off',
    );
    t.equal(ids(chooseClusterBackups(backups('a1 s1 a2 s2'), 's1').others), 'a1', 'has the claims of an older store');
    const shared = [...backups('a1 s1'), ...backups('a2 s2', 'two')];
    t.throws(() => chooseClusterBackups(shared), /several clusters/, 'is not guessed among two clusters');
    t.equal(ids(chooseClusterBackups(shared, 's1').others), 'a1');
  },
);

void t.test("planUnlock removes restic's locks only if all of them are stale", async (t) => {
  const programs = new Map([
    [1, 'restic'],
    [2, 'postgres'],
  ]);
  const observer = { nowMs: hour, hostname: 'here', programName: (pid: number) => programs.get(pid) };
  const lock = (hostname: string, pid: number, ageMs = minute) => ({
    hostname,
    pid,
    time: new Date(hour - ageMs).toISOString(),
  });
  t.same(planUnlock([lock('here', 3)], observer), ['unlock'], 'its process is gone');
  t.same(planUnlock([lock('here', 2)], observer), ['unlock', '--remove-all'], 'another program has its pid');
  t.same(planUnlock([lock('there', 3, 31 * minute)], observer), ['unlock'], 'it was not renewed for half an hour');
  t.equal(planUnlock([lock('here', 1)], observer), undefined, 'its restic runs');
  t.equal(planUnlock([lock('here', 2), lock('there', 3)], observer), undefined, 'another machine may be at work');
});

const schedule = { interval: '24h', keep: 7, sinceMs: 0, isPaused: false };
const lastRun = (startedMs: number, state: BackupRun['state'] = 'finished', ...failures: string[]): BackupHistory => ({
  lastRun: { server: 'a', startedMs, state, failures },
});

void t.test(
  'msUntilDue schedules the next backup from the interval, the last run and earlier failures, and never while backups are paused',
  async (t) => {
    const nowMs = 30 * hour;
    const unable = { unableServers: { a: { atMs: nowMs - minute, reason: '' } } };
    const cases = [
      ['one interval after the set-up', {}, { sinceMs: 29 * hour }, {}, 23 * hour],
      ['one interval after the last one', lastRun(10 * hour), {}, {}, 4 * hour],
      ['ten minutes after an interrupted one', lastRun(nowMs - minute, 'interrupted'), {}, {}, 9 * minute],
      ['later on a server that could not open the repository', unable, {}, {}, 9 * minute],
      ['at once on the other servers', unable, {}, { server: 'b' }, 0],
      ['at once if the last one claims to be from the future', lastRun(999 * hour), {}, {}, 0],
      [
        'by the monotonic clock if this server saw the last one',
        lastRun(999 * hour),
        {},
        { sinceLastRunMs: hour },
        23 * hour,
      ],
      ['never with the interval 0', {}, { interval: '0' }, {}, Infinity],
      ['never while backups are paused', {}, { isPaused: true }, {}, Infinity],
    ] as const;
    for (const [title, history, change, observed, expected] of cases)
      t.equal(
        msUntilDue({ settings: { ...schedule, ...change }, history }, { server: 'a', nowMs, ...observed }),
        expected,
        title,
      );
  },
);

void t.test(
  'backupFindings reports overdue and failed backups, but not one that has only just become due or is still running',
  async (t) => {
    const problems = (history: BackupHistory, nowMs: number): string =>
      backupFindings({ schedule, podsAwaitingHook: [], ...history }, nowMs)
        .map(({ cause }) => cause)
        .join('\n');
    t.equal(problems({ lastSuccessMs: hour }, 25.5 * hour), '', 'nothing while a backup is just due');
    t.match(
      problems({ lastSuccessMs: hour }, 27 * hour),
      /^a backup is overdue \(the last complete one was taken at 1970/,
    );
    t.match(problems({}, 27 * hour), /overdue \(no backup has completed yet/);
    t.equal(problems(lastRun(24 * hour, 'running'), 27 * hour), '', 'nothing while a long backup runs');
    t.equal(problems(lastRun(hour, 'finished', 'why'), hour), 'the last backup failed: why');
    t.match(problems({ unableServers: { b: { atMs: 0, reason: 'why' } } }, hour), 'failed to start on b: why');
  },
);

void t.test(
  "parseHook reads Velero's hook annotations with Velero's defaults, and rejects invalid values",
  async (t) => {
    const parse = (fields: Readonly<Record<string, string>>, prefix = 'pre.') => {
      const annotations = Object.fromEntries(
        Object.entries(fields).map(([key, value]) => [`${prefix}hook.backup.velero.io/${key}`, value]),
      );
      const spec = { containers: [{ name: 'first' }, { name: 'second' }] };
      return parseHook({ metadata: { name: 'p', annotations }, spec } as unknown as Pod, 'pre');
    };
    t.has(parse({ command: '/a b' }), { command: ['/a b'], container: 'first', onError: 'Fail', timeoutMs: 30_000 });
    t.has(parse({ command: '["a", "b"]', container: 'second', 'on-error': 'Continue', timeout: '2m' }), {
      command: ['a', 'b'],
      container: 'second',
      onError: 'Continue',
      timeoutMs: 2 * minute,
    });
    t.ok(parse({ command: 'a' }, ''), 'annotations without a phase are a pre-backup hook');
    t.equal(parse({ command: 'a' }, 'post.'), undefined);
    for (const wrong of [{ command: '["a"' }, { container: 'third' }, { 'on-error': 'fail' }, { timeout: '300' }])
      t.throws(
        () => parse({ command: 'a', ...wrong }),
        { code: 'INVALID_ANNOTATION' },
        `${JSON.stringify(wrong)} is refused`,
      );
  },
);

void t.test("parseClaimOptions accepts only a top-level directory name as a claim's backup directory", async (t) => {
  const parse = (value: string) =>
    parseClaimOptions({
      metadata: { name: 'c', annotations: { 'flotilla.dev/backup-directory': value } },
    } as unknown as PersistentVolumeClaim);
  t.same(parse('.backup'), { stopsPods: false, directory: '.backup' });
  for (const wrong of ['', '.', '..', 'a/b', '/a']) t.throws(() => parse(wrong), { code: 'INVALID_ANNOTATION' });
});

void t.test('groupBySharedPods puts claims that share a pod into the same backup group', async (t) => {
  const claims = [['p'], ['q'], [], ['r'], ['p', 'q']].map((podUids, index) => ({ podUids, index }));
  t.same(
    groupBySharedPods(claims).map((group) => group.map(({ index }) => index)),
    [[2], [3], [0, 1, 4]],
  );
});

void t.test(
  "redactSecrets hides a repository's secrets, and sshDestination parses both of restic's SFTP notations",
  async (t) => {
    const access = { password: 'hunter2', env: { AWS_SECRET_ACCESS_KEY: 'abc', AWS_DEFAULT_REGION: 'eu' } };
    t.equal(redactSecrets('hunter2 abc eu rest:https://me:pw@host/', access), '*** *** eu rest:https://me:***@host/');
    t.same(sshDestination('sftp:me@host:/srv/repo'), ['me@host']);
    t.same(sshDestination('sftp://me@[::1]:2222//srv/repo'), ['-p', '2222', '-l', 'me', '::1']);
  },
);

void t.test('planRetention keeps the last consistent copy, and the last backups of weeks and months', async (t) => {
  const kept = (all: readonly Backup[], policy: object = {}): string => {
    const { forget } = planRetention({ backups: all, omissions: [], leftovers: [] }, { keep: 1, run: 99, ...policy });
    return ids(all.filter(({ id }) => !forget.includes(id)));
  };
  for (const outcome of ['consistent', undefined] as const)
    t.equal(
      kept(backups('a1 a2 a3 a4').map((one) => ({ ...one, outcome: one.run > 2 ? 'changed' : outcome }))),
      'a2 a4',
    );
  const dated = (names: string, days: string) =>
    backups(names).map((one, index) => ({ ...one, takenMs: Date.parse(`2026-${days.split(' ')[index]}`) }));
  // June 7 is a Sunday.
  const daily = dated('a1 a2 a3 a4 a5 a6 a7', '02-01 02-28 05-20 06-06 06-07 06-08 06-09');
  t.equal(kept(daily, { keepWeekly: 2 }), 'a5 a7');
  t.equal(kept(daily, { keepMonthly: 3 }), 'a2 a3 a7');
  t.equal(kept(dated('s1 a1 s2 a2', '06-07 06-08 06-09 06-09'), { keepWeekly: 2 }), 's1 a1 s2 a2');
});

void t.test('chooseDataPart finishes a round before it adapts the number of parts to the size', async (t) => {
  t.strictSame(chooseDataPart(undefined, 0), { index: 1, count: 1 });
  t.strictSame(chooseDataPart({ index: 1, count: 2 }, 1e12), { index: 2, count: 2 });
  t.strictSame(chooseDataPart({ index: 2, count: 2 }, 1e12), { index: 1, count: 30 });
});

void t.test('a schedule with a time of day starts backups at that time', async (t) => {
  for (const [title, interval, lastHours, nowHours, dueInHours, alignedHours] of [
    ['the first backup', '48h', undefined, 1, 2, 0],
    ['after a scheduled backup', '24h', 3, 4, 23, 0],
    ['after a manual backup', '24h', 15, 15, 12, 0],
    ['after a missed backup', '24h', 3, 30, 0, 0],
    ['several times a day', '6h', 3.1, 4, 5, 0],
    ['every other day', '48h', 3.1, 4, 47, 0],
    ['after the time was changed', '24h', 1, 12, 15, 12],
  ] as const) {
    const settings = { interval, at: '03:00', keep: 1, sinceMs: 0, alignedMs: alignedHours * hour, isPaused: false };
    const lastRun =
      lastHours && ({ server: 'a', startedMs: lastHours * hour, state: 'finished', failures: [] } as const);
    t.equal(
      msUntilDue({ settings, history: { lastRun } }, { server: 'a', nowMs: nowHours * hour }),
      dueInHours * hour,
      title,
    );
  }
  for (const wrong of [{ at: '24:00' }, { at: '03:00', interval: '7h' }, { keepWeekly: -1 }, { maxWait: '0' }])
    t.throws(() => checkSchedule({ interval: '24h', keep: 1, ...wrong }), { code: 'INVALID_SCHEDULE' });
});

void t.test('by default, a backup waits for a namespace for half the interval, but at most an hour', async (t) => {
  t.strictSame(
    ['0', '24h', '10m', '1m'].map((interval) => maxWaitMs({ interval, keep: 1 }) / minute),
    [60, 60, 5, 1],
  );
});

void t.test('planRetention lets no changed, partial, empty or small copy displace the last good one', async (t) => {
  const [good, changed, partial] = [
    { outcome: 'consistent' },
    { outcome: 'changed', caveat: 'files-changed' },
    { outcome: 'consistent', caveat: 'partial', isAccepted: true },
  ] as const;
  const cases = [
    ['a1 a2 a3 a4:0 a5:0', [good, good, changed, good, good]],
    ['a1 a2 a3 a4', [good, good, partial, partial]],
    ['a1:900 a2:900 a3:900 a4:40 a5:40', [good, good, changed, good, good]],
    ['a1:900 a2:900 a3:40 a4:900 a5:900', [good, good, good, changed, changed]],
  ] as const;
  for (const [names, marks] of cases) {
    const all = backups(names).map((one, index) => ({ ...one, ...marks[index] }));
    const { forget } = planRetention({ backups: all, omissions: [], leftovers: [] }, { keep: 2, run: 9 });
    t.strictSame(forget, ['a1', 'receipt-a1'], names);
  }
});

void t.test(
  'an inconsistent copy displaces no consistent one, and is restored only if named or accepted',
  async (t) => {
    const all = backups('a1 a2 a3 a4').map((one): Backup => (one.run > 2 ? { ...one, outcome: 'changed' } : one));
    t.strictSame(planRetention({ backups: all, omissions: [], leftovers: [] }, { keep: 2, run: 9 }).forget, []);
    const name = { namespace: 'default', name: 'a' };
    t.equal(chooseClaimBackup(all, name).id, 'a2');
    t.equal(chooseClaimBackup(all, name, 'a3').id, 'a3');
    t.equal(chooseClaimBackup(all, name, undefined, [{ uid: 'a', backupPolicy: 'accept' }]).id, 'a4');
    t.throws(() => chooseClaimBackup(all.slice(2), name), /no consistent backup: --backup a4/);
  },
);

void t.test('a partial copy that was not accepted displaces no complete one', async (t) => {
  const all = backups('a1 a2 a3 a4').map((one): Backup => (one.run > 2 ? { ...one, caveat: 'partial' } : one));
  t.strictSame(planRetention({ backups: all, omissions: [], leftovers: [] }, { keep: 2, run: 9 }).forget, []);
});

void t.test('a partial copy is restored only if named or accepted', async (t) => {
  const all = backups('a1 a2').map((one): Backup => (one.run > 1 ? { ...one, caveat: 'partial' } : one));
  const name = { namespace: 'default', name: 'a' };
  t.equal(chooseClaimBackup(all, name).id, 'a1');
  t.equal(chooseClaimBackup(all, name, 'a2').id, 'a2');
  t.equal(chooseClaimBackup(all, name, undefined, [{ uid: 'a', backupPolicy: 'accept' }]).id, 'a2');
  t.throws(() => chooseClaimBackup(all.slice(1), name), /--backup a2/);
});
