/**
 * Waits for restic's repository locks, and removes stale ones. A backup takes a shared lock, and pruning takes an
 * exclusive lock. A power loss leaves these locks behind, and restic never removes them automatically.
 */
import { readFileSync } from 'node:fs';
import { hostname } from 'node:os';
import { OperatingError, errorCodeOf, retry, tolerate } from '@flotilla/base';
import { type Restic, describeLockHolder } from './restic.ts';

export interface ResticLock {
  /**
   * When the lock was last renewed, in RFC 3339 format. A running restic process renews its lock every five minutes.
   */
  readonly time: string;
  readonly hostname: string;
  readonly pid: number;
}

interface Observer {
  readonly nowMs: number;
  readonly hostname: string;
  /**
   * Returns the name of the program that has this PID on the local machine, or undefined if there is no such process.
   */
  readonly programName: (pid: number) => string | undefined;
}

/** The age, in milliseconds, after which restic itself considers a lock stale. */
const staleMs = 30 * 60_000;
const lockPollMs = 10_000;

/**
 * Returns the restic arguments that remove the locks, or undefined if any lock may still be in use. Adds `--remove-all`
 * if an unrelated program has reused a lock's PID after a reboot, because a plain `unlock` would keep that lock and
 * send SIGHUP to the program.
 */
export function planUnlock(locks: readonly ResticLock[], observer: Observer): readonly string[] | undefined {
  const young = locks.filter(({ time }) => observer.nowMs - Date.parse(time) <= staleMs);
  if (young.some((lock) => lock.hostname !== observer.hostname)) return undefined;
  const programs = young.flatMap(({ pid }) => observer.programName(pid) ?? []);
  if (programs.some((name) => name.startsWith('restic'))) return undefined;
  return programs.length === 0 ? ['unlock'] : ['unlock', '--remove-all'];
}

function programName(pid: number): string | undefined {
  return tolerate(['ENOENT', 'ESRCH'], () => readFileSync(`/proc/${pid}/comm`, 'utf8').trim());
}

/**
 * Removes the repository's locks if all of them are stale.
 * @returns true if the repository should now be unlocked
 */
async function removeStaleLocks(restic: Restic): Promise<boolean> {
  const locks: ResticLock[] = [];
  for (const id of (await restic.run(['list', 'locks', '--no-lock'])).match(/\b[0-9a-f]{64}\b/g) ?? []) {
    const [read] = await Promise.allSettled([restic.run(['cat', 'lock', id, '--no-lock'])]);
    // If the lock cannot be read, its owner has just renewed or removed it, so it is not stale.
    if (read.status === 'rejected') return false;
    locks.push(JSON.parse(read.value) as ResticLock);
  }
  const command = planUnlock(locks, { nowMs: restic.clock.wallMs(), hostname: hostname(), programName });
  if (command && locks.length > 0) {
    restic.report('removing the locks that an interrupted restic has left in the repository');
    await restic.run(command);
  }
  return command !== undefined;
}

/**
 * Calls `attempt`, and retries while the repository is locked. Removes stale locks between attempts.
 * @param waitMs how long to wait for a lock that may still be in use. Default: long enough for a newly created lock to
 *   become stale.
 * @throws OperatingError `REPOSITORY_LOCKED` if the wait times out, and any other error of `attempt`
 */
export async function retryWhileLocked<T>(
  restic: Restic,
  attempt: () => Promise<T>,
  waitMs = staleMs + 60_000,
): Promise<T> {
  const { clock, signal, report } = restic;
  const deadlineMs = clock.monotonicMs() + waitMs;
  const isLocked = (error: unknown): boolean => errorCodeOf(error) === 'REPOSITORY_LOCKED';
  let failures = 0;
  const attemptOrExplain = async (): Promise<T> => {
    try {
      return await attempt();
    } catch (error) {
      if (!isLocked(error)) throw error;
      const round = failures++;
      if ((await removeStaleLocks(restic)) && round === 0) return await attemptOrExplain();
      const advice = 'if that restic no longer runs, `restic unlock --remove-all` removes its lock';
      const text = `the repository is ${describeLockHolder(error)}; ${advice}`;
      if (round % 30 === 0 && clock.monotonicMs() < deadlineMs) report(`waiting, because ${text}`);
      throw new OperatingError('REPOSITORY_LOCKED', text, { cause: error });
    }
  };
  return await retry(attemptOrExplain, { clock, signal, backoff: lockPollMs, timeoutMs: waitMs, retries: isLocked });
}
