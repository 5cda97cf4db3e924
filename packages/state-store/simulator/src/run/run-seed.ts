/**
 * Runs the simulation for one seed, in two phases.
 *
 * - Safety phase: clients send requests while the planned faults are injected, and no safety property may be violated.
 * - Liveness phase: all faults are healed. Within a bounded time, the cluster must serve again, all members must agree,
 *   every watcher must receive every event, and every lease that is not renewed must expire.
 */
import { seededRandomness } from '@flotilla/base';
import { type StoreMetrics, createStoreMetrics } from '@flotilla/store-server';
import { checkEtcdHistory } from '@flotilla/linearizability';
import { CarelessRun } from '../careless/careless-run.ts';
import { CommitPace } from '../checks/commit-pace.ts';
import { DurableLogs } from '../checks/durable-logs.ts';
import { Ledger } from '../checks/ledger.ts';
import { MembershipModel } from '../checks/membership-model.ts';
import { RaftChecks } from '../checks/raft-checks.ts';
import { Verdict } from '../checks/verdict.ts';
import { AuthClient } from '../clients/auth-client.ts';
import { Calls } from '../clients/calls.ts';
import type { ClientContext } from '../clients/client-context.ts';
import { DiskLosses } from '../clients/disk-losses.ts';
import { ElectionClient } from '../clients/election-client.ts';
import { KeyClient } from '../clients/key-client.ts';
import { LeaseClient } from '../clients/lease-client.ts';
import { LockClient } from '../clients/lock-client.ts';
import { MembershipClient } from '../clients/membership-client.ts';
import { SpaceClient } from '../clients/space-client.ts';
import { WatchClient } from '../clients/watch-client.ts';
import type { DriveSpeed } from '../disk/drive.ts';
import { Chance } from '../environment/chance.ts';
import { Marks } from '../environment/marks.ts';
import { Scheduler } from '../environment/scheduler.ts';
import { Trace } from '../environment/trace.ts';
import { Fleet } from '../machines/fleet.ts';
import { Machine } from '../machines/machine.ts';
import type { RunContext } from '../machines/run-context.ts';
import { Network } from '../network/network.ts';
import { PeerPorts } from '../network/peers.ts';
import { type Plan, drawPlan } from '../plan/plan.ts';
import { CatchingUp, healingBounds } from './healing.ts';
import { Nemesis } from './nemesis.ts';
import type { Operator, RunReport } from '../plan/run-report.ts';
import { Scenarios } from './scenarios.ts';
import { Starvation } from './starvation.ts';

const longestSafetyMs = 120_000;

// All runs in a process share these metrics, because no result depends on their values.
let metrics: StoreMetrics | undefined;

export async function runSeed(
  seed: number,
  { keepsTrace = false, operator = 'careful' }: { readonly keepsTrace?: boolean; readonly operator?: Operator } = {},
): Promise<RunReport> {
  const chance = new Chance(seededRandomness(seed));
  const run =
    operator === 'careless'
      ? new CarelessRun(seed, { keepsTrace, metrics: (metrics ??= createStoreMetrics()) })
      : new Run(drawPlan(seed, chance.fork()), chance, keepsTrace);
  const rejected = (error: unknown): void => run.rejected(error);
  process.on('unhandledRejection', rejected);
  try {
    return await run.go();
  } finally {
    process.off('unhandledRejection', rejected);
  }
}

class Run {
  readonly #plan: Plan;
  readonly #scheduler = new Scheduler();
  readonly #trace: Trace;
  readonly #marks = new Marks();
  readonly #verdict = new Verdict();
  readonly #ledger: Ledger;
  readonly #pace: CommitPace;
  readonly #checks: RaftChecks;
  readonly #network: Network;
  readonly #machines: readonly Machine[];
  readonly #nemesis: Nemesis;
  readonly #scenarios: Scenarios;
  readonly #starvation: Starvation;
  readonly #calls: Calls;
  readonly #shared: ClientContext;
  readonly #keyClients: readonly KeyClient[];
  readonly #leaseClients: readonly LeaseClient[];
  readonly #watchClients: readonly WatchClient[];
  readonly #others: { run(): Promise<void> }[];
  #undecided = false;

