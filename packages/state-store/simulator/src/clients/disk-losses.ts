/**
 * Damages disks, or rolls them back, while the membership changes. Only one disk is lost at a time, and only if no
 * majority can need its member before the member is replaced. No other change is requested until then.
 */
import { isJoint } from '@flotilla/raft';
import type { Machine } from '../machines/machine.ts';
import type { Chance } from '../environment/chance.ts';
import { type ClientContext, sleepSimulated } from './client-context.ts';

/** With this many voters, one may be lost even while a change is under way. */
const plentyVoters = 5;
/** With this many voters, one may be lost when no change is under way. */
const enoughVoters = 3;
/** A member that was asked for a change, and has not answered, proposes it within this time or never. */
const proposedWithinMs = 8000;
/** A member that was told to stop has stopped within this time, or is left as it is. */
const stopsWithinMs = 4000;
/** The longest wait for a moment at which the disk can be spared. After that, the disk is kept. */
const timeoutMs = 12_000;
const lookMs = 50;

export class DiskLosses {
  readonly #shared: ClientContext;
  readonly #chance: Chance;
  #quietFromMs = 0;

  constructor(shared: ClientContext, chance: Chance) {
    this.#shared = shared;
    this.#chance = chance;
  }

  /** Whether the next step is the loss of a disk instead of a membership change. */
  get isDue(): boolean {
    return this.#chance.happens(0.3);
  }

  /** Records that a change was requested and its outcome is unknown. */
  changeIsUncertain(): void {
    this.#quietFromMs = this.#shared.scheduler.nowMs + proposedWithinMs;
  }

  /** The member that waits for its operator. */
  get lost(): Machine | undefined {
    return this.#shared.machines.find((machine) => machine.hasLostDisk && machine.isMember);
  }

  /** Machines that waited for their operator, who has removed their members. */
  get removed(): readonly Machine[] {
    const { machines, ledger } = this.#shared;
    return machines.filter(({ hasLostDisk, id }) => hasLostDisk && ledger.membership.removed.has(id));
  }

  /** Resolves when the member has noticed the loss, or runs on as before. */
  async loseOne(): Promise<void> {
    const { machines, scheduler, ledger } = this.#shared;
    const machine = this.#chance.pick(machines);
    const isPutBack = this.#chance.happens(0.4);
    if (isPutBack) {
      // The disk's content at this stop is the copy that is put back later.
      machine.stop();
      await sleepSimulated(scheduler, this.#chance.magnitude(300, 2000));
    }
    if (!(await this.#until(timeoutMs, () => machine.member !== undefined && this.#canBeSpared(machine)))) return;
    const { diskFaults } = machine;
    const limitMs = scheduler.nowMs + stopsWithinMs;
    const isAllowed = (): boolean => scheduler.nowMs < limitMs && !this.#shared.isOver && this.#canBeSpared(machine);
    if (isPutBack) machine.rollBack(this.#others(machine), isAllowed);
    else machine.damage(isAllowed);
    if (!(await this.#until(stopsWithinMs, () => machine.diskFaults > diskFaults))) return;
    const { lastIndex } = ledger;
    await this.#until(Infinity, () => machine.hasLostDisk || machine.appliedIndex >= lastIndex);
  }

  #others(machine: Machine): Machine[] {
    return this.#shared.machines.filter((other) => other !== machine && other.isMember);
  }

  #canBeSpared(machine: Machine): boolean {
    const { config } = this.#shared.ledger.membership.now;
    if (!machine.isSettled || !machine.isMember || isJoint(config) || this.lost) return false;
    // A newcomer that has not begun counts as a missing disk. It also needs half of the voters to learn its id.
    if (!this.#others(machine).every(({ hasBegun }) => hasBegun)) return false;
    const { length } = config.voters;
    if (length >= plentyVoters) return true;
    return this.#isQuiet(machine) && (length >= enoughVoters || !config.voters.includes(machine.id));
  }

  /**
   * Whether no membership change is under way, and none can still appear. The machine itself was checked before it
   * stopped.
   */
  #isQuiet(machine: Machine): boolean {
    const { scheduler } = this.#shared;
    const isClear = (other: Machine): boolean => other.knowsNoChange;
    const own = machine.run ? isClear(machine) : true;
    return own && scheduler.nowMs >= this.#quietFromMs && this.#others(machine).every(isClear);
  }

  async #until(withinMs: number, condition: () => boolean): Promise<boolean> {
    const { scheduler } = this.#shared;
    const limitMs = scheduler.nowMs + withinMs;
    while (!condition()) {
      if (this.#shared.isOver || scheduler.nowMs >= limitMs) return false;
      await sleepSimulated(scheduler, lookMs);
    }
    return !this.#shared.isOver;
  }
}
