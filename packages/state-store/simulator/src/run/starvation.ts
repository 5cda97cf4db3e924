/**
 * Starves all members of CPU time, in the runs with the profile `starved`. Their processes then run for moments, and
 * stall for up to two election timeouts in between. Such a run has four parts:
 *
 * 1. The members are starved, and nothing else is wrong. No election may begin.
 * 2. The members have recovered, and the leader is cut off. It must be replaced within the usual time.
 * 3. The leader is cut off while so many followers are starved that an election needs one of them. It must be replaced
 *    long before their own timeouts.
 * 4. Starvation comes and goes among the other faults, under the checks of every run.
 */
import type { Verdict } from '../checks/verdict.ts';
import type { Chance } from '../environment/chance.ts';
import type { Marks } from '../environment/marks.ts';
import type { Scheduler } from '../environment/scheduler.ts';
import type { Trace } from '../environment/trace.ts';
import type { Machine } from '../machines/machine.ts';
import type { Network } from '../network/network.ts';
import type { Plan } from '../plan/plan.ts';

export interface StarvationOptions {
  readonly plan: Plan;
  readonly chance: Chance;
  readonly scheduler: Scheduler;
  readonly trace: Trace;
  readonly marks: Marks;
  readonly verdict: Verdict;
  readonly network: Network;
  readonly machines: readonly Machine[];
}

/** Durations and stalls, in election timeouts. Members need a few stalls that they survive in order to adapt. */
const onset = { duration: 3, stall: [0.2, 0.4] } as const;
const peak = { duration: 25, stall: [0.05, 2] } as const;
const recovery = 12;
/** A follower campaigns after at most two election timeouts. The third is for the election. */
const failover = 3;
/** These stalls give a follower the longest election timeout, and an election waits for several of them. */
const crowdedFollower = { stall: [0.05, 0.6], failover: 9 } as const;

export class Starvation {
  readonly #options: StarvationOptions;
  readonly #timeoutMs: number;
  #isChecking: boolean;
  #isOver = false;

  constructor(options: StarvationOptions) {
    this.#options = options;
    const { heartbeatMs, electionTicks } = options.plan.settings[0] as Plan['settings'][number];
    this.#timeoutMs = heartbeatMs * electionTicks;
    this.#isChecking = options.plan.profile === 'starved';
  }

  /** True during the first three parts, which no other fault may disturb. */
  get isChecking(): boolean {
    return this.#isChecking;
  }

  async run(): Promise<void> {
    if (!this.#isChecking) return;
    const { machines, chance } = this.#options;
    while (!machines.every(({ run }) => run?.services)) await this.#wait(1);
    await this.#wait(2);
    await this.#checkNoElection();
    await this.#wait(recovery);
    await this.#checkFailover('after starvation', failover);
    await this.#wait(failover);
    await this.#checkStarvedFollowers();
    this.#isChecking = false;
    while (!this.#isOver) {
      const starved = chance.shuffle(machines).slice(0, chance.within(1, machines.length));
      await this.#starve(starved, { ...peak, duration: chance.between(2, 10) });
      await this.#wait(chance.between(2, 20));
    }
  }

  end(): void {
    this.#isOver = true;
  }

  async #checkNoElection(): Promise<void> {
    const { machines, marks, verdict } = this.#options;
    const terms = (): string => machines.map(({ member }) => member?.raft.term).join();
    const before = terms();
    await this.#starve(machines, onset);
    await this.#starve(machines, peak);
    if (terms() !== before) verdict.violate(`starvation alone raised the terms from ${before} to ${terms()}`);
    marks.hit('all members starved');
  }

  async #checkStarvedFollowers(): Promise<void> {
    const { machines, chance } = this.#options;
    const followers = chance.shuffle(machines.filter(({ leads }) => !leads));
    const starved = followers.slice(Math.floor(machines.length / 2));
    const { stall } = crowdedFollower;
    await this.#starve(starved, { ...onset, stall: [0.5, 0.6] });
    await Promise.all([
      this.#starve(starved, { duration: crowdedFollower.failover, stall }),
      this.#checkFailover('beside starved followers', crowdedFollower.failover),
    ]);
  }

  async #checkFailover(situation: string, timeouts: number): Promise<void> {
    const { machines, network, trace, verdict } = this.#options;
    const leader = machines.find(({ leads }) => leads);
    if (!leader) return verdict.violate(`${situation}, the members have no leader`);
    const others = machines.filter((machine) => machine !== leader);
    trace.note('!', `cutOff ${leader.name}`);
    for (const { name } of others) {
      network.cut(leader.name, name);
      network.cut(name, leader.name);
    }
    await this.#wait(timeouts);
    if (leader.leads || !others.some(({ leads }) => leads)) {
      verdict.violate(`${situation}, a leader was not replaced within ${timeouts} election timeouts`);
    }
    network.heal();
  }

  async #starve(
    machines: readonly Machine[],
    { duration, stall }: { readonly duration: number; readonly stall: readonly [number, number] },
  ): Promise<void> {
    const { scheduler, chance, trace } = this.#options;
    const untilMs = scheduler.nowMs + duration * this.#timeoutMs;
    trace.note('!', `starve ${machines.map(({ name }) => name).join(' ')} until ${untilMs.toFixed(0)} ms`);
    const starve = async (machine: Machine): Promise<void> => {
      while (!this.#isOver && scheduler.nowMs < untilMs) {
        const process = machine.run?.process;
        process?.pause();
        await this.#wait(chance.magnitude(...stall));
        process?.resume();
        await this.#wait(chance.between(0.005, 0.03));
      }
    };
    await Promise.all(machines.map(starve));
  }

  #wait(timeouts: number): Promise<void> {
    return new Promise((resolve) => void this.#options.scheduler.after(timeouts * this.#timeoutMs, resolve));
  }
}
