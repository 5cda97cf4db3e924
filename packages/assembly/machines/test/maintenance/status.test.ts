/** Tests the problems that `flotilla status` detects in a cluster of machines. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { spawn } from 'node:child_process';
import { type Finding, configMaps } from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { create } from '@flotilla/api-client/test/support/objects';
import { createManualClock } from '@flotilla/base';
import { day, hour, minute, noon } from '@flotilla/base/test/support/clocks';
import { type RunningCluster, isPaused, processIdentity, writeMachineRecord, writeRunning } from '@flotilla/cluster';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import type { MemberReport } from '../../dist/components/reports.js';
import { clusterStatus, machineStatus } from '../../dist/maintenance/status.js';
import { addFirewallCommands } from '../../dist/status/firewall-remedies.js';
import {
  type NodeFacts,
  addNode,
  createContext,
  createPki,
  serverRecord,
  signal,
  workerRecord,
} from '../support/bench.ts';
import { serveScriptedApi } from '../support/scripted-api.ts';

interface Facts {
  readonly nodes?: Record<string, NodeFacts>;
  readonly report?: Record<string, string>;
  readonly schedule?: Record<string, string>;
  readonly members?: readonly MemberReport[];
  /** The leader elections that the fake API server returns. Null makes that request fail. */
  readonly elections?: readonly object[] | null;
  /** The findings that the fake API server returns. Default: the server is too old to provide findings. */
  readonly served?: readonly Finding[] | 'hangs';
}

const leaders = ['kube-scheduler', 'kube-controller-manager'].map((name) => ({ name, holder: 'a', state: 'leading' }));
let given: Facts = {};
const server = createServer(({ url }, response) => {
  const { elections = leaders, served } = given;
  if (url !== '/flotilla/status') response.writeHead(elections ? 200 : 403).end(JSON.stringify({ elections }));
  else if (served !== 'hangs') response.writeHead(served ? 200 : 404).end(JSON.stringify({ findings: served }));
});
await once(server.listen(0, '127.0.0.1'), 'listening');
t.teardown(() => server.close().closeAllConnections());
const access = { server: `http://127.0.0.1:${(server.address() as AddressInfo).port}` };

async function statusWith(facts: Facts, timeoutMs = 60_000) {
  const { nodes = {}, report, schedule, members } = facts;
  const api = createMemoryServer().client();
  for (const [name, node] of Object.entries(nodes)) await addNode(api, name, node);
  for (const [name, data] of Object.entries({ 'flotilla-status': report, 'flotilla-snapshots': schedule }))
    if (data) await create(api, configMaps, { metadata: { namespace: 'kube-system', name }, data });
  given = facts;
  return await clusterStatus(
    { api, access, timeoutMs, clock: createManualClock(noon), signal },
    members && Promise.resolve(members),
  );
}

const member = (name: string, state: MemberReport['state'], rest = {}): MemberReport => ({
  name,
  state,
  address: '',
  isLearner: false,
  lag: 0,
  errors: [],
  ...rest,
});
const time = (offsetMs: number): string => new Date(noon + offsetMs).toISOString();
const expiring = (inMs: number): Facts => ({
  nodes: { a: { annotations: { 'flotilla.dev/certificates-expire': time(inMs) } } },
});
const snapshotted = (agoMs: number): Facts => ({
  nodes: { a: { annotations: { 'flotilla.dev/last-snapshot': time(-agoMs) } } },
});

