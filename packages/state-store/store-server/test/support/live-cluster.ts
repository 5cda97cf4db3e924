/**
 * Test helpers for a cluster of real processes whose members are added and removed, and for clients that write to it
 * continuously.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { sized } from '@flotilla/base/test/support/test-run';
import { until } from '@flotilla/base/test/support/until';
import type { Test } from 'tap';
import type { StoreOptionValues } from '@flotilla/store-server';
import { fromUnsignedId, openChannel, toId, largestMessageBytes } from '@flotilla/wire';
import {
  type ClusterPlan,
  type MemberPlan,
  type MemberProcess,
  type TestClient,
  ignoreTransient,
  createTestClient,
  planCluster,
  spawnMember,
  stopProcess,
} from './cluster.ts';
import { addMember, planNewcomer, whenHealthy } from './growing.ts';

export const key = (text: string): Buffer => Buffer.from(text);

interface RunningMember {
  readonly plan: MemberPlan;
  readonly client: TestClient;
  process: MemberProcess;
}

/** A cluster of member processes that a test can start, add and remove. */
export class LiveCluster {
  readonly plan: ClusterPlan;
  readonly members = new Map<string, RunningMember>();

  constructor(plan: ClusterPlan) {
    this.plan = plan;
  }

  start(member: MemberPlan): RunningMember {
    const running = this.members.get(member.name);
    const process = spawnMember(member);
    if (running) running.process = process;
    // Use a short reconnect backoff, because the tests stop and restart members repeatedly.
    const target = `127.0.0.1:${member.clientPort}`;
    const client = (): TestClient =>
      createTestClient(openChannel({ target, maxReceiveBytes: largestMessageBytes, maxReconnectBackoffMs: 100 }));
    const started = running ?? { plan: member, process, client: client() };
    this.members.set(member.name, started);
    return started;
  }

  get(name: string): RunningMember {
    const member = this.members.get(name);
    if (!member) throw new Error(`no member ${name}`);
    return member;
  }

  /** Waits until any member serves a linearizable read, and returns that member. */
  async any(): Promise<RunningMember> {
    for (;;) {
      for (const member of this.members.values()) {
        const call = member.client.kv.Range({ key: key('any') }, { timeoutMs: 1000 });
        if (await call.catch(() => undefined)) return member;
      }
    }
  }

  async leader(): Promise<RunningMember> {
    for (;;) {
      for (const member of this.members.values()) {
        const status = await member.client.maintenance.Status({}, { timeoutMs: 1000 }).catch(() => undefined);
        if (status && status.leader.toString() !== '0' && status.leader.equals(status.header?.member_id ?? 0))
          return member;
      }
    }
  }

  async idOf(name: string): Promise<bigint> {
    const { members } = await (await this.any()).client.cluster.MemberList({ linearizable: true });
    const found = members.find((member) => member.name === name);
    return BigInt.asUintN(64, toId(found?.ID ?? 0));
  }

  async names(): Promise<string> {
    const { members } = await (await this.any()).client.cluster.MemberList({ linearizable: true });
    return members
      .map(({ name, isLearner }) => `${name}${isLearner ? '?' : ''}`)
      .toSorted()
      .join(' ');
  }

  /** Adds a learner, starts it, and promotes it when it has caught up. */
  async grow(name: string): Promise<RunningMember> {
    const { client } = await this.any();
    const { member, id } = await addMember(client, await planNewcomer(this.plan, name), { isLearner: true });
    const started = this.start(member);
    await started.process.ready;
    await this.promote(id);
    return started;
  }

  /**
   * Promotes a learner, retrying until the member list shows it as a voter. A promotion that timed out may still have
   * succeeded.
   */
  async promote(id: bigint): Promise<void> {
    const ID = fromUnsignedId(id);
    await until(async () => {
      const { cluster } = (await this.any()).client;
      // The learner may lag, or an earlier attempt may have promoted it.
      await cluster.MemberPromote({ ID }, { timeoutMs: 5000 }).catch(ignoreTransient(/can only promote a learner/));
      const list = await cluster.MemberList({ linearizable: true }, { timeoutMs: 5000 }).catch(() => undefined);
      return list?.members.some((member) => ID.equals(member.ID ?? 0) && member.isLearner !== true) ?? false;
    });
  }

  /** Removes a member through another one, and waits until it has stopped by itself. */
  async shrink(name: string, { through }: { readonly through?: string } = {}): Promise<RunningMember> {
    const leaving = this.get(name);
    const ID = fromUnsignedId(await this.idOf(name));
    const [other] = [...this.members.values()].filter((member) => member !== leaving);
    const asked = through === undefined ? other : this.get(through);
    if (!asked) throw new Error('nobody to ask');
    await whenHealthy(() => asked.client.cluster.MemberRemove({ ID }));
    await leaving.process.exited;
    this.members.delete(name);
    leaving.client.close();
    return leaving;
  }

  async end(): Promise<void> {
    for (const { client } of this.members.values()) client.close();
    await Promise.all([...this.members.values()].map(({ process }) => stopProcess(process)));
    await this.plan.clean();
  }
}

export async function openLive(t: Test, size: number, options: Partial<StoreOptionValues> = {}): Promise<LiveCluster> {
  const live = new LiveCluster(await planCluster(size, options, { onRamDisk: true }));
  t.teardown(() => live.end());
  for (const member of live.plan.members) live.start(member);
  await Promise.all([...live.members.values()].map(({ process }) => process.ready));
  return live;
}

/**
 * Starts four workers that keep writing keys through the cluster's members, and records which writes were acknowledged.
 */
export function startWriting(t: Test, live: LiveCluster): { readonly acknowledged: string[]; stop(): Promise<void> } {
  const acknowledged: string[] = [];
  const pauseMs = sized({ small: 5, full: 0 });
  let isOver = false;
  const write = async (worker: number): Promise<void> => {
    for (let i = 0; !isOver; i++) {
      const name = `w${worker}/${i}`;
      const members = [...live.members.values()];
      try {
        await members[(worker + i) % members.length]?.client.kv.Put({ key: key(name) }, { timeoutMs: 3000 });
        acknowledged.push(name);
        // Pause between writes, or the writers would use up both CPU cores and starve members that are starting.
        if (pauseMs > 0) await delay(pauseMs);
      } catch {
        // The write was not acknowledged and may or may not have been applied, so it is not recorded.
        await delay(10);
      }
    }
  };
  const writers = [0, 1, 2, 3].map(write);
  const stop = async (): Promise<void> => {
    isOver = true;
    await Promise.all(writers);
  };
  t.teardown(stop);
  return { acknowledged, stop };
}

export async function findMissingKeys(live: LiveCluster, acknowledged: readonly string[]): Promise<readonly string[]> {
  const { client } = await live.any();
  const { kvs } = await client.kv.Range({ key: key('w'), range_end: key('x'), keys_only: true }, { timeoutMs: 60_000 });
  const found = new Set(kvs.map((kv) => Buffer.from(kv.key ?? []).toString()));
  return acknowledged.filter((name) => !found.has(name));
}
