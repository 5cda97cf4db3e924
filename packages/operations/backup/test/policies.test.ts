/**
 * Tests the error messages and the edge cases of the backup policies. `backup-decisions.test.ts` tests the main cases.
 */
import type { PersistentVolumeClaim, Pod } from '@flotilla/api';
import { day, hour, minute, noon } from '@flotilla/base/test/support/clocks';
import { describeFailure } from '@flotilla/base/test/support/bench';
import t from 'tap';
import { type Backup, type Subject, filterByCluster, parseCatalog } from '../dist/repository/catalog.js';
import { chooseClaimBackup, chooseClusterBackups } from '../dist/repository/choice.js';
import { planRetention } from '../dist/repository/retention.js';
import { parseClaimOptions, parseHook } from '../dist/schedule/hooks.js';
import { backupFindings, checkSchedule, msUntilDue, needsCleanup } from '../dist/schedule/timing.js';

const claim = (name: string, fields = {}): Subject => ({
  kind: 'claim',
  namespace: 'shop',
  name,
  uid: name,
  ...fields,
});
const backup = (id: string, run: number, subject: Subject, fields = {}): Backup => ({
  id,
  receiptId: `${id}'`,
  run,
  subject,
  clusterId: 'c',
  takenMs: noon,
  sizeBytes: 100,
  isEmpty: false,
  ...fields,
});
const [store, images] = [{ kind: 'cluster' }, { kind: 'images' }] as const;
const schedule = { interval: '24h', keep: 7, sinceMs: noon, isPaused: false };
const run = (state: 'running' | 'finished' | 'interrupted', failures: readonly string[] = []) => ({
  server: 'a',
  startedMs: noon,
  state,
  failures,
});

t.test('parseCatalog ignores restic snapshots that are malformed or were not created by Flotilla', async (t) => {
  const snapshot = (id: string, tags: string, second = 0, hostname = 'c') => ({
    id,
    hostname,
    time: `2026-06-01T12:00:0${second}Z`,
    tags: tags.split(' '),
  });
  const pair = (id: string, second: number, tags: string, cluster?: string) => [
    snapshot(id, `flotilla run=1 stream=${id} ${tags}`, second, cluster),
    snapshot(`${id}'`, `flotilla run=1 confirms=${id} bytes=1 empty=false`, second, cluster),
  ];
  const catalog = parseCatalog([
    { id: 'untagged', hostname: 'c', time: '' },
    snapshot('foreign', 'run=1'),
    snapshot('no-run', 'flotilla'),
    ...pair('unknown', 0, 'kind=future'),
    ...pair('late', 5, 'kind=images'),
    ...pair('early', 1, 'kind=claim namespace=shop name=db uid=u node=n'),
    ...pair('other', 9, 'kind=cluster', 'd'),
    snapshot('cut', 'flotilla run=1 stream=x', 0, 'd'),
  ]);
  const own = filterByCluster(catalog, 'c');
  t.strictSame(
    own.backups.map(({ id, subject }) => [id, subject]),
    [
      ['early', claim('db', { uid: 'u', node: 'n' })],
      ['late', images],
    ],
  );
  t.strictSame([own.leftovers, filterByCluster(catalog, 'd').leftovers], [[], [{ id: 'cut', clusterId: 'd', run: 1 }]]);
});

t.test("chooseClaimBackup explains in its error why a claim's backup is ambiguous or was not found", async (t) => {
  const backups = [
    backup('a1', 1, claim('db')),
    backup('a2', 2, claim('db'), { isEmpty: true }),
    backup('b1', 1, claim('each', { node: 'x' })),
    backup('b2', 1, claim('each', { node: 'y' })),
    backup('c1', 1, claim('void'), { isEmpty: true }),
    backup('d1', 1, claim('web')),
    backup('d2', 2, claim('web')),
    backup('e1', 3, claim('web', { namespace: 'other' })),
    backup('s', 3, store),
  ];
  const cases = [
    ['web', undefined, undefined, 'd2'],
    ['web', 'x', undefined, 'd2'],
    ['void', undefined, undefined, 'c1'],
    ['each', 'x', undefined, 'b1'],
    ['db', undefined, 'a2', 'a2'],
    [
      'db',
      undefined,
      undefined,
      'BACKUP_AMBIGUOUS: the newest backup of claim shop/db, a2, is empty: choose with --backup ID; the last one with files is backup a1 of 2026-06-01T12:00:00Z',
    ],
    ['db', undefined, 'a', 'BACKUP_AMBIGUOUS: several backups begin with "a": give more digits'],
    ['db', undefined, 'd1', 'BACKUP_NOT_FOUND: claim shop/db has no backup d1: see `flotilla backup list`'],
    [
      'each',
      undefined,
      undefined,
      'BACKUP_AMBIGUOUS: claim shop/each has separate data on each node: choose one with --node',
    ],
    ['each', 'z', undefined, 'BACKUP_NOT_FOUND: claim shop/each on z has no backup: see `flotilla backup list`'],
  ] as const;
  for (const [name, node, id, expected] of cases) {
    const choose = () => chooseClaimBackup(backups, { namespace: 'shop', name, node }, id).id;
    t.equal(expected.includes(':') ? await describeFailure(choose) : choose(), expected);
  }
});