t.test(
  "clusterStatus shows a healthy cluster's published store members, its nodes and the time of its last backup",
  async (t) => {
    const [members, elections] = [[member('a', 'leader')], [{ name: 'scheduler', holder: 'a', state: 'held' }]];
    const annotations = {
      'flotilla.dev/certificates-expire': time(90 * day),
      'flotilla.dev/last-snapshot': time(-hour),
    };
    const nodes = {
      a: { labels: { 'node-role.kubernetes.io/control-plane': '' }, annotations },
      b: { address: '192.0.2.2', version: 'v2' },
    };
    t.strictSame(
      await statusWith({
        nodes,
        elections,
        served: [],
        report: { members: JSON.stringify(members), lastBackup: time(-day) },
      }),
      {
        findings: [],
        members,
        elections,
        nodes: [
          {
            name: 'a',
            role: 'server',
            address: '192.0.2.1',
            version: 'v1.0.0',
            isReady: true,
            isEncrypted: false,
            certificatesExpireMs: noon + 90 * day,
            lastSnapshotMs: noon - hour,
          },
          {
            name: 'b',
            role: 'worker',
            address: '192.0.2.2',
            version: 'v2',
            isReady: true,
            isEncrypted: false,
            certificatesExpireMs: undefined,
            lastSnapshotMs: undefined,
          },
        ],
        lastBackupMs: noon - day,
        processes: [],
      },
    );
    t.hasStrict(await statusWith({ elections: null }), { lastBackupMs: undefined });
    t.strictSame((await statusWith({ elections: null })).elections, []);
  },
);

t.test(
  'clusterStatus reports a finding for each problem with store members, leaders, nodes, certificates, snapshots and backups',
  async (t) => {
    const lost = (up: number, all: number) => `the store has lost its quorum (${up} of ${all} voters answer)`;
    const foreign = "did not check the disks, the pod network and the rules of a: its kubelet is not Flotilla's";
    const missed = ['a has missed its scheduled snapshots'];
    const cases: readonly [string, Facts, readonly string[]][] = [
      ['nothing is published', {}, []],
      [
        'one of three voters is down',
        { members: [member('a', 'leader'), member('b', 'follower'), member('c', 'down')] },
        ['member c does not answer'],
      ],
      [
        'half of the voters are down, and learners do not count',
        {
          members: [
            member('a', 'no leader', { lag: 5 }),
            member('b', 'down'),
            member('c', 'follower', { isLearner: true }),
          ],
        },
        [lost(1, 2), 'member a has no leader', 'member b does not answer'],
      ],
      [
        'a member lags and has an alarm',
        { members: [member('a', 'follower', { lag: 500, errors: ['NOSPACE'] })] },
        ['member a lags by 500 entries', 'member a reports NOSPACE'],
      ],
      [
        'a leader has disconnected',
        { elections: [...leaders, { name: 'x', holder: 'a', state: 'disconnected' }] },
        ['x has no working leader: a has disconnected'],
      ],
      [
        "the elections can't be read",
        { elections: null },
        ['did not check the leaders: you may not read /flotilla/elections'],
      ],
      ['a node is not Ready', { nodes: { a: { ready: 'False' } } }, ['node a is not Ready: the runtime is down']],
      ['a node is silent', { nodes: { a: { ready: 'Unknown' } } }, ['node a has stopped reporting']],
      ['a certificate has 30 days left', expiring(30 * day), []],
      ['a certificate has less left', expiring(30 * day - 1), ['a certificate of a expires soon and was not renewed']],
      ['a snapshot is two intervals and a minute old', snapshotted(12 * hour + minute), []],
      ['a snapshot is older', snapshotted(12 * hour + minute + 1), missed],
      ['snapshots are off', { ...snapshotted(day), schedule: { interval: '0' } }, []],
      [
        'the schedule is invalid',
        { ...snapshotted(day), schedule: { retention: 'x' } },
        ['the snapshot schedule is invalid: the retention "x" is not a positive number'],
      ],
      [
        "a node's rules can't be written",
        { nodes: { a: { annotations: { 'flotilla.dev/proxy-problem': 'nft failed' } } } },
        ['Flotilla cannot repair the network of a, so traffic may be lost or unfiltered: nft failed'],
      ],
      [
        'a hook is owed',
        { report: { backups: '{"podsAwaitingHook":["a/b"]}' } },
        ['the post-backup hook of pod a/b has not run yet'],
      ],
    ];
    for (const [title, facts, expected] of cases) {
      const causes = (await statusWith(facts)).findings.map(({ cause }) => cause);
      t.strictSame(
        causes.filter((cause) => cause !== foreign),
        expected,
        title,
      );
    }
    t.equal((await statusWith({ nodes: { a: {} } })).findings[0]?.cause, foreign);
  },
);

