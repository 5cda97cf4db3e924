/**
 * Decides whether a drive excuses a member that stops or does not start: only if the drive failed or was full during
 * this run of the member.
 */
import type { Drive } from '../disk/drive.ts';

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
