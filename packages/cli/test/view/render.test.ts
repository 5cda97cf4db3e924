/**
 * Tests how the CLI renders the state of a cluster: the full tables, the list of changes between two views, and the
 * live summary that has to fit the terminal.
 */
import type { ElectionStatus } from '@flotilla/api';
import type { ClusterView } from '@flotilla/cluster/observe';
import t from 'tap';
import { renderChanges, renderView, scheduledBetween } from '../../dist/view/render.js';
import { renderSummary } from '../../dist/view/summary.js';

const pod = { name: 'web-1', namespace: 'default', status: 'Running', ready: true, node: 'n1', address: '127.1.0.1' };

const today = (hours: number): string => new Date(new Date().setHours(hours, 0, 0)).toISOString();
const scheduler: ElectionStatus = {
  name: 'kube-scheduler',
  method: 'fenced',
  holder: 'scheduler-1',
  state: 'leading',
  term: 7,
  changes: [
    { time: today(11), holder: 'scheduler-1' },
    { time: today(10), holder: 'scheduler-2' },
  ],
};

const view: ClusterView = {
  members: [
    { endpoint: '127.0.0.1:1', status: 'leader', term: 2, revision: 10 },
    { endpoint: '127.0.0.1:2', status: 'follower', term: 2, revision: 10 },
  ],
  elections: [scheduler],
  nodes: [{ name: 'n1', ready: true }],
  pods: [pod],
  apiAnswers: true,
};

const terminal = {
  cluster: 'local',
  rows: 24,
  columns: 80,
  footer: ['kubectl get pods'],
  scheduledPerSecond: 0,
  processes: ['store', 'apiserver', 'scheduler', 'controllers', 'dns', 'kubelet', 'proxy'].flatMap((component) =>
    [1, 2].map((i) => ({ name: `${component}-${i}`, component, pid: i, state: 'ready', restarts: 0 })),
  ),
};

void t.test('renderView prints tables of the store members, processes, elections, nodes and pods', (t) => {
  const processes = [{ name: 'store-1', component: 'store', pid: 7, state: 'ready', restarts: 1 }];
  t.equal(
    renderView(view, processes),
    `MEMBER        STATE      TERM   REVISION
127.0.0.1:1   leader     2      10
127.0.0.1:2   follower   2      10

PROCESS   STATE   PID   RESTARTS
store-1   ready   7     1

ELECTION         LEADER        RECENT CHANGES
kube-scheduler   scheduler-1   11:00:00 scheduler-1, 10:00:00 scheduler-2

NODE   STATE
n1     Ready

PODS   WITHOUT A NODE
1      0

POD             STATUS    READY   NODE   ADDRESS
default/web-1   Running   yes     n1     127.1.0.1`,
  );
  t.match(renderView({ ...view, apiAnswers: false }, []), /no API server answers/);
  t.end();
});

void t.test('renderChanges reports only what changed between two views of the cluster', (t) => {
  t.same(renderChanges(view, view), []);
  const after: ClusterView = {
    ...view,
    members: [
      { endpoint: '127.0.0.1:1', status: 'down', term: 0, revision: 0 },
      { endpoint: '127.0.0.1:2', status: 'leader', term: 3, revision: 11 },
    ],
    elections: [{ ...scheduler, holder: 'scheduler-2' }],
    nodes: [{ name: 'n1', ready: false }],
    pods: [
      { ...pod, name: 'web-2', status: 'Pending', ready: false, node: '' },
      { ...pod, name: 'web-3', status: 'Error', ready: false },
    ],
  };
  t.same(renderChanges(view, { ...view, pods: [{ ...pod, ready: false }] }), ['pod default/web-1: Running on n1']);
  t.same(renderChanges(view, after), [
    'member 127.0.0.1:1 is down',
    'member 127.0.0.1:2 is leader of term 3',
    'kube-scheduler is led by scheduler-2',
    'node n1 is not ready',
    'pod default/web-3: Error on n1',
    'pod default/web-1 is gone',
  ]);
  const away = { ...view, apiAnswers: false, elections: [], nodes: [], pods: [] };
  t.same(renderChanges(view, away), ['no API server answers'], 'what cannot be seen is not called gone');
  t.end();
});

t.test('renderChanges reports that a store member has no leader', async (t) => {
  const member = { endpoint: '127.0.0.1:2', status: 'no leader', term: 3, revision: 11 } as const;
  t.same(renderChanges(view, { ...view, members: [member] }), ['member 127.0.0.1:2 has no leader']);
});

void t.test('the cluster view shows how many pods are unscheduled, and how many are scheduled per second', (t) => {
  const waiting = { ...pod, status: 'Pending', ready: false, node: '', address: '' };
  const named = (one: typeof pod, ...names: readonly string[]) => names.map((name) => ({ ...one, name }));
  const before: ClusterView = { ...view, pods: [...named(pod, 'a'), ...named(waiting, 'b', 'c', 'd')] };
  const after: ClusterView = { ...view, pods: [...named(pod, 'a', 'b', 'c', 'new'), ...named(waiting, 'd', 'e')] };
  t.equal(scheduledBetween(before, after), 3);
  t.match(renderView(after, []), /PODS +WITHOUT A NODE\n6 +2\n/);
  const text = renderSummary(after, { ...terminal, scheduledPerSecond: 2.6 }).join('\n');
  t.match(text, /pods +4\/6 ready +2 without a node, 3 scheduled per second\n/);
  t.end();
});

