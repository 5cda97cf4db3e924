/** Functions that inspect this machine's processes through /proc. */
import { readFileSync, readdirSync } from 'node:fs';

/** Returns the IDs of all processes whose environment, in the form `NAME=value\0…`, satisfies `condition`. */
export function childProcesses(condition: (environment: string) => boolean): number[] {
  return readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name))
    .map(Number)
    .filter((pid) => condition(environmentOf(pid)));
}

/** Returns the result of `read`, or undefined if the process or cgroup that it reads has gone in the meantime. */
export function ifThere<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch (error) {
    if (['ENOENT', 'ESRCH', 'ENODEV'].includes((error as NodeJS.ErrnoException).code ?? '')) return undefined;
    throw error;
  }
}

function environmentOf(pid: number): string {
  try {
    return readFileSync(`/proc/${pid}/environ`, 'utf8');
  } catch (error) {
    // The process has exited in the meantime, or belongs to another user.
    if (['ENOENT', 'ESRCH', 'EACCES'].includes((error as NodeJS.ErrnoException).code ?? '')) return '';
    throw error;
  }
}

export function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EPERM';
  }
}

export interface Activity {
  readonly cpuMs: number;
  /**
   * The number of voluntary context switches of the process's main thread. For an idle process, this counts how often
   * its own timers wake it.
   */
  readonly wakeUps: number;
}

/**
 * Returns a process's CPU time and wake-ups since it started. The CPU time of threads that have exited is not included.
 * Works only on Linux.
 */
export function readProcessActivity(pid: number): Activity {
  const tasks = `/proc/${pid}/task`;
  const cpuMs = readdirSync(tasks).reduce((sum, thread) => sum + cpuMsOf(`${tasks}/${thread}`), 0);
  const [, wakeUps] = /^voluntary_ctxt_switches:\s+(\d+)$/m.exec(readFileSync(`${tasks}/${pid}/status`, 'utf8')) ?? [];
  return { cpuMs, wakeUps: Number(wakeUps) };
}

/**
 * Returns a thread's CPU time in milliseconds, or 0 if the thread has exited. It reads `schedstat`, which has
 * nanosecond resolution, whereas `stat` only has hundredths of a second.
 */
function cpuMsOf(task: string): number {
  try {
    return Number(readFileSync(`${task}/schedstat`, 'latin1').split(' ')[0]) / 1e6;
  } catch (error) {
    if (['ENOENT', 'ESRCH'].includes((error as NodeJS.ErrnoException).code ?? '')) return 0;
    throw error;
  }
}
