/**
 * restic's locks. A backup takes a shared lock, and pruning an exclusive one. A power loss leaves them behind, and restic
 * never removes them by itself.
 */
import { readFileSync } from 'node:fs';
import { hostname } from 'node:os';
import { OperatingError, errorCodeOf, errorMessageOf, sleep } from '@flotilla/base';
import type { Restic } from './restic.ts';

export interface ResticLock {
  /** RFC 3339. A running restic renews its lock every five minutes. */
  readonly time: string;
  readonly hostname: string;
  readonly pid: number;
}

interface Observer {
  readonly nowMs: number;
  readonly hostname: string;
  /** Returns the name of the program with this pid on the observer's machine, if there is one. */
  readonly programName: (pid: number) => string | undefined;
}

/** The age at which restic itself calls a lock stale. */
const staleMs = 30 * 60_000;
const retryMs = 10_000;

/**
 * Returns the restic command that removes the locks, or undefined unless all are stale. A plain `unlock` would keep a lock
 * whose pid another program has got after a reboot, and would send SIGHUP to that program.
 */
export function planUnlock(locks: readonly ResticLock[], observer: Observer): readonly string[] | undefined {
  const young = locks.filter(({ time }) => observer.nowMs - Date.parse(time) <= staleMs);
  if (young.some((lock) => lock.hostname !== observer.hostname)) return undefined;
  const programs = young.flatMap(({ pid }) => observer.programName(pid) ?? []);
  if (programs.some((name) => name.startsWith('restic'))) return undefined;
  return programs.length === 0 ? ['unlock'] : ['unlock', '--remove-all'];
}

function programName(pid: number): string | undefined {
  try {
    return readFileSync(`/proc/${pid}/comm`, 'utf8').trim();
  } catch (error) {
    if (errorCodeOf(error) === 'ENOENT' || errorCodeOf(error) === 'ESRCH') return undefined;
    throw error;
  }
}

/** @returns true if no lock should be left */
async function removeStaleLocks(restic: Restic): Promise<boolean> {
  const locks: ResticLock[] = [];
  for (const id of (await restic.run(['list', 'locks', '--no-lock'])).match(/\b[0-9a-f]{64}\b/g) ?? []) {
    const [read] = await Promise.allSettled([restic.run(['cat', 'lock', id, '--no-lock'])]);
    // Its owner has just renewed or removed it.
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
 * Runs `attempt` again while the repository is locked, and removes stale locks in between.
 * @param waitMs how long to wait for a lock that may be alive. Default: until even a new lock has become stale.
 * @throws OperatingError `REPOSITORY_LOCKED`, and what `attempt` throws
 */
export async function retryWhileLocked<T>(
  restic: Restic,
  attempt: () => Promise<T>,
  waitMs = staleMs + 60_000,
): Promise<T> {
  const { clock, signal, report } = restic;
  const deadlineMs = clock.monotonicMs() + waitMs;
  for (let round = 0; ; round++) {
    try {
      return await attempt();
    } catch (error) {
      if (errorCodeOf(error) !== 'REPOSITORY_LOCKED') throw error;
      if ((await removeStaleLocks(restic)) && round === 0) continue;
      const advice = 'if that restic no longer runs, `restic unlock --remove-all` removes its lock';
      const holder = /already locked.*? on \S+/.exec(errorMessageOf(error))?.[0] ?? 'locked';
      const text = `the repository is ${holder}; ${advice}`;
      if (clock.monotonicMs() >= deadlineMs) throw new OperatingError('REPOSITORY_LOCKED', text, { cause: error });
      if (round % 30 === 0) report(`waiting, because ${text}`);
      await sleep(clock, retryMs, signal);
    }
  }
}
