/** Processes of this machine, as /proc shows them. */
import { readFileSync, readdirSync } from 'node:fs';

/** Process ids whose environment (`NAME=value\0…`) fulfils the condition. */
export function childProcesses(condition: (environment: string) => boolean): number[] {
  return readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name))
    .map(Number)
    .filter((pid) => condition(environmentOf(pid)));
}

function environmentOf(pid: number): string {
  try {
    return readFileSync(`/proc/${pid}/environ`, 'utf8');
  } catch (error) {
    // It ended meanwhile, or is another user's.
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
  /** How often its main thread began to run after it had waited for something: what an idle process does by itself. */
  readonly wakeUps: number;
}

/** Since the process began. Threads that have ended count no more. Linux only. */
export function readProcessActivity(pid: number): Activity {
  const tasks = `/proc/${pid}/task`;
  const cpuMs = readdirSync(tasks).reduce((sum, thread) => sum + cpuMsOf(`${tasks}/${thread}`), 0);
  const [, wakeUps] = /^voluntary_ctxt_switches:\s+(\d+)$/m.exec(readFileSync(`${tasks}/${pid}/status`, 'utf8')) ?? [];
  return { cpuMs, wakeUps: Number(wakeUps) };
}

/** To the nanosecond, where `stat` counts hundredths of a second. */
function cpuMsOf(task: string): number {
  try {
    return Number(readFileSync(`${task}/schedstat`, 'latin1').split(' ')[0]) / 1e6;
  } catch (error) {
    if (['ENOENT', 'ESRCH'].includes((error as NodeJS.ErrnoException).code ?? '')) return 0;
    throw error;
  }
}