t.test(
  'on a machine that is not a server, clusterStatus shows the problems that the API server reports, and times out if the API server hangs',
  async (t) => {
    const served = [{ code: 'disk-full', subject: 'node/w', cause: 'full', remedy: 'delete' }] as const;
    t.strictSame((await statusWith({ served })).findings, served);
    t.strictSame((await statusWith({ served, members: [] })).findings, []);
    t.match((await statusWith({ served: 'hangs' }, 50)).findings, [
      { code: 'api-unavailable', cause: 'no answer within' },
    ]);
  },
);

t.test(
  "addFirewallCommands suggests commands that open ports only for problems that this machine's firewall may have caused",
  async (t) => {
    const nodes = [
      { name: 'a', role: 'server', address: '192.0.2.1' },
      { name: 'b', role: 'server', address: '192.0.2.2' },
      { name: 'w', role: 'worker', address: '192.0.2.3' },
    ];
    const ufw = (from: number, port: string): string => `sudo ufw allow from 192.0.2.${from} to any port ${port}`;
    const cases = [
      ['pod-network-blocked', 'w', ufw(3, '4789 proto udp')],
      ['pod-network-blocked', 'a', `${ufw(2, '4789 proto udp')}; ${ufw(3, '4789 proto udp')}`],
      ['kubelet-unreachable', 'a', ufw(2, '10250 proto tcp')],
      ['api-server-blocked', 'a', `${ufw(2, '6443 proto tcp')}; ${ufw(3, '6443 proto tcp')}`],
      ['kubelet-unreachable', 'w', undefined],
      ['disk-full', 'a', undefined],
    ] as const;
    for (const [code, node, commands] of cases) {
      const findings = [{ code, subject: `node/${node}`, cause: '', remedy: 'open it' }];
      const [found] = await addFirewallCommands(findings, { nodeName: 'a', nodes }, () => Promise.resolve('ufw'));
      t.equal(found?.remedy, commands === undefined ? 'open it' : `open it. This machine runs ufw: \`${commands}\``);
    }
  },
);

t.test("machineStatus reports the machine's own problems even if no API server is reachable", async (t) => {
  const context = createContext(t, {
    'nodes/one/pki/kubelet-client-current.pem': '',
    generation: '5',
    'restore.json': '{"isFinished":true}',
  });
  const { state } = context;
  await createPki(state.pki);
  writeMachineRecord(state, workerRecord);
  // Disk findings are filtered out, because the disk of the machine that runs this test may really be full.
  const causes = async (): Promise<readonly string[]> =>
    (await machineStatus(context, 600_000)).findings
      .filter(({ code }) => !code.startsWith('disk-'))
      .map(({ cause }) => cause);
  t.strictSame(await causes(), ['Flotilla does not run on this machine', 'no API server is ready (tried )']);

  writeMachineRecord(state, { ...serverRecord, address: '127.0.0.1' });
  const processes = [
    { name: 'one', state: 'waiting', lastExit: 'ended with code 1' },
    { name: 'control-plane', state: 'starting' },
    { name: 'agent', state: 'ready' },
  ];
  writeRunning(state.running, {
    pid: process.pid,
    identity: processIdentity(process.pid),
    kubeconfig: state.kubeconfig,
    processes,
  } as unknown as RunningCluster);
  t.strictSame(await causes(), [
    'the cluster was restored or recovered without this server',
    "the store's member ended with code 1",
    'the control plane is not ready',
    'no API server is ready (tried 127.0.0.1:6443)',
  ]);
});

