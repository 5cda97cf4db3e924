/**
 * Tests the verification, the report and the preconditions of `flotilla chaos`. `test/e2e/failover/chaos.long.test.ts`
 * runs the real command.
 */
// The package's tests share a process, and this file is the first to load the CLI.
import '../support/home.ts';
import type { ElectionStatus } from '@flotilla/api';
import type { ClusterView } from '@flotilla/cluster/observe';
import t from 'tap';
import { chooseTargets, findDegradations } from '../../dist/chaos/preconditions.js';
import { verificationLines } from '../../dist/chaos/report.js';
import { waitLimitMs } from '../../dist/chaos/rounds.js';
import { findLostWrites, verifyHistory } from '../../dist/chaos/verify.js';

const [a, b, c] = [
  { name: 'a', revision: 10 },
  { name: 'b', revision: 12 },
  { name: 'c', revision: 13 },
] as const;
const all = [a, b, c];
const whole = { acknowledged: all, stored: all, events: all };
const noViolations = { lostWrites: [], missingEvents: [], duplicateEvents: [], reorderedEvents: [], phantomEvents: [] };

t.test(
  'verifyHistory detects lost writes and missing, duplicate, reordered and phantom watch events, without false positives',
  async (t) => {
    const movedB = { ...b, revision: 11 };
    const cases = [
      ['all is there', {}, {}],
      ['a write was stored, but its answer was lost', { acknowledged: [a, c] }, {}],
      ['an acknowledged write is gone', { stored: [a, c] }, { lostWrites: ['b'] }],
      [
        'the last write is gone with its event',
        { stored: [a, b], events: [a, b] },
        { lostWrites: ['c'], missingEvents: ['c'] },
      ],
      [
        'a write is stored at another revision',
        { stored: [a, movedB, c] },
        { lostWrites: ['b'], missingEvents: ['b'] },
      ],
      ['an event is missing', { events: [a, c] }, { missingEvents: ['b'] }],
      [
        'the event of an unacknowledged write is missing',
        { acknowledged: [a, c], events: [a, c] },
        { missingEvents: ['b'] },
      ],
      ['a resumed watch repeats events', { events: [a, b, a, b, c] }, { duplicateEvents: ['a', 'b'] }],
      ['two events are swapped', { events: [a, c, b] }, { reorderedEvents: ['b'] }],
      [
        'the watch saw a write that was rolled back',
        { acknowledged: [a, b], stored: [a, b] },
        { phantomEvents: ['c'] },
      ],
    ] as const;
    for (const [title, change, violations] of cases) {
      const {
        ok,
        acknowledgedWrites: _writes,
        watchEvents: _events,
        ...found
      } = verifyHistory({ ...whole, ...change });
      t.strictSame(found, { ...noViolations, ...violations }, title);
      t.equal(ok, Object.keys(violations).length === 0, title);
    }
  },
);

t.test('findLostWrites detects a missing name, and two writes that were acknowledged with one revision', async (t) => {
  const [stored, twin] = [['a', 'b', 'unacknowledged'], { ...b, revision: a.revision }];
  t.strictSame(findLostWrites([a, b], stored), []);
  t.strictSame(findLostWrites([a, c, twin], stored), [c, twin]);
});

t.test('the chaos report names the acknowledged writes that were lost', async (t) => {
  const lines = verificationLines(verifyHistory({ ...whole, stored: [a] }));
  t.strictSame(lines, ['Acknowledged writes that are not in the store: 2 (b, c)']);
});

t.test(
  'the chaos report has a line for each kind of consistency violation, which lists at most ten affected objects',
  async (t) => {
    const names = (length: number) => Array.from({ length }, (_, i) => String(i));
    const found = {
      lostWrites: [],
      missingEvents: names(10),
      duplicateEvents: names(11),
      reorderedEvents: ['a'],
      phantomEvents: ['b'],
    };
    t.strictSame(verificationLines({ ...found, ok: false, acknowledgedWrites: 0, watchEvents: 0 }), [
      'Watch events that never arrived: 10 (0, 1, 2, 3, 4, 5, 6, 7, 8, 9)',
      'Watch events that arrived twice: 11 (0, 1, 2, 3, 4, 5, 6, 7, 8, 9, …)',
      'Watch events that arrived out of order: 1 (a)',
      'Watch events of writes that are not in the store: 1 (b)',
    ]);
  },
);

t.test("chaos waits for a recovery for three minutes plus the cluster's leader election TTL", async (t) => {
  t.strictSame([waitLimitMs({}), waitLimitMs({ config: { electionTtlSeconds: 15 } })], [180_000, 195_000]);
});

