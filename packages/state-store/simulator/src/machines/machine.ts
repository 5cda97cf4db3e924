/**
 * A simulated machine, with its disk and the store member that runs on it. The member can be started, killed or shut
 * down cleanly, and the machine can lose power.
 */
import { errorCodeOf, errorMessageOf } from '@flotilla/base';
import {
  type StoreSettings,
  type Member,
  type MemberEnvironment,
  publishMemberAttributes,
  settleMembership,
  startMember,
} from '@flotilla/store-server';
import { Drive, type DriveSpeed } from '../disk/drive.ts';
import { Volume } from '../disk/volume.ts';
import { Chance } from '../environment/chance.ts';
import { Process } from '../environment/process.ts';
import type { PeerPorts } from '../network/peers.ts';
import { type FaultPoint, FaultPoints } from '../plan/fault-points.ts';
import { DiskFaults, DriveFailures, type EndKind } from './disk-faults.ts';
import { createMemberEnvironment } from './member-environment.ts';
import type { MemberRun } from './member-run.ts';
import type { RunContext } from './run-context.ts';
import { createMemberServices } from './services.ts';
import { checkCaughtUp, checkStart, compareState } from './state-checks.ts';

/** The delay before a new member that failed to join is started again, in milliseconds. */
const joinAgainMs = 400;

export interface MachineOptions {
  readonly settings: StoreSettings;
  readonly driveSpeed: DriveSpeed;
  /**
   * Set only for a machine that joins a running cluster. Returns the settings that an operator would start it with,
   * given the current membership and the member's ID, if known.
   */
  readonly flags?: (id: bigint | undefined) => StoreSettings;
}

/**
 * Whether and how a removed member has left the cluster. The state only moves down this list.
 * - `none`: the member was not removed, or has not learned of its removal
 * - `left`: the member has reported that it was removed
 * - `left blank`: the member was removed before it initialized its data directory, so its disk has no record of its
 *   identity
 */
type Departure = 'none' | 'left' | 'left blank';

export class Machine {
  /** The member's settings. A new member learns some of them, such as its ID, when it joins. */
  settings: StoreSettings;
  readonly #flags: MachineOptions['flags'];
  #knowsId: boolean;
  #departure: Departure = 'none';
  #wasAdmitted = false;
  #notBeforeMs = 0;
  /** True while the operator keeps the machine turned off. `start` does nothing in that time. */
  isHeld = false;
  readonly drive: Drive;
  readonly #runContext: RunContext;
  readonly #chance: Chance;
  /** The random source for background activity on the disk, such as database compactions. */
  readonly #background: Chance;
  readonly volume = new Volume();
  readonly #fate: DiskFaults;
  #run: MemberRun | undefined;
  #runs = 0;
  /** Tracks the drive's errors since the member last started. */
  #driveFailures: DriveFailures;
  readonly #faultPoints = new FaultPoints();

  constructor({ settings, driveSpeed, flags }: MachineOptions, chance: Chance, runContext: RunContext) {
    this.settings = settings;
    this.#flags = flags;
    this.#knowsId = !flags;
    this.#chance = chance;
    this.#runContext = runContext;
    this.#background = Chance.about(runContext.seed, `the disk of ${settings.name}`);
    this.drive = new Drive({ scheduler: runContext.scheduler, chance: chance.fork(), speed: driveSpeed });
    this.#driveFailures = new DriveFailures(this.drive);
    this.#fate = new DiskFaults(this.volume, runContext);
  }

  get name(): string {
    return this.settings.name;
  }

  get id(): bigint {
    return this.settings.membership.self.id;
  }

  get run(): MemberRun | undefined {
    return this.#run;
  }

  get member(): Member | undefined {
    return this.#run?.member;
  }

  /** The index of the last entry that the member has applied, or -1 if the member is not running. */
  get appliedIndex(): number {
    return this.member?.machine.store.appliedIndex ?? -1;
  }

  /**
   * True if the machine needs an operator, because its member has reported a lost disk or does not belong to the
   * cluster.
   */
  get isLost(): boolean {
    return this.#fate.isLost || !this.isMember;
  }

  /** True if the member has reported that its files are damaged, or are older than what it had acknowledged. */
  get hasLostDisk(): boolean {
    return this.#fate.isLost;
  }

  /** The number of times that this machine's disk has been damaged or rolled back. */
  get diskFaults(): number {
    return this.#fate.faults;
  }

  /** True once the member has been admitted. Until then it needs a majority of the other voters in order to start. */
  get wasAdmitted(): boolean {
    return this.#wasAdmitted || this.member?.isAdmitted === true;
  }

  get hasAppliedAllConfChanges(): boolean {
    return this.#run?.raft?.hasAppliedAllConfChanges === true;
  }

  /** Whether the member belongs to the cluster, even if it has not started yet. */
  get isMember(): boolean {
    const { byId } = this.#runContext.ledger.membership.now;
    if (this.isSettled) return byId.has(this.id);
    // A new member that has not contacted the cluster yet does not know its ID, so it is matched by peer URL.
    const { peerUrls } = this.settings.membership.self;
    return [...byId.values()].some((member) => member.peerUrls.join() === peerUrls.join());
  }