t.test('chooseClusterBackups selects the claim and image backups that match the chosen store backup', async (t) => {
  const own = [1, 2, 3].flatMap((n) => [
    backup(`v${n}`, n, claim('db')),
    backup(`i${n}`, n, images),
    ...(n < 3 ? [backup(`s${n}`, n, store)] : []),
  ]);
  const both = [...own, backup('w1', 1, claim('db'), { clusterId: 'd' }), backup('t1', 1, store, { clusterId: 'd' })];
  const ids = (backups: readonly Backup[], id?: string) =>
    [chooseClusterBackups(backups, id)]
      .flatMap((one) => [one.store, ...one.others])
      .map((one) => one.id)
      .join(' ');
  t.strictSame([ids(own), ids(both, 's1'), ids(both, 't')], ['s2 v1 i1 v2 i2 v3', 's1 v1 i1', 't1 w1']);
  t.equal(
    await describeFailure(() => ids(both)),
    'BACKUP_AMBIGUOUS: the repository holds several clusters (c has backup s2 of 2026-06-01T12:00:00Z, d has backup t1 of 2026-06-01T12:00:00Z): choose with --backup ID; `flotilla backup list --repository` shows the claims of each',
  );
  t.equal(
    await describeFailure(() => ids(own, 'v1')),
    'BACKUP_NOT_FOUND: the store has no backup v1: see `flotilla backup list`',
  );
  t.equal(
    await describeFailure(() => ids([])),
    'BACKUP_NOT_FOUND: the repository has no complete backup of a Flotilla cluster',
  );
});

t.test(
  "planRetention keeps a volume's newest expired backup if that backup is more than twice as large as the backups that have not expired",
  async (t) => {
    const plan = (subject: Subject, sizes: readonly number[]) => {
      const backups = sizes.map((sizeBytes, i) =>
        backup(String(i), i, subject, { sizeBytes: sizeBytes || 1_000, isEmpty: sizeBytes === 0 }),
      );
      return planRetention({ backups, omissions: [], leftovers: [] }, { keep: 2, run: 9 }).forget.join(' ');
    };
    t.strictSame(
      [
        plan(claim('db'), [200, 100, 1]),
        plan(claim('db'), [201, 100, 1]),
        plan(claim('db'), [5, 5, 0, 0, 0]),
        plan(store, [900, 1, 1]),
      ],
      ["0 0'", '', "0 0' 2 2'", "0 0'"],
    );
    const backups = [
      backup('x', 1, claim('db', { node: 'x' })),
      backup('y', 1, claim('db', { node: 'y' })),
      backup('i', 1, images),
      backup('s', 1, store),
    ];
    const leftovers = [8, 9].map((n) => ({ id: `left${n}`, clusterId: 'c', run: n }));
    t.strictSame(planRetention({ backups, omissions: [], leftovers }, { keep: 1, run: 9 }), {
      forget: ['left8'],
      spared: [],
    });
  },
);

t.test(
  'checkSchedule requires a backup interval of 0 or at least one minute, and a retention of at least one backup',
  async (t) => {
    const check = (interval: string, keep: number) => describeFailure(() => checkSchedule({ interval, keep }));
    t.strictSame([await check('0', 1), await check('1m', 1)], ['no failure', 'no failure']);
    for (const interval of ['59s', '-1h', 'daily'])
      t.equal(
        await check(interval, 1),
        `INVALID_SCHEDULE: --interval "${interval}" is neither 0 nor a duration of 1m or more`,
      );
    for (const keep of [0, 1.5])
      t.equal(await check('1h', keep), 'INVALID_SCHEDULE: --keep must be a whole number of 1 or more');
  },
);