void t.test('renderSummary prints one status line for each component', (t) => {
  t.equal(
    renderSummary(view, terminal).join('\n'),
    `Cluster local: all is well

store         2/2 ready
apiserver     2/2 ready
scheduler     2/2 ready   scheduler-1 leads since 11:00:00, after scheduler-2
controllers   2/2 ready
dns           2/2 ready
kubelet       2/2 ready
proxy         2/2 ready
nodes         1/1 ready
pods          1/1 ready

default/web-1   Running   n1   127.1.0.1

kubectl get pods`,
  );
  t.end();
});

void t.test(
  'renderSummary fits the terminal, lists problems first, and never truncates the suggested command in the footer',
  (t) => {
    const crashing = { ...pod, name: 'crashing', status: 'CrashLoopBackOff', ready: false };
    const done = { ...pod, name: 'done', status: 'Completed', ready: false };
    const crowded = {
      ...view,
      pods: [...Array.from({ length: 1000 }, (_, i) => ({ ...pod, name: `web-${i}` })), done, crashing],
    };
    const processes = terminal.processes.map((one) => (one.name === 'dns-2' ? { ...one, state: 'waiting' } : one));
    const footer = [`export KUBECONFIG=${'/long'.repeat(20)}`];
    const options = { ...terminal, processes, footer };
    const lines = renderSummary(crowded, options);
    t.same(lines.slice(0, 3), [
      'Cluster local: 2 problems',
      '! dns-2 is not ready (waiting)',
      '! pod default/crashing is not ready (CrashLoopBackOff)',
    ]);
    const [, longProblem] = renderSummary(
      { ...view, pods: [{ ...crashing, name: `${'long-'.repeat(20)}x7k2p` }] },
      terminal,
    );
    t.match(longProblem, /^(?=.{80}$)! pod default\/long-.*….*x7k2p is not ready \(CrashLoopBackOff\)$/);
    t.match(lines.join('\n'), /\n\ndefault\/crashing [^]*web-4 .*\n… and 996 more\n/);
    for (const size of [
      { rows: 24, columns: 80 },
      { rows: 8, columns: 30 },
    ]) {
      const shown = renderSummary(crowded, { ...options, ...size });
      t.equal(
        shown.reduce((sum, line) => sum + (Math.ceil(line.length / size.columns) || 1), 0),
        size.rows,
      );
      t.same(shown.slice(-1), footer);
    }
    t.end();
  },
);

t.test("renderView does not pass control characters in a pod's status on to the terminal", async (t) => {
  t.notMatch(renderView({ ...view, pods: [{ ...pod, status: '\x1b[2JRunning' }] }, []), '\x1b');
});

t.test(
  'renderChanges and renderSummary show only a pod count when the cluster has too many pods to watch',
  async (t) => {
    const large = (count: number): ClusterView => ({ ...view, pods: [], counted: { pods: count } });
    t.same(renderChanges(view, large(900)), ['pods: 900'], 'none is called gone');
    t.same(renderChanges(large(900), large(900)), []);
    t.same(renderChanges(large(900), view), ['pods: 1']);
    const text = renderSummary(large(900), terminal).join('\n');
    t.match(text, /^Cluster local: the components are well\n[^]*nodes +1\/1 ready\npods +900 +too many to follow/);
  },
);

t.test(
  'the cluster view never shows a dead or hung leader as leading, and reports the missing leader as a problem',
  async (t) => {
    const killed = terminal.processes.map((one) =>
      one.name === 'scheduler-1' ? { ...one, pid: undefined, state: 'waiting' } : one,
    );
    const cases = {
      "the leader's process was killed": { election: scheduler, processes: killed },
      "the leader's process has restarted, but its old lease has not expired": {
        election: { ...scheduler, state: 'disconnected' },
        processes: terminal.processes,
      },
      'it hangs': { election: { ...scheduler, state: 'overdue' }, processes: terminal.processes },
      "the disconnected leader is a user's program": {
        election: { ...scheduler, name: 'mine', state: 'disconnected' },
        processes: terminal.processes,
      },
      "the leader's lease has expired": {
        election: { ...scheduler, holder: '', state: 'vacant' },
        processes: terminal.processes,
      },
    } as const;
    for (const [title, { election, processes }] of Object.entries(cases)) {
      const seen = { ...view, elections: [election] };
      const text = renderSummary(seen, { ...terminal, processes }).join('\n');
      t.notMatch(text, /is well|scheduler-1 leads/, title);
      t.match(text, new RegExp(`! ${election.name} has no (working )?leader[^]*nobody leads`), title);
      t.match(renderView(seen, processes), new RegExp(`\n${election.name} +nobody`), title);
    }
    const ended = { ...scheduler, name: 'mine', holder: '', state: 'vacant' } as const;
    t.match(renderSummary({ ...view, elections: [ended] }, terminal)[0], 'all is well', "a user's program may end");
    const theirs = renderSummary({ ...view, elections: [{ ...scheduler, name: 'mine' }] }, terminal).join('\n');
    t.match(theirs, /\nelection +mine: scheduler-1 leads since 11:00:00/);
  },
);