  /** True if the member was removed from the cluster but has not yet reported that it knows of its removal. */
  get isStaying(): boolean {
    const { removed } = this.#runContext.ledger.membership;
    return this.isSettled && !this.hasLeft && !this.hasLostDisk && removed.has(this.id);
  }

  /** True if the member knows none of the current voters, so it has nobody from whom to learn of its removal. */
  get isStranded(): boolean {
    const { voters } = this.#runContext.ledger.membership.now.config;
    const { config, members } = this.member?.machine.store.membership ?? {};
    const known = config && members ? [...members.keys()] : this.settings.membership.members.map(({ id }) => id);
    return !voters.some((voter) => known.includes(voter));
  }

  /** True if the member knows its own member ID. */
  get isSettled(): boolean {
    return this.#knowsId;
  }

  get hasLeft(): boolean {
    return this.#departure !== 'none';
  }

  get isBlank(): boolean {
    return this.#departure === 'left blank';
  }

  /** True if the member is a voter according to the committed log. */
  get isVoter(): boolean {
    return this.isSettled && this.#runContext.ledger.membership.now.byId.get(this.id)?.isLearner === false;
  }

  get leads(): boolean {
    return this.member?.leadership.leads ?? false;
  }

  start(): void {
    const { scheduler, iterationMs, drift, ports } = this.#runContext;
    if (this.#run || this.hasLostDisk || this.isHeld || scheduler.nowMs < this.#notBeforeMs) return;
    ports.dark.delete(this.name);
    const pace = 1 + drift * this.#chance.between(-1, 1);
    const process = new Process({ name: this.name, scheduler, pace, iterationMs });
    const run: MemberRun = {
      process,
      number: ++this.#runs,
      raft: undefined,
      member: undefined,
      services: undefined,
      writesUnderWay: 0,
      receivesSnapshot: false,
    };
    this.#run = run;
    this.#driveFailures = new DriveFailures(this.drive);
    this.#note(`starts, run ${run.number}`);
    const environment = this.#environmentOf(run);
    const starting = this.#flags
      ? this.#join(run, environment, this.#flags(this.isSettled ? this.id : undefined))
      : startMember(this.settings, environment);
    starting.then(
      (member) => {
        if (process.isAlive) this.#started(run, member, environment);
      },
      (error: unknown) => {
        if (process.isAlive) this.#failed(run, error, 'refuses to start');
      },
    );
  }

  /** Joins the running cluster and starts the member, as a process with `--initial-cluster-state=existing` does. */
  async #join({ process }: MemberRun, environment: MemberEnvironment, flags: StoreSettings): Promise<Member> {
    const { ports } = this.#runContext;
    const ask = (url: string): ReturnType<PeerPorts['ask']> => ports.ask(process, url);
    this.settings = await settleMembership(flags, { files: environment.files, ask });
    this.#knowsId = true;
    return await startMember(this.settings, environment);
  }

