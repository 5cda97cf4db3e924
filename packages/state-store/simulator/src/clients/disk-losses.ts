/**
 * In simulation runs with membership changes, damages a member's disk or rolls it back to an earlier state. Only one
 * disk is lost at a time, and only if the other members can keep a quorum until the affected member is replaced. No
 * other membership change is requested in the meantime.
 */
import { isJoint } from '@flotilla/raft';
import type { Machine } from '../machines/machine.ts';
import type { Chance } from '../environment/chance.ts';
import { type ClientContext, sleepSimulated } from './client-context.ts';

/** The number of voters at which a disk may be lost even while a membership change is in progress. */
const plentyVoters = 5;
/** The number of voters at which a disk may be lost if no membership change is in progress. */
const enoughVoters = 3;
/**
 * If a membership request got no response, the member either proposes the change within this many milliseconds or never
 * does.
 */
const proposedWithinMs = 8000;
/** How long to wait for a member to stop, in milliseconds. If it takes longer, its disk is left intact. */
const stopsWithinMs = 4000;
/**
 * How long to wait for a moment at which the disk can safely be lost, in milliseconds. After that, the disk is left
 * intact.
 */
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

  /** Decides at random whether the next step is a disk loss instead of a membership change. */
  get isDue(): boolean {
    return this.#chance.happens(0.3);
  }

  /** Records that a membership change was requested and its outcome is unknown. */
  changeIsUncertain(): void {
    this.#quietFromMs = this.#shared.scheduler.nowMs + proposedWithinMs;
  }

  /** The machine, if any, whose member has lost its disk and has not yet been removed by the operator. */
  get lost(): Machine | undefined {
    return this.#shared.machines.find((machine) => machine.hasLostDisk && machine.isMember);
  }

  /** The machines that have lost their disks and whose members the operator has since removed. */
  get removed(): readonly Machine[] {
    const { machines, ledger } = this.#shared;
    return machines.filter(({ hasLostDisk, id }) => hasLostDisk && ledger.membership.removed.has(id));
  }

  /**
   * Damages or rolls back the disk of a random machine, if that is safe. Resolves when the member has detected the loss
   * or has caught up again.
   */
  async loseOne(): Promise<void> {
    const { machines, scheduler, ledger } = this.#shared;
    const machine = this.#chance.pick(machines);
    const isPutBack = this.#chance.happens(0.4);
    if (isPutBack) {
      // Stopping the machine saves a copy of its disk, to which the disk is rolled back later.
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
    // No disk may be lost while a member has not been admitted yet. Such a member already weakens the quorum as a lost
    // disk does, and its admission needs a majority of the other voters.
    if (!this.#others(machine).every(({ wasAdmitted }) => wasAdmitted)) return false;
    const { length } = config.voters;
    if (length >= plentyVoters) return true;
    return this.#isQuiet(machine) && (length >= enoughVoters || !config.voters.includes(machine.id));
  }

  /**
   * Returns true if no membership change is in progress and no earlier request can still produce one. If `machine` is
   * stopped, its own log was checked before it stopped.
   */
  #isQuiet(machine: Machine): boolean {
    const { scheduler } = this.#shared;
    const isClear = (other: Machine): boolean => other.hasAppliedAllConfChanges;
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