t.test('renderSummary lists root causes before their effects, and uses at most four lines for problems', async (t) => {
  const top = (change: Partial<ClusterView>, more: object = {}) =>
    renderSummary({ ...view, ...change }, { ...terminal, ...more })
      .join('\n')
      .split('\n\n')[0]
      ?.split('\n');
  const down = { endpoint: 'm', status: 'down', term: 0, revision: 0 } as const;
  const pods = ['Succeeded', 'Terminating', 'Pending'].map((status) => ({ ...pod, status, ready: false, node: '' }));
  const nodes = [{ name: 'n1', ready: false }];
  const causes = ['! the store has no leader', '! no API server answers', '! member m does not answer'];
  t.strictSame(top({ members: [down], apiAnswers: false, nodes }), [
    'Cluster local: 4 problems',
    ...causes,
    '! node n1 is not ready',
  ]);
  t.strictSame(top({ members: [down], apiAnswers: false, nodes, pods }), [
    'Cluster local: 5 problems',
    ...causes,
    '… and 2 more',
  ]);
  t.strictSame(top({ pods }), ['Cluster local: 1 problem', '! pod default/web-1 has no node']);
  t.strictSame(
    top({ pods: [{ ...pod, status: 'Pending', ready: false }] })?.[1],
    '! pod default/web-1 is not ready (Pending)',
  );
  t.strictSame(
    [22, 21].map((columns) => top({ nodes }, { columns })),
    [
      ['Cluster local: 1 prob…', '! node n1 is not ready'],
      ['Cluster local: 1 pro…', '! node n1 … not ready'],
    ],
  );
});

t.test(
  "renderSummary shows each component's restart count and leader, and lists pods only if the terminal has three rows to spare",
  async (t) => {
    const picture = (change: Partial<ClusterView>, more: object = {}) =>
      renderSummary({ ...view, ...change }, { ...terminal, ...more }).join('\n');
    const processes = [1, 2].map((restarts) => ({
      name: `s${restarts}`,
      component: 'scheduler',
      pid: 1,
      state: restarts === 1 ? 'ready' : 'waiting',
      restarts,
    }));
    const change = (holder: string) => ({ time: new Date(2020, 2, 4, 5, 6, 7).toISOString(), holder });
    const leading = (election: object) =>
      /^scheduler +1\/2 ready +3 restarts, (.*)/m.exec(
        picture({ elections: [{ ...scheduler, holder: 'a', ...election }] }, { processes, columns: 200 }),
      )?.[1];
    t.strictSame(
      [
        { changes: [] },
        { changes: [change('a')] },
        { changes: ['a', '', 'b', 'c'].map(change) },
        { state: 'vacant', changes: [] },
        { state: 'vacant', changes: ['', 'a', 'b'].map(change) },
      ].map(leading),
      [
        'a leads',
        'a leads since Mar 04 05:06:07',
        'a leads since Mar 04 05:06:07, after b, c',
        'nobody leads',
        'nobody leads, after a, b',
      ],
    );
    t.match(
      renderView({ ...view, elections: [{ ...scheduler, state: 'overdue', changes: [change('')] }] }, []),
      /nobody \(scheduler-1 is overdue\) +Mar 04 05:06:07 nobody\n/,
    );
    t.match(picture({ nodes: [], counted: { nodes: 600 } }), /\nnodes +600 +too many to follow/);
    t.notMatch(picture({ apiAnswers: false }), /^(nodes|pods) /m);
    t.match(picture({ pods: [] }), /ready\n\nkubectl get pods$/);
    t.strictSame(
      [15, 16].map((rows) => picture({}, { rows }).includes('default/web-1')),
      [false, true],
    );
  },
);

t.test(
  'renderView omits empty tables, and renderChanges reports when the API server, store members, nodes and pods reappear',
  async (t) => {
    t.match(
      renderView({ ...view, elections: [], pods: [], nodes: [{ name: 'n1', ready: false }] }, []),
      /10\n\nNODE +STATE\nn1 +NotReady$/,
    );
    const store = { ...scheduler, name: 'store', method: 'raft' } as const;
    const empty = { ...view, members: [], elections: [], nodes: [], pods: [] };
    t.strictSame(renderChanges({ ...empty, members: view.members, apiAnswers: false }, view), ['the API answers']);
    t.strictSame(renderChanges(empty, { ...view, elections: [store, { ...scheduler, state: 'vacant' }] }), [
      'member 127.0.0.1:1 is leader of term 2',
      'member 127.0.0.1:2 is follower',
      'kube-scheduler is led by nobody',
      'node n1 is Ready',
      'pod default/web-1: Running, ready on n1',
    ]);
  },
);