  constructor(plan: Plan, chance: Chance, keepsTrace: boolean) {
    this.#plan = plan;
    const scheduler = this.#scheduler;
    const marks = this.#marks;
    const verdict = this.#verdict;
    this.#trace = new Trace(scheduler, { keepsAll: keepsTrace });
    this.#pace = new CommitPace(scheduler);
    const [{ membership: initial }] = plan.settings as [Plan['settings'][number]];
    const membership = new MembershipModel(initial.members, { marks, stamp: () => scheduler.stamp() });
    this.#ledger = new Ledger({ verdict, time: scheduler, pace: this.#pace, membership });
    this.#checks = new RaftChecks(verdict, this.#ledger, this.#pace);
    this.#network = new Network({ scheduler, chance: chance.fork(), marks, plan: plan.network });
    const runContext: RunContext = {
      ...plan,
      scheduler,
      marks,
      verdict,
      trace: this.#trace,
      ledger: this.#ledger,
      checks: this.#checks,
      durable: new DurableLogs(verdict),
      ports: new PeerPorts(this.#network),
      metrics: (metrics ??= createStoreMetrics()),
      transition: plan.membership?.transition ?? 'auto',
      stateHashes: new Map<number, number>(),
    };
    const machines = plan.settings.map(
      (settings, i) =>
        new Machine({ settings, driveSpeed: plan.driveSpeeds[i] as DriveSpeed }, chance.fork(), runContext),
    );
    this.#machines = machines;
    const fleet = new Fleet(machines, { plan, runContext, chance: Chance.about(plan.seed, 'newcomers') });
    const shared = { scheduler, marks, network: this.#network, machines: this.#machines, trace: this.#trace };
    this.#scenarios = new Scenarios({
      ...shared,
      plan,
      ledger: this.#ledger,
      chance: Chance.about(plan.seed, 'plots'),
    });
    this.#starvation = new Starvation({ ...shared, plan, verdict, chance: Chance.about(plan.seed, 'stalls') });
    const rests = (): boolean => this.#scenarios.isOn || this.#starvation.isChecking;
    this.#nemesis = new Nemesis({ ...shared, plan, chance: chance.fork(), rests });
    this.#calls = new Calls({ ...shared, chance: chance.fork(), lostAnswers: plan.lostAnswers });
    this.#shared = {
      ...shared,
      plan,
      verdict,
      calls: this.#calls,
      ledger: this.#ledger,
      pace: this.#pace,
      history: [],
      underWay: new Set(),
      leases: [],
      acknowledged: 0,
      knownRevision: 1,
      isOver: false,
    };
    const several = <T>(count: number, make: (chance: Chance, number: number) => T): T[] =>
      Array.from({ length: count }, (_, i) => make(chance.fork(), i + 1));
    this.#keyClients = several(plan.clients, (own, number) => new KeyClient(this.#shared, own, number));
    this.#leaseClients = several(plan.leases, (own, number) => new LeaseClient(this.#shared, own, number));
    this.#others = [
      ...several(plan.locks, (own, number) => new LockClient(this.#shared, own, number)),
      ...several(plan.hasUsers ? 1 : 0, (own) => new AuthClient(this.#shared, own)),
      ...several(plan.hasLittleSpace ? 1 : 0, (own) => new SpaceClient(this.#shared, own)),
    ];
    const candidates = Chance.about(plan.seed, 'candidates');
    for (let i = 1; i <= plan.candidates; i++) {
      this.#others.push(new ElectionClient(this.#shared, candidates.fork(), i));
    }
    if (plan.membership) {
      const own = Chance.about(plan.seed, 'changes');
      const losses =
        plan.membership.disks === 'lost'
          ? new DiskLosses(this.#shared, Chance.about(plan.seed, 'lost disks'))
          : undefined;
      this.#others.push(new MembershipClient(this.#shared, own, { fleet, plan: plan.membership, losses }));
    }
    this.#watchClients = several(plan.watchers, (own, number) => new WatchClient(this.#shared, own, number));
  }

  rejected(error: unknown): void {
    this.#verdict.violate(`unhandled promise rejection: ${error instanceof Error ? error.stack : String(error)}`);
  }

  async go(): Promise<RunReport> {
    for (const machine of this.#machines) machine.start();
    this.#nemesis.start();
    this.#scenarios.run().catch((error: unknown) => this.rejected(error));
    this.#starvation.run().catch((error: unknown) => this.rejected(error));
    for (const client of [...this.#keyClients, ...this.#leaseClients, ...this.#watchClients, ...this.#others]) {
      client.run().catch((error: unknown) => this.rejected(error));
    }
    try {
      await this.#safety();
      if (!this.#verdict.violation) await this.#liveness();
      if (!this.#verdict.violation) this.#judge();
    } catch (error) {
      this.rejected(error);
    }
    this.#shared.isOver = true;
    return this.#report();
  }

  async #safety(): Promise<void> {
    const { operations, safetyMs } = this.#plan;
    await this.#until(longestSafetyMs, () => {
      const enough =
        this.#shared.acknowledged >= operations && this.#checks.leaderChanges >= 3 && this.#nemesis.kinds >= 3;
      return enough && this.#scheduler.nowMs >= safetyMs;
    });
  }

  async #liveness(): Promise<void> {
    const { heartbeatMs, electionTicks } = this.#plan.settings[0] as Plan['settings'][number];
    this.#trace.note('!', 'everything heals');
    this.#scenarios.end();
    this.#starvation.end();
    this.#nemesis.heal();
    this.#calls.isUnreliable = false;
    this.#shared.isOver = true;
    const drives = this.#machines.map(({ drive }) => drive);
    const { servesWithinMs, stepsWithinMs } = healingBounds(this.#plan, { drives, nowMs: this.#scheduler.nowMs });
    let served = false;
    // Each client tries the voters in turn, because a lagging voter on a slow disk does not respond until it has caught
    // up.
    const probe = async (client: KeyClient, first: number): Promise<void> => {
      for (let turn = first; !served; turn++) served = (await client.probe(turn)) || served;
    };
    for (const [number, client] of this.#keyClients.entries()) {
      probe(client, number).catch((error: unknown) => this.rejected(error));
    }
    await this.#until(servesWithinMs, () => served);
    if (!served) return this.#verdict.violate(`a healed cluster did not serve within ${servesWithinMs} ms`);
    this.#pace.idle();
    const catchingUp = new CatchingUp(this.#machines, { stepsWithinMs });
    const stuck = (): string | undefined =>
      catchingUp.stuck({ lastIndex: this.#ledger.lastIndex, nowMs: this.#scheduler.nowMs });
    await this.#until(Infinity, () => this.#areEqual() || stuck() !== undefined);
    if (!this.#areEqual()) {
      const within = `within ${Math.ceil(stepsWithinMs)} ms`;
      return this.#verdict.violate(`healed members did not agree: ${stuck()} applied nothing new ${within}`);
    }
    await this.#until(stepsWithinMs, () => this.#staying() === undefined);
    const staying = this.#staying();
    if (staying !== undefined) {
      return this.#verdict.violate(`${staying} was removed, and has not stopped within ${Math.ceil(stepsWithinMs)} ms`);
    }
    // Wait for pending lease grants first. A member that was down may forward an old grant, and that lease then has its
    // whole TTL ahead of it.
    await this.#until(stepsWithinMs, () => !this.#leaseClients.some(({ isAsking }) => isAsking));
    // Allow enough time for the longest lease to expire on the slowest clock, plus the time that a leader needs to
    // notice the expiry.
    const longestMs = Math.max(...this.#leaseClients.map(({ longestTtlMs }) => longestTtlMs));
    const leaseMs = longestMs * (1 + 2 * this.#plan.drift) + 2 * heartbeatMs * electionTicks + 5000;
    await this.#until(leaseMs, () => this.#leaseClients.every(({ hold }) => hold === 0));
    await this.#until(stepsWithinMs, () => this.#areEqual() && !this.#watchClients.some(({ isBehind }) => isBehind));
  }

  #areEqual(): boolean {
    const living = this.#machines.filter(({ isLost }) => !isLost);
    return living.every(({ appliedIndex }) => appliedIndex === this.#ledger.lastIndex);
  }

  /** Returns the name of a machine whose member was removed but has not learned of it yet, or undefined. */
  #staying(): string | undefined {
    return this.#machines.find(({ isStaying }) => isStaying)?.name;
  }

  #judge(): void {
    for (const machine of this.#machines) machine.compareState(this.#ledger.lastIndex);
    for (const client of this.#leaseClients) client.check();
    for (const client of this.#watchClients) client.check();
    const verdict = checkEtcdHistory(
      [...this.#shared.history, ...this.#shared.underWay, ...this.#leaseEnds(), ...this.#foreignChanges()],
      {
        written: this.#written(),
        leases: this.#ledger.leaseChanges.map(({ lease }) => lease),
      },
    );
    this.#undecided = verdict.kind === 'undecided';
    if (verdict.kind !== 'violated') return;
    const stuck = verdict.stuck.map(({ client, input, calledAt, result }) =>
      JSON.stringify({ client, input, calledAt, result }),
    );
    this.#verdict.violate(`the history is not linearizable; none of these can come next:\n  ${stuck.join('\n  ')}`);
  }

  /**
   * Returns history operations for the lease revocations that deleted keys. The linearizability check needs them,
   * because no KeyClient call explains those deletions.
   */
  #leaseEnds(): ClientContext['history'] {
    const changes = this.#ledger.leaseChanges.filter(({ deletes }) => deletes);
    return changes.map(({ kind, lease, stamp, revision }) => ({
      client: 0,
      input: { kind, lease },
      calledAt: stamp,
      result: { at: Number.MAX_SAFE_INTEGER, output: { revision, succeeded: true, answers: [] } },
    }));
  }

  #foreignChanges(): ClientContext['history'] {
    return this.#ledger.foreignChanges.map(({ input, stamp, output }) => ({
      client: 0,
      input,
      calledAt: stamp,
      result: { at: Number.MAX_SAFE_INTEGER, output },
    }));
  }

  /** Returns a map from each written value to the revision that wrote it. */
  #written(): ReadonlyMap<string, number> {
    const written = new Map<string, number>();
    for (let revision = 2; revision <= this.#ledger.revision; revision++) {
      for (const { row } of this.#ledger.eventsOf(revision)) if (row) written.set(row.value, revision);
    }
    for (const { input, result } of this.#shared.history) {
      if (!result && input.kind === 'put' && written.has(input.value)) {
        this.#marks.hit('write of unknown outcome that happened');
      }
    }
    return written;
  }

  async #until(forMs: number, done: () => boolean): Promise<void> {
    const limitMs = this.#scheduler.nowMs + forMs;
    await this.#scheduler.run({ limitMs, done: () => this.#verdict.violation !== undefined || done() });
  }

  #report(): RunReport {
    const { acknowledged } = this.#shared;
    const { leaderChanges } = this.#checks;
    const { kinds } = this.#nemesis;
    return {
      seed: this.#plan.seed,
      profile: this.#plan.profile,
      violation: this.#verdict.violation,
      counts: acknowledged >= 1000 && leaderChanges >= 3 && kinds >= 3,
      members: this.#machines.length,
      acknowledged,
      leaderChanges,
      faultKinds: kinds,
      virtualMs: this.#scheduler.nowMs,
      happened: this.#scheduler.happened,
      undecided: this.#undecided,
      marks: this.#marks.counts,
      traceHash: this.#trace.hash,
      trace: this.#trace.lines,
    };
  }
}