function clusterWith(counts: { store: number; scheduler: number; controllers: number }) {
  const processes = Object.entries(counts).flatMap(([component, length]) =>
    Array.from({ length }, (_, i) => ({
      name: `${component}-${i + 1}`,
      component,
      pid: 100,
      state: 'ready',
      restarts: 0,
    })),
  );
  return { cluster: 'dev', pid: 1, ready: true, processes };
}
const replicated = clusterWith({ store: 3, scheduler: 2, controllers: 2 });
const threeMembers = clusterWith({ store: 3, scheduler: 1, controllers: 1 });

t.test(
  'chooseTargets picks the named components, or by default all components that have enough replicas',
  async (t) => {
    t.same(chooseTargets(replicated, [], ['kill']), { targets: ['store', 'scheduler', 'controllers'], skipped: [] });
    t.same(chooseTargets(replicated, ['scheduler'], ['kill']), { targets: ['scheduler'], skipped: [] });
    t.same(chooseTargets(threeMembers, [], ['partition']), { targets: ['store'], skipped: [] });
    t.throws(() => chooseTargets(replicated, ['scheduler'], ['partition']), /only the store can be partitioned/);
    t.same(chooseTargets(threeMembers, [], ['kill']), { targets: ['store'], skipped: ['scheduler', 'controllers'] });
  },
);

t.test(
  'chooseTargets rejects a cluster that is unsuitable for chaos, and suggests the command that starts a suitable one',
  async (t) => {
    const inOneProcess = { ...replicated, pid: 100 };
    const neverRestarts = { ...replicated, config: { restart: 'never' } };
    const cases = [
      [clusterWith({ store: 1, scheduler: 1, controllers: 1 }), [], 'has no replicas'],
      [clusterWith({ store: 2, scheduler: 2, controllers: 2 }), ['store'], 'needs 3 replicas of the store, and has 2'],
      [threeMembers, ['scheduler'], 'needs 2 replicas of the scheduler, and has 1'],
      [clusterWith({ store: 3, scheduler: 0, controllers: 2 }), [], 'runs without the scheduler'],
      [inOneProcess, [], 'in one process'],
      [neverRestarts, [], 'would stay dead'],
    ] as const;
    for (const [cluster, named, reason] of cases) {
      t.throws(
        () => chooseTargets(cluster, named, ['kill']),
        new RegExp(`${reason}.* up --detach --config local`),
        reason,
      );
    }
    t.doesNotThrow(() => chooseTargets(neverRestarts, [], ['pause']));
  },
);

t.test(
  'findDegradations reports unhealthy store members, processes, nodes and control plane elections, but ignores the leader elections of user workloads',
  async (t) => {
    const leading = { method: 'fenced', state: 'leading', term: 1, candidates: 2, changes: [] } as const;
    const scheduler: ElectionStatus = { ...leading, name: 'kube-scheduler', holder: 'scheduler-1' };
    const controllers: ElectionStatus = { ...leading, name: 'kube-controller-manager', holder: 'controllers-2' };
    const member = { endpoint: 'host:1', status: 'leader', term: 1, revision: 1 } as const;
    const view: ClusterView = {
      members: [member],
      elections: [scheduler, controllers],
      nodes: [],
      pods: [],
      apiAnswers: true,
    };
    const cases: readonly (readonly [Partial<ClusterView>, readonly string[]])[] = [
      [{}, []],
      [{ elections: [scheduler, controllers, { ...leading, name: 'mine', holder: 'me', state: 'overdue' }] }, []],
      [{ members: [{ ...member, status: 'down' }] }, ['member host:1 does not answer']],
      [
        {
          elections: [
            { ...scheduler, name: 'a/namesake', holder: 'scheduler-2', state: 'overdue' },
            scheduler,
            controllers,
          ],
        },
        [],
      ],
      [{ elections: [{ ...scheduler, name: 'renamed' }, controllers] }, []],
      [{ apiAnswers: false }, ['no API server answers']],
      [{ nodes: [{ name: 'node-1', ready: false }] }, ['node node-1 is not ready']],
      [{ elections: [scheduler] }, ['no replica of the controllers leads']],
      [{ elections: [{ ...scheduler, candidates: 1 }, controllers] }, ['kube-scheduler has 1 of 2 candidates']],
      [
        { elections: [{ ...scheduler, state: 'disconnected' }, controllers] },
        ['kube-scheduler has no working leader: scheduler-1 has disconnected'],
      ],
    ];
    for (const [change, expected] of cases) {
      t.strictSame(findDegradations({ running: replicated, view: { ...view, ...change }, paused: [] }), expected);
    }
    t.strictSame(findDegradations({ running: replicated, view, paused: ['store-2'] }), ['store-2 is paused']);
    const starting = {
      ready: false,
      processes: replicated.processes.map((one) => (one.name === 'store-1' ? { ...one, state: 'waiting' } : one)),
    };
    t.strictSame(
      findDegradations({
        running: starting,
        view: { ...view, members: [{ ...member, status: 'no leader' }] },
        paused: [],
      }),
      ['it is still starting', 'store-1 is not ready (waiting)', 'member host:1 has no leader'],
    );
  },
);
