/**
 * Faults of a machine's disk that no crash causes: files are damaged, or all of it is put back to what it was at an
 * earlier stop. Its member must notice, and its operator must then replace it.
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

/** A copy of the disk at the last clean shutdown, with the member's promises and known voters at that time. */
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

  /** The number of faults done to the disk. */
  get faults(): number {
    return this.#faults;
  }

  get isDamaged(): boolean {
    return this.#isDamaged;
  }

  /** Whether the files are damaged or older than what the member had confirmed, and the member has said so. */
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

  /** Damages durable data. @returns a description */
  damage(chance: Chance): string {
    this.#faults++;
    this.#isDamaged = true;
    const what = this.#volume.damage(chance);
    this.#runContext.marks.hit('files damaged');
    return what;
  }

  /**
   * Rolls the disk back to the copy, only if the cluster can tolerate that. The other members must hold everything that
   * is lost here, and no vote or membership change may be lost.
   * @param note called after the rollback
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

  /** Whether a member that ended with this code has noticed what was done to its disk. */
  isNoticed(code: string, { isSettled }: { readonly isSettled: boolean }): boolean {
    // Without a witness file the member believes that it is new, and the others refuse its join.
    const isRejected = rejections.has(code) || (isSettled && code === 'JOIN_FAILED');
    if (this.#isDamaged && isRejected) return this.#lose('damage refused');
    return this.#isRolledBack && code === 'DISK_ROLLED_BACK' && this.#lose('rolled back disk found');
  }

  #lose(mark: 'damage refused' | 'rolled back disk found'): true {
    this.#runContext.marks.hit(mark);
    this.#isLost = true;
    return true;
  }
}

/** The way in which a member ended when nobody had killed it. */
export type EndKind = 'refuses to start' | 'stops' | 'does not stop in good order';

/** Errors with which a member may stop when its drive has failed. Every other one is a bug. */
const diskFailures = new Set(['LOG_WRITE_FAILED', 'STATE_WRITE_FAILED', 'EIO']);
/** A running member survives a full disk. A member that starts or stops may fail with one of these codes. */
const diskFullErrors = new Set([
  ...diskFailures,
  'ENOSPC',
  'DATA_NO_ROOM',
  'DATA_DIRECTORY',
  'STATE_DISK_FULL',
  'STATE_SPENT',
]);

/** A member may stop or fail to start only if its drive failed or was full during this run of the member. */
export class DriveFailures {
  readonly #drive: Drive;
  readonly #before: { readonly failures: number; readonly rejections: number };

  /** Create it when a run of the member begins. */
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
