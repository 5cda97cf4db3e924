/** Tests lease expiry across leader changes, with members as real processes whose leaders are killed or shut down. */
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { checkpointStepMs } from '@flotilla/mvcc';
import type { etcdserverpb } from '@flotilla/wire';
import {
  type ClusterPlan,
  type MemberProcess,
  type TestClient,
  connect,
  planCluster,
  spawnMember,
  stopProcess,
} from '../support/cluster.ts';

// Run both tests in parallel, because they spend most of their time waiting.
t.jobs = 2;

const key = (text: string): Uint8Array => Buffer.from(text);
const electionTimeoutMs = 500;

type LeaseId = etcdserverpb.LeaseGrantResponse['ID'];

interface Processes {
  readonly plan: ClusterPlan;
  readonly members: MemberProcess[];
  readonly clients: readonly TestClient[];
}

async function openProcesses(t: { teardown(end: () => Promise<void>): void }): Promise<Processes> {
  const plan = await planCluster(3, { 'heartbeat-interval': 50, 'election-timeout': electionTimeoutMs });
  const members = plan.members.map((member) => spawnMember(member));
  const clients = plan.endpoints.map(connect);
  t.teardown(async () => {
    for (const client of clients) client.close();
    await Promise.all(members.map((member) => stopProcess(member)));
    await plan.clean();
  });
  await Promise.all(members.map((member) => member.ready));
  return { plan, members, clients };
}

/** Polls the members until one reports itself as the leader, and returns its index. */
async function leaderOf(clients: readonly TestClient[]): Promise<number> {
  for (;;) {
    for (const [i, client] of clients.entries()) {
      const status = await client.maintenance.Status({}).catch(() => undefined);
      if (status && status.leader.toString() !== '0' && status.leader.equals(status.header?.member_id ?? 0)) return i;
    }
  }
}

/** Stops the leader with the given signal, waits until writes succeed again, and restarts that member. */
async function changeLeader({ plan, members, clients }: Processes, signal: NodeJS.Signals): Promise<void> {
  const leader = await leaderOf(clients);
  const planned = plan.members[leader];
  const victim = members[leader];
  if (!planned || !victim) throw new Error('no leader');
  await stopProcess(victim, signal);
  const survivor = clients[(leader + 1) % 3];
  await until(async () => {
    const put = survivor?.kv.Put({ key: key('after') }, { timeoutMs: 1000 });
    return (await put?.catch(() => undefined)) !== undefined;
  });
  const again = spawnMember(planned);
  members[leader] = again;
  await again.ready;
}

/** Grants a lease, attaches the key `name` to it, and returns the lease id. */
async function grant([client]: readonly TestClient[], name: string, ttlSeconds: number): Promise<LeaseId> {
  if (!client) throw new Error('no client');
  const { ID } = await client.lease.LeaseGrant({ TTL: ttlSeconds });
  await client.kv.Put({ key: key(name), lease: ID });
  return ID;
}

async function renewedTtl(client: TestClient, ID: LeaseId): Promise<number> {
  async function* once(): AsyncGenerator<etcdserverpb.LeaseKeepAliveRequest.$Properties, void> {
    yield { ID };
  }
  for await (const { TTL } of client.lease.LeaseKeepAlive(once(), { timeoutMs: 1000 })) return Number(TTL);
  return 0;
}

/** Reads a key through the first member that responds. Returns undefined if none does. */
async function read(clients: readonly TestClient[], name: string): Promise<etcdserverpb.RangeResponse | undefined> {
  for (const client of clients) {
    const answer = await client.kv.Range({ key: key(name) }, { timeoutMs: 1000 }).catch(() => undefined);
    if (answer) return answer;
  }
  return undefined;
}

/**
 * Polls a key until it is deleted, and returns timings relative to `grantedMs`. The number of leader changes and the
 * stalled time are measured from the responses, because a busy machine adds unplanned elections and stalls.
 */
