/**
 * Tests what happens when a leader or a node is busy, paused or hung for longer than its lease. Each runs in a real
 * process. The waits use no CPU time.
 */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { leases } from '@flotilla/api';
import { createApiClient, loadKubeconfig, unlessNotFound } from '@flotilla/api-client';
import { until } from '@flotilla/base/test/support/until';
import { createEtcdClient, prefixRange } from '@flotilla/store-client';
import t, { type Test } from 'tap';
import { smallCluster, startCluster } from '../../support/cluster.ts';
import type { CandidateSettings, Order, Report } from './busy-candidate.ts';
import { startHoldingProxy } from './holding-proxy.ts';

const ttlSeconds = 6;
const cluster = await startCluster(t, { ...smallCluster, schedulers: 0, controllers: 0, kubelets: 0 });
const apiServer = cluster.running().apiServers[0]?.endpoint ?? '';
const store = createEtcdClient(cluster.store);
t.teardown(() => store.close());

function startCandidate(t: Test, given: Pick<CandidateSettings, 'election' | 'identity'> & Partial<CandidateSettings>) {
  const settings = { kubeconfig: cluster.kubeconfig, server: apiServer, otherApiServers: [], ttlSeconds, ...given };
  const child = fork(fileURLToPath(new URL('busy-candidate.js', import.meta.url)), [JSON.stringify(settings)]);
  const reports: Report[] = [];
  child.on('message', (report) => void reports.push(report as Report));
  const ended = once(child, 'exit');
  t.teardown(async () => {
    child.kill('SIGKILL');
    await ended;
  });
  const count = (type: Report['type']): number => reports.filter((report) => report.type === type).length;
  const order = async (what: Order, answer: Report['type']): Promise<void> => {
    const before = count(answer);
    child.send(what);
    await until(`${given.identity} reports ${answer}`, () => count(answer) > before || count('stopped-leading') > 0);
  };
  return {
    child,
    count,
    untilLeading: () => until(`${given.identity} leads ${given.election}`, () => count('started-leading') > 0),
    block: (ms: number) => order({ type: 'block', ms }, 'blocking'),
    /**
     * Makes the candidate write an object, and returns the fencing token with which the write succeeded (the create
     * revision of the leader's election key).
     */
    async write(): Promise<number | undefined> {
      await order({ type: 'write' }, 'wrote');
      const last = reports.at(-1);
      return last?.type === 'wrote' ? last.fence : undefined;
    },
  };
}

function untilCandidates(election: string, count: number): Promise<void> {
  const range = { ...prefixRange(`/flotilla/elections/${election}/`), countOnly: true };
  return until(`${election} has ${count} candidates`, async () => (await store.kv.range(range)).count === count, {
    pauseMs: 250,
  });
}

t.jobs = 5;

void t.test(
  'a leader whose main thread is blocked keeps its lease until it has made no progress for 60 s',
  async (t) => {
    const election = 'busy';
    const leader = startCandidate(t, { election, identity: 'leader' });
    await leader.untilLeading();
    const standby = startCandidate(t, { election, identity: 'standby' });
    await untilCandidates(election, 2);
    const blockedMs = performance.now();
    await leader.block(600_000);
    await standby.untilLeading();
    const seconds = (performance.now() - blockedMs) / 1000;
    t.ok(seconds > 60, `the standby took over after ${seconds.toFixed(1)} s`);
  },
);