t.test(
  'msUntilDue handles interrupted backups and backward clock jumps, and needsCleanup detects an unfinished backup or pending hooks',
  async (t) => {
    const unableServers = { a: { atMs: noon + day, reason: '' } };
    const cases = [
      [undefined, {}, 0, Infinity],
      [{ isPaused: true }, {}, day, Infinity],
      [{ interval: '0' }, {}, day, Infinity],
      [{}, {}, hour, 23 * hour],
      [{}, {}, 2 * day, 0],
      [{}, { lastRun: run('finished') }, -10 * minute, day + 10 * minute],
      [{}, { lastRun: run('finished') }, -10 * minute - 1, 0],
      [{}, { lastRun: run('interrupted') }, minute, 9 * minute],
      [{ interval: '2m' }, { lastRun: run('running') }, minute, minute],
      [{}, { unableServers }, day + minute, 9 * minute],
      [{ interval: '2m' }, { unableServers }, day + minute, minute],
    ] as const;
    for (const [fields, history, afterMs, expected] of cases)
      t.equal(
        msUntilDue({ settings: fields && { ...schedule, ...fields }, history }, { server: 'a', nowMs: noon + afterMs }),
        expected,
        JSON.stringify([fields, history, afterMs]),
      );
    const histories = [{}, { lastRun: run('interrupted') }, { lastRun: run('running') }];
    t.strictSame(
      histories.map((history) => needsCleanup({ history, owedHooks: [] })),
      [false, false, true],
    );
    t.equal(needsCleanup({ history: {}, owedHooks: [{} as never] }), true);
  },
);

t.test(
  'backupFindings reports a backup as overdue an hour after it was due, but allows a whole backup interval while a backup is running',
  async (t) => {
    const overdue = (last: string) => [`a backup is overdue (${last})`];
    const cases = [
      [{}, day + hour, []],
      [{}, day + hour + 1, overdue('no backup has completed yet')],
      [{ lastSuccessMs: noon + hour }, day + 2 * hour, []],
      [{ lastSuccessMs: noon + hour }, 2 * day, overdue('the last complete one was taken at 2026-06-01T13:00:00Z')],
      [{ lastRun: run('running') }, 2 * day, []],
      [{ schedule: { ...schedule, interval: '10m' } }, 21 * minute, overdue('no backup has completed yet')],
      [{ schedule: { ...schedule, interval: '0' } }, day, []],
      [{ schedule: { ...schedule, isPaused: true } }, 9 * day, ['backups are paused since the restore']],
      [
        { lastRun: run('finished', ['disk full']), unableServers: { b: { atMs: 0, reason: 'unmounted' } } },
        0,
        ['a backup failed to start on b: unmounted', 'the last backup failed: disk full'],
      ],
    ] as const;
    for (const [fields, afterMs, expected] of cases)
      t.strictSame(
        backupFindings({ schedule, podsAwaitingHook: [], ...fields }, noon + afterMs).map(({ cause }) => cause),
        expected,
      );
  },
);

t.test('the error for an invalid backup annotation names the annotation and its pod or claim', async (t) => {
  const spec = { containers: [{ name: 'main' }], initContainers: [{ name: 'sidecar' }] };
  const parse = (fields: Record<string, string>, prefix = 'post.hook', phase: 'pre' | 'post' = 'post') => {
    const annotations = Object.fromEntries(
      Object.entries({ command: 'sync', ...fields }).map(([key, value]) => [
        `${prefix}.backup.velero.io/${key}`,
        value,
      ]),
    );
    return parseHook(
      { metadata: { namespace: 'shop', name: 'db', uid: 'u', annotations }, spec } as unknown as Pod,
      phase,
    );
  };
  const hook = {
    phase: 'post',
    pod: { namespace: 'shop', name: 'db', uid: 'u' },
    container: 'main',
    command: ['sync'],
    onError: 'Fail',
    timeoutMs: 30_000,
  };
  t.strictSame(parse({ container: '', timeout: '0' }), hook);
  t.strictSame(parse({ container: 'sidecar', command: '["a","b"]', 'on-error': 'Continue', timeout: '2m' }), {
    ...hook,
    container: 'sidecar',
    command: ['a', 'b'],
    onError: 'Continue',
    timeoutMs: 120_000,
  });
  t.strictSame([parse({}, 'hook'), parse({}, 'hook', 'pre')], [undefined, { ...hook, phase: 'pre' }]);
  const cases = [
    ['command', ['[', '[]', '["a",1]'], 'is not a JSON array of strings'],
    ['container', ['other'], 'names no container of the pod'],
    ['on-error', ['fail'], 'is neither Fail nor Continue'],
    ['timeout', ['10', '-1s'], 'is not a duration, such as 90s or 10m'],
  ] as const;
  for (const [field, values, problem] of cases) {
    for (const value of values)
      t.equal(
        await describeFailure(() => parse({ [field]: value })),
        `INVALID_ANNOTATION: the annotation post.hook.backup.velero.io/${field} of pod db ${problem}`,
      );
  }
  const options = (directory: string) =>
    parseClaimOptions({
      metadata: { name: 'db', annotations: { 'flotilla.dev/backup-directory': directory } },
    } as unknown as PersistentVolumeClaim);
  for (const directory of ['.dump', 'dump.']) t.strictSame(options(directory), { stopsPods: false, directory });
  for (const directory of ['', '.', '..', 'a/b'])
    t.equal(
      await describeFailure(() => options(directory)),
      'INVALID_ANNOTATION: the annotation flotilla.dev/backup-directory of claim db is not the name of a directory at the top of the volume',
    );
});
