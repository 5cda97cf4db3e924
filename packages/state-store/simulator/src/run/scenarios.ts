/**
 * Scenarios are scripted sequences of precisely timed faults. They put a member into a state that random faults hardly
 * ever produce. A seed has at most one scenario, which is chosen with a separate random source. No other faults are
 * injected while a scenario runs.
 */
import type { Ledger } from '../checks/ledger.ts';
import type { Network } from '../network/network.ts';
import type { Chance } from '../environment/chance.ts';
import type { Marks } from '../environment/marks.ts';
import type { Scheduler } from '../environment/scheduler.ts';
import type { Trace } from '../environment/trace.ts';
import type { Machine } from '../machines/machine.ts';
import type { Plan } from '../plan/plan.ts';
import type { ScenarioName } from '../plan/scenario-names.ts';

export interface ScenariosOptions {
  readonly plan: Plan;
  readonly chance: Chance;
  readonly scheduler: Scheduler;
  readonly trace: Trace;
  readonly marks: Marks;
  readonly network: Network;
  readonly machines: readonly Machine[];
  readonly ledger: Ledger;
}

/** Maximum number of times that a scenario is played in one run. The limit leaves time for random faults. */
const mostPlays = 6;
const lookMs = 5;
/** How long a scenario waits for the condition of its next step, in milliseconds. */
const timeoutMs = 5000;

export class Scenarios {
  readonly #options: ScenariosOptions;
  readonly #chance: Chance;
  #isOn = false;
  #isOver = false;

  constructor(options: ScenariosOptions) {
    this.#options = options;
    this.#chance = options.chance;
  }

  /** True while a scenario is running. No random faults are injected in that time. */
  get isOn(): boolean {
    return this.#isOn;
  }

  /** Plays the seed's scenario repeatedly, with pauses in which random faults can occur. */
  async run(): Promise<void> {
    const { plan, network, machines, trace } = this.#options;
    const play = plan.scenario && this.#plays[plan.scenario];
    for (let played = 0; play && played < mostPlays && !this.#isOver;) {
      await this.#wait(this.#chance.between(500, 2500));
      const leader = machines.find(({ leads }) => leads);
      if (this.#isOver || !leader) continue;
      trace.note('!', `plot of ${leader.name}: ${plan.scenario}`);
      played++;
      this.#isOn = true;
      await play(leader);
      this.#isOn = false;
      if (this.#isOver) return;
      network.heal();
      for (const { drive } of machines) drive.syncSlowness = 1;
    }
  }

  /** Stops the current scenario and prevents further ones. */
  end(): void {
    this.#isOver = true;
    this.#isOn = false;
  }

  readonly #plays: Readonly<Record<ScenarioName, ((leader: Machine) => Promise<void>) | undefined>> = {
    'suffix replaced on a slow disk': (leader) => this.#suffixReplacedSlowly(leader),
    'suffix behind a snapshot': (leader) => this.#suffixBehindSnapshot(leader),
    'proposals of an earlier term': (leader) => this.#lateProposals(leader),
    'renewal after a pause': (leader) => this.#renewalAfterPause(leader),
    // This scenario has no function here, because `Fleet` plays it whenever it creates a new machine.
    'newcomers lose power': undefined,
    'the last voter loses power': (leader) => this.#lastVoterLosesPower(leader),
  };

  /**
   * Partitions a leader that has unreplicated entries. When it rejoins, the new leader's entries replace them, and are
   * committed and applied on the old leader long before its slowed disk has synced them. Then the old leader loses
   * power.
   */
  async #suffixReplacedSlowly(leader: Machine): Promise<void> {
    const { network, marks } = this.#options;
    this.#cutOff(leader);
    if (!(await this.#until(() => this.#successorOf(leader) !== undefined))) return;
    await this.#wait(this.#chance.between(0, 30));
    const { drive } = leader;
    const syncMs = this.#chance.magnitude(60, 400);
    drive.syncSlowness = Math.max(1, syncMs / drive.speed.syncMs);
    let isDown = false;
    leader.atNext('truncation', () =>
      this.#later(this.#chance.between(40, 2 * syncMs), () => {
        isDown = true;
        marks.hit('power lost while a lost suffix was replaced');
        leader.losePower();
      }),
    );
    network.heal();
    await this.#until(() => isDown);
  }

  /**
   * Partitions a leader that has unreplicated entries, until it is so far behind that it needs a snapshot. The old
   * leader then crashes while it installs the snapshot.
   */
  async #suffixBehindSnapshot(leader: Machine): Promise<void> {
    const { network, marks } = this.#options;
    this.#cutOff(leader);
    const isBehind = (): boolean => {
      const compacted = this.#successorOf(leader)?.run?.raft?.status().compactedIndex ?? 0;
      return compacted > (leader.run?.raft?.status().lastIndex ?? Infinity);
    };
    if (!(await this.#until(isBehind))) return;
    const { syncMs, writeMs } = leader.drive.speed;
    let isDown = false;
    leader.atNext('install', () =>
      this.#later(this.#chance.magnitude(0.2, 20) * (syncMs + writeMs), () => {
        isDown = true;
        marks.hit('crash while a snapshot took the place of a lost suffix');
        if (this.#chance.happens(0.5)) leader.kill();
        else leader.losePower();
      }),
    );
    network.heal();
    await this.#until(() => isDown);
  }