async function observeLease(clients: readonly TestClient[], name: string, grantedMs: number) {
  const terms = new Set<number>();
  let [livedMs, answeredMs, stalledMs, lastChangeMs] = [0, 0, 0, 0];
  const isGone = async (): Promise<boolean> => {
    const askedMs = performance.now() - grantedMs;
    const answer = await read(clients, name);
    if (!answer) return false;
    const gapMs = performance.now() - grantedMs - answeredMs;
    answeredMs += gapMs;
    if (answer.kvs.length === 0) return true;
    livedMs = askedMs;
    if (gapMs > electionTimeoutMs / 2) stalledMs += gapMs;
    const term = Number(answer.header?.raft_term);
    if (!terms.has(term)) lastChangeMs = answeredMs;
    terms.add(term);
    return false;
  };
  // A longer pause would be counted as a stall.
  await until(isGone, { pauseMs: 5, maxPauseMs: 5 });
  return { livedMs, goneMs: answeredMs, stalledMs, lastChangeMs, changes: Math.max(...terms) - Math.min(...terms) };
}

t.test(
  'a lease expires no earlier than its TTL and within a bounded delay, despite several leader changes',
  async (t) => {
    const processes = await openProcesses(t);
    const { clients } = processes;
    const grantedMs = performance.now();
    await grant(clients, 'leased', 8);
    let hasEnded = false;
    const observed = observeLease(clients, 'leased', grantedMs).finally(() => (hasEnded = true));
    // The first leader change comes after the lease's remaining TTL was checkpointed. The last two come close together.
    for (const [afterMs, signal] of [
      [checkpointStepMs({ ttlSeconds: 8 }) + 1300, 'SIGKILL'],
      [6500, 'SIGTERM'],
      [7500, 'SIGKILL'],
      [7600, 'SIGKILL'],
    ] as const) {
      await until(() => performance.now() - grantedMs > afterMs);
      if (!hasEnded) await changeLeader(processes, signal);
    }
    const { livedMs, goneMs, stalledMs, lastChangeMs, changes } = await observed;
    t.comment(`${changes} changes of leader`);
    t.ok(goneMs >= 8000, `${goneMs} ms`);
    const boundMs = 8000 + 1500 + changes * (2000 + electionTimeoutMs) + stalledMs;
    t.ok(livedMs <= boundMs, `${livedMs} ms of at most ${boundMs} ms`);
    t.ok(livedMs - stalledMs < lastChangeMs + 8000, 'its time did not begin anew with the last leader');
  },
);

t.test(
  'a lease that is renewed across leader changes never expires earlier than one TTL after its last renewal',
  async (t) => {
    const ttlSeconds = 8;
    const processes = await openProcesses(t);
    const { clients } = processes;
    let renewedMs = performance.now();
    const ID = await grant(clients, 'kept', ttlSeconds);
    let renewals = 0;
    /** Renews the lease, retrying until a member responds. Returns false if the lease has expired. */
    const renew = async (): Promise<boolean> => {
      for (;;) {
        for (const client of clients) {
          const askedMs = performance.now();
          const ttl = await renewedTtl(client, ID).catch(() => undefined);
          if (ttl === 0) return false;
          if (ttl !== ttlSeconds) continue;
          renewedMs = askedMs;
          renewals++;
          return true;
        }
      }
    };
    for (const signal of ['SIGKILL', 'SIGTERM', 'SIGKILL'] as const) {
      // Wait until a reduced TTL has been checkpointed, so that the renewal has to undo that checkpoint.
      const beganMs = performance.now();
      await until(() => performance.now() - beganMs > checkpointStepMs({ ttlSeconds }) + 700);
      if (!(await renew())) break;
      await changeLeader(processes, signal);
      if (!(await renew())) break;
    }
    await until(async () => (await read(clients, 'kept'))?.kvs.length, { equals: 0 });
    t.ok(performance.now() - renewedMs >= ttlSeconds * 1000, `after ${renewals} renewals`);
  },
);
