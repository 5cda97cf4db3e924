/**
 * The testbed of a chaos round (`Stage`): `flotilla store` processes, each with its own data directory, on a network
 * into which faults can be injected. Members are added and removed, but each member index keeps its address and
 * directory for the whole round. Every unexpected exit of a member is recorded.
 */
import { mkdirSync, mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import {
  type MemberPlan,
  type MemberProcess,
  spawnMember,
  stopProcess,
} from '@flotilla/store-server/test/support/cluster';
import { type Teardown, flotillaCommand } from '../../support/cluster.ts';
import type { ProcessFaults } from './fault-hooks.ts';
import type { ChannelTarget, Network, Place } from '../network/network.ts';
import { type SmallDisk, mountSmallDisk, needsMount } from './small-disk.ts';

/**
 * The flags of every member. The snapshot thresholds are so low that a member needs a snapshot to catch up after it was
 * down. The strict reconfiguration check is off, because the membership changes while other members are down.
 */
const memberOptions = { 'snapshot-count': 300, 'snapshot-catchup-entries': 100, 'strict-reconfig-check': false };
const hooks = fileURLToPath(new URL('fault-hooks.js', import.meta.url));
const noFaults: ProcessFaults = { wallOffsetMs: 0, diskDelayMs: 0 };

/**
 * The membership state of a member, as the testbed tracks it:
 * - joining: added to the cluster, but its join may be rejected until the members that it contacts know about it
 * - learning: running as a learner, without a vote; clients do not call it
 * - voting: a regular voting member
 * - leaving: being removed; it must exit and log that it was removed
 * - wiped: started with an empty disk; it must exit without serving
 * - gone: not a member; it is never started
 */
export type Standing = 'joining' | 'learning' | 'voting' | 'leaving' | 'wiped' | 'gone';

/**
 * A store member may exit on its own in these states. This table has the message that it must log in each case.
 */
const lastWordsOf: Partial<Readonly<Record<Standing, RegExp>>> = {
  joining: /can't be joined/,
  leaving: /has been permanently removed from the cluster/,
  wiped: /has lost its data|can't be joined/,
};

export interface StageOptions {
  /** Further flags of every member. */
  readonly flags?: MemberPlan['options'];
  /** The arguments with which Node runs a member. Default: those of `flotilla store`. */
  readonly program?: readonly string[];
}

interface Seat {
  readonly place: Place;
  plan: MemberPlan;
  standing: Standing;
  process: MemberProcess | undefined;
  runs: number;
  isExcused: boolean;
  /** The member's last log lines, if it exited on its own. */
  lastWords: string | undefined;
}

export class Stage {
  /** One line for each member that exited or failed to serve unexpectedly, with the reason. */
  readonly endings: string[] = [];
  readonly logs: string[] = [];
  readonly network: Network;
  readonly #directory = mkdtempSync(join(tmpdir(), 'flotilla-chaos-'));
  readonly #options: StageOptions;
  readonly #seats: Seat[] = [];
  /**
   * The small disk that is mounted on the directory of the last initial member. Undefined if this process may not mount
   * file systems.
   */
  #smallDisk: { readonly disk: SmallDisk; readonly member: number } | undefined;
  #closing: Promise<void> | undefined;

  /**
   * Creates a testbed with `size` voting members, without starting them. The teardown of `t` closes it, even if it is
   * still being opened.
   */
  static async open(t: Teardown, size: number, network: Network, options: StageOptions = {}): Promise<Stage> {
    const stage = new Stage(network, options);
    t.teardown(() => stage.close());
    for (let i = 0; i < size; i++) await stage.addSeat('voting');
    const initialCluster = stage.#seats.map(({ plan }, i) => `${plan.name}=${stage.peerUrlOf(i)}`).join();
    for (const seat of stage.#seats) seat.plan = withOptions(seat.plan, { 'initial-cluster': initialCluster });
    if (!needsMount())
      stage.#smallDisk = { disk: mountSmallDisk(dirname(stage.dataDirOf(size - 1))), member: size - 1 };
    return stage;
  }

  private constructor(network: Network, options: StageOptions) {
    this.network = network;
    this.#options = options;
  }

  /** The members into which faults may be injected: the learners and voters. */
  get members(): readonly number[] {
    return this.#inStanding('learning', 'voting');
  }

  /** The members that clients may call: the voters, including those that are being removed. */
  get callable(): readonly number[] {
    return this.#inStanding('voting', 'leaving');
  }

  get voters(): readonly number[] {
    return this.#inStanding('voting');
  }

  /**
   * The disk that can be filled, and the member that uses it. Undefined if there is no such disk or that member has
   * been removed.
   */
  get smallDisk(): { readonly disk: SmallDisk; readonly member: number } | undefined {
    return this.#smallDisk && this.members.includes(this.#smallDisk.member) ? this.#smallDisk : undefined;
  }

  nameOf(i: number): string {
    return this.#seat(i).plan.name;
  }

  dataDirOf(i: number): string {
    return this.#seat(i).plan.dataDir;
  }

  endpointOf(i: number): ChannelTarget {
    return this.#seat(i).place.endpoint;
  }

  peerUrlOf(i: number): string {
    return this.#seat(i).place.options['initial-advertise-peer-urls']?.[0] ?? '';
  }

  /**
   * Returns how many times a member has been started. A member's serializable reads may only be compared within one
   * such run.
   */
  runOf(i: number): number {
    return this.#seat(i).runs;
  }

  /**
   * Allocates the address and directory for one more member, and returns its index. With the default state, `gone`, the
   * member cannot be started yet.
   */
  async addSeat(standing: Standing = 'gone'): Promise<number> {
    const name = `m${this.#seats.length + 1}`;
    const place = await this.network.settle(name, (holds) => this.#memberOf(holds));
    this.#refuseOnceClosed();
    const dataDir = join(this.#directory, name, 'data');
    mkdirSync(dirname(dataDir), { recursive: true });
    const options = { name, 'data-dir': dataDir, ...memberOptions, ...this.#options.flags, ...place.options };
    const plan = { name, clientPort: 0, peerPort: 0, dataDir, options, launcher: place.launcher };
    const seat = { place, plan, standing, process: undefined, runs: 0, isExcused: false, lastWords: undefined };
    this.setFaults(this.#seats.push(seat) - 1, {});
    return this.#seats.length - 1;
  }

  /** Sets the `--initial-cluster` flag of a joining member, which lists the names and URLs of all members. */
  setInitialCluster(i: number, initialCluster: string): void {
    const seat = this.#seat(i);
    seat.plan = withOptions(seat.plan, {
      'initial-cluster': initialCluster,
      'initial-cluster-state': 'existing',
    });
  }

  setStanding(i: number, standing: Standing): void {
    this.#seat(i).standing = standing;
  }

  /** Simulates the loss of a member's disk by deleting its data directory. */
  loseDisk(i: number): void {
    rmSync(this.dataDirOf(i), { recursive: true, force: true });
  }

  setFaults(i: number, faults: Partial<ProcessFaults>): void {
    const path = this.#faultsPath(i);
    writeFileSync(`${path}.new`, JSON.stringify({ ...noFaults, ...faults }));
    renameSync(`${path}.new`, path);
  }

  async start(i: number): Promise<void> {
    const seat = this.#seat(i);
    if (seat.standing === 'gone' || seat.process) return;
    this.#refuseOnceClosed();
    await seat.place.open();
    if (seat.process) return;
    this.#refuseOnceClosed();
    seat.runs++;
    seat.lastWords = undefined;
    const env = { CHAOS_FAULTS: this.#faultsPath(i), NODE_OPTIONS: `--import=${hooks}` };
    const started = spawnMember(seat.plan, env, this.#options.program ?? [flotillaCommand, 'store']);
    seat.process = started;
    void started.exited.then((code) => this.#ended(i, started, code));
  }

  /** Allows the member to exit on its own once, without that being recorded as a failure. */
  excuse(i: number): void {
    this.#seat(i).isExcused = true;
  }

  /** Reverts `excuse`: an exit of the member counts as a failure again. */
  pardon(i: number): void {
    this.#seat(i).isExcused = false;
  }

  async stop(i: number, signal: 'SIGTERM' | 'SIGKILL'): Promise<void> {
    const seat = this.#seat(i);
    const member = seat.process;
    if (!member) return;
    seat.process = undefined;
    seat.lastWords = undefined;
    const stopped = stopProcess(member, signal);
    // Send SIGCONT, because a process that was frozen with SIGSTOP does not handle SIGTERM.
    member.child.kill('SIGCONT');
    await stopped;
    this.logs.push(...member.log.map((line) => `${this.nameOf(i)} ${line}`));
    await seat.place.shut();
  }

  signal(i: number, signal: 'SIGSTOP' | 'SIGCONT'): void {
    this.#seat(i).process?.child.kill(signal);
  }

  /** Resolves with undefined once a member is serving, or with its last log lines if it exits instead. */
  async served(i: number): Promise<string | undefined> {
    const { process: member, lastWords } = this.#seat(i);
    if (!member) return lastWords ?? 'it does not run';
    return await member.ready.then(
      () => undefined,
      () => wordsOf(member),
    );
  }

  /**
   * Resolves when a member has exited: with its last log lines if it exited on its own, and with undefined if the test
   * stopped it.
   */
  async ended(i: number): Promise<string | undefined> {
    await this.#seat(i).process?.exited;
    return this.#seat(i).lastWords;
  }

  async allServe(): Promise<void> {
    for (const i of this.members) {
      await this.start(i);
      this.signal(i, 'SIGCONT');
    }
    const silent = await Promise.all(
      this.members.map(async (i) => {
        const run = this.runOf(i);
        const words = await this.served(i);
        // A member that does not serve is a failure, unless it was removed or replaced in the meantime.
        const isStillThere = this.members.includes(i) && this.runOf(i) === run;
        return words === undefined || !isStillThere ? [] : [`${this.nameOf(i)} does not serve: ${words}`];
      }),
    );
    this.endings.push(...silent.flat());
  }

  /** Kills all members and deletes their directories. No member can be started afterwards. Idempotent. */
  close(): Promise<void> {
    return (this.#closing ??= this.#close());
  }

  async #close(): Promise<void> {
    for (const [i, { place }] of this.#seats.entries()) {
      this.signal(i, 'SIGCONT');
      await this.stop(i, 'SIGKILL');
      await place.shut();
    }
    this.#smallDisk?.disk.unmount();
    rmSync(this.#directory, { recursive: true, force: true });
    await this.network.close();
  }

  /**
   * Throws if the testbed is closed. Faults may still be running after a round was stopped, and they must not restart
   * its members.
   */
  #refuseOnceClosed(): void {
    if (this.#closing) throw new Error('cannot start or add a member: the round is over');
  }

  #seat(i: number): Seat {
    const seat = this.#seats[i];
    if (!seat) throw new Error(`no member ${i}`);
    return seat;
  }

  #inStanding(...standings: readonly Standing[]): readonly number[] {
    return this.#seats.flatMap(({ standing }, i) => (standings.includes(standing) ? [i] : []));
  }

  #faultsPath(i: number): string {
    return join(this.#directory, `${this.nameOf(i)}.faults`);
  }

  #memberOf(holds: (pid: number) => boolean): string | undefined {
    return this.#seats.find(({ process }) => process?.child.pid !== undefined && holds(process.child.pid))?.plan.name;
  }

  #ended(i: number, member: MemberProcess, code: number | NodeJS.Signals): void {
    const seat = this.#seat(i);
    if (seat.process !== member) return;
    seat.process = undefined;
    this.logs.push(...member.log.map((line) => `${this.nameOf(i)} ${line}`));
    const words = wordsOf(member);
    seat.lastWords = words;
    void seat.place.shut();
    const expected = lastWordsOf[seat.standing];
    if (expected?.test(words) === true) return;
    if (seat.isExcused) {
      seat.isExcused = false;
      return;
    }
    this.endings.push(`${this.nameOf(i)} (${seat.standing}) ended by itself with ${code}: ${words}`);
  }
}

function withOptions(plan: MemberPlan, options: MemberPlan['options']): MemberPlan {
  return { ...plan, options: { ...plan.options, ...options } };
}

function wordsOf({ log }: MemberProcess): string {
  return log.slice(-3).join('; ');
}