  /** Delays forwarded proposals for so long that the leader loses and regains leadership before they arrive. */
  async #lateProposals(leader: Machine): Promise<void> {
    const { network, machines, marks, plan } = this.#options;
    const [heir, ...followers] = this.#chance.shuffle(machines.filter((machine) => machine !== leader));
    if (!heir) return;
    const { latencyMs } = plan.network;
    // Latency varies so much that one copy of a duplicated message can take four times as long as the other.
    const delayMs = this.#chance.magnitude(300, 1500);
    // Only a minority is slowed, so that the leader and the remaining followers still form a majority.
    const slow = followers.slice(0, (machines.length - 1) >> 1);
    for (const { name } of slow) network.slow(name, leader.name, Math.max(1, delayMs / latencyMs));
    await this.#wait(delayMs * this.#chance.between(0.7, 2));
    const term = leader.run?.raft?.term ?? 0;
    this.#handOver(leader, heir);
    if (!(await this.#until(() => heir.leads))) return;
    await this.#wait(this.#chance.between(0, 10 * latencyMs));
    this.#handOver(heir, leader);
    if (!(await this.#until(() => leader.leads))) return;
    if ((leader.run?.raft?.term ?? 0) > term)
      marks.hit('leader again while messages of an earlier term were under way');
    await this.#wait(2 * delayMs);
  }

  /**
   * Pauses the leader just after a lease is granted. The pause lasts until well after a new leader is elected, but ends
   * before the old leader would checkpoint the lease. The new leader then runs undisturbed until the lease has expired.
   */
  async #renewalAfterPause(leader: Machine): Promise<void> {
    const { ledger, scheduler } = this.#options;
    const isFresh = (): boolean => (ledger.leaseChanges.at(-1)?.atMs ?? 0) >= scheduler.nowMs - 2 * lookMs;
    if (!(await this.#until(() => isFresh() && ledger.leaseChanges.at(-1)?.kind === 'grant'))) return;
    const process = leader.run?.process;
    if (!process?.isAlive || process.isPaused || !leader.leads) return;
    process.pause();
    await this.#wait(this.#chance.between(620, 740));
    if (process.isPaused) process.resume();
    await this.#wait(longestLeaseMs);
  }

  /**
   * Slows the disk of a leader of two voters, and cuts its power as soon as the other voter has been removed and has
   * stopped. If the leader forgets the removal, it needs a vote that it can never get.
   */
  async #lastVoterLosesPower(leader: Machine): Promise<void> {
    const voters = (): readonly bigint[] => leader.run?.raft?.config.voters ?? [];
    if (!(await this.#until(() => leader.leads && voters().length === 2))) return;
    const other = this.#options.machines.find(({ id }) => id !== leader.id && voters().includes(id));
    const { drive } = leader;
    drive.syncSlowness = Math.max(1, this.#chance.magnitude(60, 400) / drive.speed.syncMs);
    if (await this.#until(() => voters().length === 1 && other?.run?.process.isAlive !== true)) leader.losePower();
  }

  #handOver(from: Machine, to: Machine): void {
    from.run?.process.take(() => from.run?.raft?.transferLeadership(to.id));
  }

  /** Returns another machine that has taken over as leader from `machine`, or undefined if there is none yet. */
  #successorOf(machine: Machine): Machine | undefined {
    const term = machine.run?.raft?.term ?? Infinity;
    return this.#options.machines.find((other) => other !== machine && other.leads && termOf(other) >= term);
  }

  #cutOff(machine: Machine): void {
    const { network, machines } = this.#options;
    for (const other of machines.filter((one) => one !== machine)) {
      network.cut(machine.name, other.name);
      network.cut(other.name, machine.name);
    }
  }

  /** Waits until `condition` is true. Returns false on a timeout, or if the safety phase ends first. */
  async #until(condition: () => boolean): Promise<boolean> {
    const { scheduler } = this.#options;
    const limitMs = scheduler.nowMs + timeoutMs;
    while (!condition()) {
      if (this.#isOver || scheduler.nowMs >= limitMs) return false;
      await this.#wait(lookMs);
    }
    return !this.#isOver;
  }

  #wait(delayMs: number): Promise<void> {
    return new Promise((resolve) => void this.#options.scheduler.after(delayMs, resolve));
  }

  #later(delayMs: number, act: () => void): void {
    this.#options.scheduler.after(delayMs, () => {
      if (!this.#isOver) act();
    });
  }
}

/**
 * The longest lease TTL that clients use in the 'renewal after a pause' scenario, plus the extension that a leader
 * change adds, in milliseconds.
 */
const longestLeaseMs = 5500;

function termOf({ run }: Machine): number {
  return run?.raft?.term ?? 0;
}
