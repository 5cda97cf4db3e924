/** These tests check what `flotilla status` finds wrong. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { configMaps } from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { createManualClock } from '@flotilla/base';
import { type RunningCluster, processIdentity, writeMachineRecord, writeRunning } from '@flotilla/cluster';
import t from 'tap';
import type { MemberReport } from '../../dist/components/reports.js';
import { clusterStatus, machineStatus } from '../../dist/maintenance/status.js';
import {
  type NodeFacts,
  addNode,
  create,
  createContext,
  createPki,
  day,
  hour,
  minute,
  noon,
  serverRecord,
  signal,
  workerRecord,
} from '../support/bench.ts';

interface Facts {
  readonly nodes?: Record<string, NodeFacts>;
  readonly report?: Record<string, string>;
  readonly schedule?: Record<string, string>;
  readonly members?: readonly MemberReport[];
  /** Null makes the request fail. */
  readonly elections?: readonly object[] | null;
}

let answer: Facts['elections'];
const server = createServer((_, response) =>
  response.writeHead(answer === null ? 403 : 200).end(JSON.stringify({ elections: answer ?? [] })),
);
await once(server.listen(0, '127.0.0.1'), 'listening');
t.teardown(() => server.close().closeAllConnections());
const access = { server: `http://127.0.0.1:${(server.address() as AddressInfo).port}` };

async function statusWith({ nodes = {}, report, schedule, members, elections }: Facts) {
  const api = createMemoryServer().client();
  for (const [name, facts] of Object.entries(nodes)) await addNode(api, name, facts);
  for (const [name, data] of Object.entries({ 'flotilla-status': report, 'flotilla-snapshots': schedule }))
    if (data) await create(api, configMaps, { metadata: { namespace: 'kube-system', name }, data });
  answer = elections;
  return await clusterStatus({ api, access }, { clock: createManualClock(noon), signal }, members);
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

t.test('a healthy cluster shows its published members, its nodes and its last backup', async (t) => {
  const [members, elections] = [[member('a', 'leader')], [{ name: 'scheduler', holder: 'a', state: 'held' }]];
  const annotations = { 'flotilla.dev/certificates-expire': time(90 * day), 'flotilla.dev/last-snapshot': time(-hour) };
  const nodes = {
    a: { labels: { 'node-role.kubernetes.io/control-plane': '' }, annotations },
    b: { address: '192.0.2.2', version: 'v2' },
  };
  t.strictSame(
    await statusWith({ nodes, elections, report: { members: JSON.stringify(members), lastBackup: time(-day) } }),
    {
      problems: [],
      members,
      elections,
      nodes: [
        {
          name: 'a',
          role: 'server',
          address: '192.0.2.1',
          version: 'v1.0.0',
          problem: undefined,
          certificatesExpireMs: noon + 90 * day,
          lastSnapshotMs: noon - hour,
        },
        {
          name: 'b',
          role: 'worker',
          address: '192.0.2.2',
          version: 'v2',
          problem: undefined,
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
});

t.test('each problem gets a sentence', async (t) => {
  const lost = (up: number, all: number) =>
    `the store has lost its quorum (${up} of ${all} voters answer): bring servers back, or run \`flotilla recover\` on the one with the least lag`;
  const missed = ['a has missed its scheduled snapshots: see its logs'];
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
      { elections: [{ name: 'x', holder: 'a', state: 'disconnected' }] },
      ['x has no working leader: a has disconnected'],
    ],
    ["the elections can't be read", { elections: null }, ['failed to get /flotilla/elections: 403 Forbidden']],
    [
      'a node is not Ready',
      { nodes: { a: { ready: 'False' } } },
      ['node a: the node is not Ready: the runtime is down'],
    ],
    [
      'a node is silent',
      { nodes: { a: { ready: 'Unknown' } } },
      ['node a: it has stopped reporting; if its machine is gone for good, run `flotilla node remove a`'],
    ],
    ['a certificate has 30 days left', expiring(30 * day), []],
    [
      'a certificate has less left',
      expiring(30 * day - 1),
      ['a certificate of a expires soon and was not renewed: see its logs'],
    ],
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
      ['the network of a needs a repair that fails, so traffic may be lost or unfiltered: nft failed'],
    ],
    [
      'a hook is owed',
      { report: { backups: '{"podsAwaitingHook":["a/b"]}' } },
      ['the post-backup hook of pod a/b has not run yet; it runs as soon as the container can be reached'],
    ],
  ];
  for (const [title, facts, problems] of cases) t.strictSame((await statusWith(facts)).problems, problems, title);
});

t.test('a machine without a cluster still tells what is wrong with itself', async (t) => {
  const context = createContext(t, {
    'nodes/one/pki/kubelet-client-current.pem': '',
    generation: '5',
    'restore.json': '{"isFinished":true}',
  });
  const { state } = context;
  await createPki(state.pki);
  writeMachineRecord(state, workerRecord);
  const stopped =
    'Flotilla does not run on this machine: start it with `systemctl start flotilla`, or without systemd `flotilla resume`';
  const empty = { members: [], elections: [], nodes: [], lastBackupMs: undefined, processes: [] };
  t.strictSame(await machineStatus(context), { ...empty, problems: [stopped, 'no API server is ready (tried )'] });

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
  t.strictSame((await machineStatus(context)).problems, [
    'the cluster was restored or recovered without this server: run `flotilla leave --force`, and join again',
    'no API server is ready (tried 127.0.0.1:6443)',
    `the store's member ended with code 1: see ${state.logs}/one.log`,
    `the control plane is not ready: see ${state.logs}/control-plane.log`,
  ]);
});
