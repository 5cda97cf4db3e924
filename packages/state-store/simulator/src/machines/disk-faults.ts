/**
 * Injects disk faults that a crash alone cannot cause: damaged files, or a rollback of the whole disk to an earlier
 * shutdown. The store member must detect the fault, and the operator must then replace the member.
 */
import type { NodeId } from '@flotilla/raft';
import { configText } from '../checks/membership-model.ts';
import type { Drive } from '../disk/drive.ts';
import type { Volume, VolumeCopy } from '../disk/volume.ts';
import type { Chance } from '../environment/chance.ts';
import type { MemberRun } from './member-run.ts';
import type { RunContext } from './run-context.ts';

/** The error codes with which a member refuses to start on damaged files. */
const rejections = new Set([
  'DATA_CORRUPT',
  'DATA_MISSING',
  'DATA_FORMAT',
  'STATE_DAMAGED',
  'STATE_FOREIGN',
  'STATE_FORMAT',
]);

/**
 * A copy of the disk from the last clean shutdown, with the member's durable term and vote (`promise`) and its Raft
 * configuration at that time.
 */
interface Copy {
  readonly volume: VolumeCopy;
  readonly promise: string;
  readonly config: string;
}

export class DiskFaults {
  readonly #volume: Volume;
  readonly #runContext: RunContext;
  #copy: Copy | undefined;
  #isDamaged = false;
  #isRolledBack = false;
  #isLost = false;
  #faults = 0;

  constructor(volume: Volume, runContext: RunContext) {
    this.#volume = volume;
    this.#runContext = runContext;
  }

  /** The number of faults injected into this disk. */
  get faults(): number {
    return this.#faults;
  }

  get isDamaged(): boolean {
    return this.#isDamaged;
  }

  /** True once the member has reported that its files are damaged, or are older than what it had acknowledged. */
  get isLost(): boolean {
    return this.#isLost;
  }

  get hasCopy(): boolean {
    return this.#copy !== undefined;
  }

  /** Copies the disk after a clean shutdown. */
  copy(id: NodeId, { raft }: MemberRun): void {
    const config = raft ? configText(raft.config) : '';
    this.#copy = { volume: this.#volume.copy(), promise: this.#runContext.durable.promiseOf(id), config };
  }

  /**
   * Corrupts or deletes some durable data on the disk.
   * @returns a description of the damage
   */
  damage(chance: Chance): string {
    this.#faults++;
    this.#isDamaged = true;
    const what = this.#volume.damage(chance);
    this.#runContext.marks.hit('files damaged');
    return what;
  }

  /**
   * Rolls a member's disk back to a copy that was saved earlier, but only if the cluster can tolerate that. The other
   * members must have every entry that this member loses, and no vote or membership change may be lost.
   * @param note called if the disk is rolled back
   */
  rollBack(id: NodeId, { others, note }: { readonly others: readonly NodeId[]; readonly note: () => void }): void {
    const copy = this.#copy;
    const { durable, marks, ledger } = this.#runContext;
    const isBorne =
      copy &&
      copy.config === configText(ledger.membership.now.config) &&
      copy.promise === durable.promiseOf(id) &&
      durable.isHeldByAll(id, others);
    if (!isBorne) return;
    this.#faults++;
    marks.hit('disk rolled back');
    note();
    this.#isRolledBack = true;
    this.#volume.rollBack(copy.volume);
    durable.forget(id);
  }

  /**
   * Returns true if a member's error code shows that it detected the injected disk fault. The disk then counts as lost.
   */
  isNoticed(code: string, { isSettled }: { readonly isSettled: boolean }): boolean {
    // A failed join counts too, because a member that has lost its witness file, which records its identity, believes
    // that it is new, and the other members refuse to let it join.
    const isRejected = rejections.has(code) || (isSettled && (code === 'JOIN_FAILED' || code === 'DATA_LOST'));
    if (this.#isDamaged && isRejected) return this.#lose('damage refused');
    return this.#isRolledBack && code === 'DISK_ROLLED_BACK' && this.#lose('rolled back disk found');
  }

  #lose(mark: 'damage refused' | 'rolled back disk found'): true {
    this.#runContext.marks.hit(mark);
    this.#isLost = true;
    return true;
  }
}

/** The ways in which a member can fail without having been killed. */
export type EndKind = 'refuses to start' | 'stops' | 'does not stop in good order';

/** The error codes with which a member may stop after its drive has failed. Any other code is a bug. */
const diskFailures = new Set(['LOG_WRITE_FAILED', 'STATE_WRITE_FAILED', 'EIO']);
/**
 * The error codes with which a member may fail on a full disk while it starts or shuts down. A running member must
 * survive a full disk.
 */
const diskFullErrors = new Set([
  ...diskFailures,
  'ENOSPC',
  'DATA_NO_ROOM',
  'DATA_DIRECTORY',
  'STATE_DISK_FULL',
  'STATE_SPENT',
]);

/**
 * Decides whether a drive fault explains a member's failure. A member may stop or fail to start only if its drive
 * failed or was full since that member process started.
 */
export class DriveFailures {
  readonly #drive: Drive;
  readonly #before: { readonly failures: number; readonly rejections: number };

  /** Records the drive's current error counts. Create an instance each time the member starts. */
  constructor(drive: Drive) {
    this.#drive = drive;
    this.#before = { failures: drive.failures, rejections: drive.rejections };
  }

  explain(code: string, how: EndKind): boolean {
    const hasFailed = this.#drive.failures > this.#before.failures && diskFailures.has(code);
    const ranOutOfSpace =
      this.#drive.rejections > this.#before.rejections && diskFullErrors.has(code) && how !== 'stops';
    return hasFailed || ranOutOfSpace;
  }
}