  #started(run: MemberRun, member: Member, environment: MemberEnvironment): void {
    this.#note(`runs from entry ${member.machine.store.appliedIndex}, revision ${member.machine.store.revision}`);
    run.member = member;
    if (this.hasLeft) this.#runContext.verdict.violate(`${this.name} was removed, and starts again`);
    if (this.#fate.isDamaged) this.#runContext.marks.hit('damage survived');
    checkStart(this.name, member.machine.store, this.#runContext);
    // A real member serves clients only after it has caught up. The simulator serves them immediately, which is a
    // harder test.
    run.services = createMemberServices(member, environment);
    const publishing = new AbortController();
    const clientUrls = this.settings.advertiseClientUrls;
    const { lastIndex: committed } = this.#runContext.ledger;
    publishMemberAttributes({ member, environment, clientUrls, signal: publishing.signal }).then(
      () => checkCaughtUp(this.name, { store: member.machine.store, committed }, this.#runContext),
      (error: unknown) => error,
    );
    run.process.onDeath(() => publishing.abort());
  }

  #failed(run: MemberRun, error: unknown, how: EndKind): void {
    this.#note(`${how}: ${errorMessageOf(error)}`);
    const code = errorCodeOf(error) ?? '';
    if (this.#fate.isNoticed(code, { isSettled: this.isSettled })) return this.kill();
    if (code === 'MEMBER_REMOVED' && this.#leaves()) return this.kill();
    // The join is retried later, because the cluster may not know this member yet, or no peer was reachable.
    // A lagging peer may also take it for the member that had its URL before.
    if ((code === 'JOIN_FAILED' || (code === 'DATA_LOST' && how === 'refuses to start')) && this.#flags) {
      if (this.isSettled && this.#runContext.ledger.membership.removed.has(this.id)) this.#leavesBlank();
      this.#notBeforeMs = this.#runContext.scheduler.nowMs + joinAgainMs;
      return this.kill();
    }
    if (!this.#driveFailures.explain(code, how)) {
      const stack = error instanceof Error ? (error.stack ?? '') : '';
      this.#runContext.verdict.violate(`${this.name} ${how}: ${errorMessageOf(error)}\n${stack}`);
    }
    if (this.#run === run) this.kill();
  }

  /**
   * If the member has been removed from the cluster, records its departure, keeps the machine off and returns true.
   * Otherwise returns false.
   */
  #leaves(): boolean {
    const { ledger, marks } = this.#runContext;
    if (!ledger.membership.removed.has(this.id)) return false;
    marks.hit(this.hasLeft ? 'removed member does not start on its old disk' : 'removed member stopped');
    if (this.#departure === 'none') this.#departure = 'left';
    this.isHeld = true;
    return true;
  }

  /**
   * Records that the member was removed before it stored anything, and keeps the machine off. The other members have
   * forgotten it, so every attempt to join would fail.
   */
  #leavesBlank(): void {
    this.#departure = 'left blank';
    this.isHeld = true;
  }

  #markChangeUnderWay(): void {
    const raft = this.leads ? this.#run?.raft : undefined;
    if (raft?.status().confChangePending === true) {
      this.#runContext.marks.hit('leader down with a conf change under way');
    }
  }

  kill(): void {
    const run = this.#run;
    if (!run) return;
    const { marks } = this.#runContext;
    marks.hit('killed');
    if (this.leads) marks.hit('killed while it led');
    this.#markChangeUnderWay();
    if (run.receivesSnapshot) marks.hit('crash while a snapshot was received or installed');
    this.#note('is killed');
    this.#wasAdmitted = this.wasAdmitted;
    this.#run = undefined;
    run.process.kill();
  }

  losePower(): void {
    const { marks, ports } = this.#runContext;
    marks.hit('power lost');
    this.#markChangeUnderWay();
    if ((this.#run?.writesUnderWay ?? 0) > 0) marks.hit('power lost during a write of the log');
    const { member } = this;
    if (member && member.machine.state.durable.index < member.machine.store.appliedIndex) {
      marks.hit('power lost between log sync and state write');
    }
    if (this.#run?.receivesSnapshot === true) marks.hit('crash while a snapshot was received or installed');
    this.#note('loses power');
    ports.dark.add(this.name);
    this.#run?.process.kill({ withoutAWord: true });
    this.#wasAdmitted = this.wasAdmitted;
    this.#run = undefined;
    this.volume.losePower(this.#chance, marks);
  }

  /**
   * Shuts the member down cleanly and then corrupts its durable data. The shutdown must be clean, because only then
   * does the member record, in a separate file, that its log is synced up to the last index. The member needs that
   * record to detect a lost log tail.
   */
  damage(isAllowed: () => boolean = () => true): void {
    this.stop(() => {
      if (!isAllowed()) return;
      this.#note(`is damaged: ${this.#fate.damage(this.#chance)}`);
    });
  }

  /** Stops the member and rolls its disk back to an earlier shutdown, if the cluster can tolerate that. */
  rollBack(others: readonly Machine[], isAllowed: () => boolean = () => true): void {
    if (!this.#fate.hasCopy) return;
    this.stop(() => {
      if (!isAllowed()) return;
      this.#fate.rollBack(this.id, { others: others.map(({ id }) => id), note: () => this.#note('is rolled back') });
    });
  }

  /**
   * Calls `act` once, the next time that this machine reaches the given fault point, a named moment in the member's
   * work at which faults can be injected.
   */
  atNext(moment: FaultPoint, act: () => void): void {
    this.#faultPoints.atNext(moment, act);
  }

  /**
   * Stops the member gracefully, as SIGTERM does: it transfers leadership and then closes. Calls `whenGone` after it
   * has stopped.
   */
  stop(whenGone: () => void = () => undefined): void {
    const run = this.#run;
    const member = run?.member;
    if (!run || !member) return;
    this.#note('is told to stop');
    run.services = undefined;
    const end = async (): Promise<void> => {
      await member.handOver();
      member.machine.watchHub.close();
      await member.close();
    };
    const gone = (): void => {
      if (this.#run !== run) return;
      this.#note('has stopped');
      this.#runContext.marks.hit('stopped in good order');
      this.#wasAdmitted = this.wasAdmitted;
      this.#run = undefined;
      run.process.kill();
      whenGone();
      this.#fate.copy(this.id, run);
    };
    end().then(gone, (error: unknown) => {
      if (run.process.isAlive) this.#failed(run, error, 'does not stop in good order');
    });
  }

  #note(what: string): void {
    this.#runContext.trace.note(this.name, what);
  }

  #environmentOf(run: MemberRun): MemberEnvironment {
    return createMemberEnvironment(run, {
      name: this.name,
      membership: () => this.settings.membership,
      volume: this.volume,
      drive: this.drive,
      chance: this.#chance,
      background: this.#background,
      faultPoints: this.#faultPoints,
      runContext: this.#runContext,
      onFailure: (error) => this.#failed(run, error, 'stops'),
    });
  }

  /**
   * Compares the member's state with the state of the other members at `index`. Does nothing unless `index` is the
   * member's applied index.
   */
  compareState(index: number): void {
    const store = this.member?.machine.store;
    if (store?.appliedIndex === index) compareState(this.name, store, this.#runContext);
  }
}