void t.test(
  'a node whose main thread is blocked keeps renewing its Lease until it has made no progress for 60 s',
  async (t) => {
    const api = createApiClient({ ...(await loadKubeconfig(cluster.kubeconfig)), transport: 'rest' });
    const child = fork(fileURLToPath(new URL('busy-node.js', import.meta.url)), [
      cluster.kubeconfig,
      String(ttlSeconds),
    ]);
    const ended = once(child, 'exit');
    t.teardown(async () => {
      api.close();
      child.kill('SIGKILL');
      await ended;
    });
    const renewedMs = async (): Promise<number> => {
      const lease = await unlessNotFound(api.resource(leases).get({ namespace: 'kube-node-lease', name: 'busy' }));
      return Date.parse(lease?.spec?.renewTime ?? '') || 0;
    };
    const [blockedMs] = (await once(child, 'message')) as [number];
    await until(
      'the Lease is not renewed any more',
      async () => Date.now() - (await renewedMs()) > 3 * ttlSeconds * 1000,
      { pauseMs: 2_000 },
    );
    const seconds = ((await renewedMs()) - blockedMs) / 1000;
    t.ok(seconds > 50, `the last renewal came ${seconds.toFixed(1)} s after the main thread had stopped`);
  },
);

void t.test(
  'a leader whose main thread is blocked renews its lease through another API server when the one it was using stops responding',
  async (t) => {
    const proxy = await startHoldingProxy(t, apiServer);
    const settings = { election: 'shared-process', server: proxy.address, otherApiServers: [apiServer] };
    const leader = startCandidate(t, { ...settings, identity: 'leader' });
    await leader.untilLeading();
    const fence = await leader.write();
    await leader.block(3 * ttlSeconds * 1000);
    proxy.hold();
    // Use a key with an unrenewed lease as a timer: its deletion shows that more than one lease duration has passed in
    // the store.
    const { id: lease } = await store.lease.grant({ ttlSeconds: 2 * ttlSeconds });
    await store.kv.put({ key: '/flotilla/elections/timer/1', value: '', lease });
    await untilCandidates('timer', 0);
    proxy.release();
    t.equal(await leader.write(), fence, 'it writes with its first fence');
  },
);

void t.test('a busy scheduler renews its lease at the store member when no API server responds', async (t) => {
  const directory = t.testdir(cluster.store.tls);
  const files = { ca: join(directory, 'ca'), cert: join(directory, 'cert'), key: join(directory, 'key') };
  const storeMember = { target: new URL(cluster.store.endpoints[0] ?? '').host, files };
  const proxy = await startHoldingProxy(t, apiServer);
  const settings = { election: 'kube-scheduler', server: proxy.address, storeMember };
  const leader = startCandidate(t, { ...settings, identity: 'leader' });
  await leader.untilLeading();
  const fence = await leader.write();
  await leader.block(3 * ttlSeconds * 1000);
  proxy.hold();
  const { id: lease } = await store.lease.grant({ ttlSeconds: 2 * ttlSeconds });
  await store.kv.put({ key: '/flotilla/elections/store-timer/1', value: '', lease });
  await untilCandidates('store-timer', 0);
  proxy.release();
  t.equal(await leader.write(), fence, 'it writes with its first fence');
});

void t.test(
  'a leader that was paused until its lease expired keeps leading, with a new fencing token, if no other candidate led meanwhile',
  async (t) => {
    const election = 'paused';
    const leader = startCandidate(t, { election, identity: 'leader' });
    await leader.untilLeading();
    const before = (await leader.write()) ?? Infinity;
    leader.child.kill('SIGSTOP');
    await untilCandidates(election, 0);
    const written = leader.write();
    leader.child.kill('SIGCONT');
    t.ok(((await written) ?? 0) > before, 'its next write succeeds');
    t.same([leader.count('started-leading'), leader.count('stopped-leading')], [1, 0]);
  },
);

void t.test(
  'a paused leader ends its term if another candidate led in the meantime, even if that candidate has since exited',
  async (t) => {
    const election = 'deposed';
    const leader = startCandidate(t, { election, identity: 'leader' });
    await leader.untilLeading();
    leader.child.kill('SIGSTOP');
    // The rival has the same identity, so it leaves no trace in the Lease object. Only the API server's own record shows
    // that it led.
    const rival = startCandidate(t, { election, identity: 'leader' });
    await rival.untilLeading();
    rival.child.kill('SIGKILL');
    await untilCandidates(election, 0);
    leader.child.kill('SIGCONT');
    await t.resolves(until('the term has ended', () => leader.count('stopped-leading'), { equals: 1 }));
  },
);