/** Returns one line for each finding, except for those that depend on the disks of the test's machine. */
const listRemedies = ({ findings }: { readonly findings: readonly Finding[] }): string[] =>
  findings
    .filter(({ code }) => !code.startsWith('disk-'))
    .map(({ code, subject, remedy }) => `${code} ${subject}: ${remedy}`)
    .sort();

t.test("each of the cluster's findings has a stable code, a subject and a remedy", async (t) => {
  const members = [member('a', 'down'), member('b', 'leader', { errors: ['NOSPACE'] })];
  const cases: readonly (readonly [Facts, ...string[]])[] = [
    [
      { members },
      'member-unhealthy member/a: run `flotilla status` on a',
      'member-unhealthy member/b: see its log, and `etcdctl alarm list`',
      'quorum-lost cluster: bring servers back',
    ],
    [expiring(day), 'certificate-expiring node/a: see its logs'],
    [snapshotted(day), 'snapshot-failing node/a: see its logs'],
    [{ schedule: { retention: 'x' } }, 'snapshot-failing cluster: correct it with `flotilla snapshot schedule`'],
    [
      { nodes: { a: { annotations: { 'flotilla.dev/manifests-problem': 'x' } } } },
      'config-problem node/a: correct the files',
    ],
  ];
  for (const [facts, ...expected] of cases)
    t.match(
      listRemedies(await statusWith(facts)).filter((line) => !line.startsWith('not-checked')),
      expected,
    );
});

t.test("machineStatus gives a remedy for each of a server's own problems", async (t) => {
  const context = createContext(t, { generation: '5', 'restore.json': '{"isFinished":false}', 'founded/one': '' });
  writeMachineRecord(context.state, serverRecord);
  const status = await machineStatus(context, 600_000);
  t.match(listRemedies(status), [
    'api-unavailable cluster: run `flotilla status` on each server',
    /^member-unhealthy node\/one: if its disk is not mounted.*join again.*--snapshot FILE/,
    'not-running node/one: start it with `systemctl start flotilla`',
    'restore-unfinished node/one: unless it still runs, run it again',
    'server-replaced node/one: run `flotilla leave --force`',
  ]);
  const { checked, members, elections, nodes, processes } = status;
  t.strictSame([checked, members, elections, nodes, processes], [['this machine'], [], [], [], []]);
});

t.test('machineStatus reports a paused process, and a store member that runs but cannot be asked', async (t) => {
  const [context, child] = [createContext(t), spawn('sleep', ['600'])];
  const [{ state }, { pid = 0 }] = [context, child];
  t.teardown(() => void child.kill('SIGKILL'));
  child.kill('SIGSTOP');
  await until(() => isPaused(pid));
  writeMachineRecord(state, serverRecord);
  const check = (phase: string) => {
    const processes = [
      { name: 'agent', state: 'ready', pid },
      { name: 'one', state: phase, pid: process.pid },
    ];
    writeRunning(state.running, { pid, identity: processIdentity(pid), processes } as never);
    return machineStatus(context, 600_000);
  };
  const paused = `process-failing node/one: resume it with \`kill -CONT ${pid}\``;
  t.strictSame(listRemedies(await check('starting')).slice(1), [
    paused,
    `process-failing node/one: see ${state.log('one')}`,
  ]);
  const status = await check('ready');
  t.match(listRemedies(status).slice(1), [`member-unhealthy member/one: see ${state.log('one')}`, paused]);
  for (const cause of ['the agent is stopped by a signal', 'its member on one has not exited'])
    t.match(JSON.stringify(status.findings), cause);
});

t.test('machineStatus stops looking for an API server at its time limit', async (t) => {
  const [{ context, answers }, clock] = [await serveScriptedApi(t), createManualClock()];
  answers.set('/readyz', 503);
  const ended = new AbortController();
  t.teardown(() => ended.abort());
  const status = machineStatus({ ...context, clock, signal: ended.signal }, 500);
  await new Promise(setImmediate);
  await clock.advance(500);
  t.match(JSON.stringify((await status).findings), 'no API server is ready within 0.5 s');
});
