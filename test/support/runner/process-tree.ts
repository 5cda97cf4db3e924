/** Finds and signals all processes that a test file has started. */
import { execFileSync } from 'node:child_process';
import { readFileSync, readdirSync } from 'node:fs';

export interface ProcessEntry {
  readonly pid: number;
  readonly parentPid: number;
  readonly environment: string;
}

/**
 * Returns the result of `action`, or undefined if it fails because its process has exited or belongs to another user.
 */
function unlessOutOfReach<T>(action: () => T): T | undefined {
  try {
    return action();
  } catch (error) {
    if (['ENOENT', 'ESRCH', 'EACCES', 'EPERM'].includes((error as NodeJS.ErrnoException).code ?? '')) return undefined;
    throw error;
  }
}

function listProcesses(): readonly ProcessEntry[] {
  if (process.platform !== 'linux') {
    const table = execFileSync('ps', ['-A', '-o', 'pid=', '-o', 'ppid='], { encoding: 'utf8' });
    return [...table.matchAll(/(\d+) +(\d+)/g)].map(([, pid, parent]) => ({
      pid: Number(pid),
      parentPid: Number(parent),
      environment: '',
    }));
  }
  const read = (path: string): string => unlessOutOfReach(() => readFileSync(path, 'latin1')) ?? '';
  return readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name))
    .map((pid) => ({
      pid: Number(pid),
      parentPid: Number(/^PPid:\s*(\d+)/m.exec(read(`/proc/${pid}/status`))?.[1]),
      environment: read(`/proc/${pid}/environ`),
    }));
}

/** Returns the descendants of `pid`, and on Linux also the orphans that have `marker` in their environment, with their descendants. */
export function processTree(pid: number, marker: string): readonly ProcessEntry[] {
  const all = listProcesses();
  const tree = new Set(all.filter(({ parentPid, environment }) => parentPid === pid || environment.includes(marker)));
  for (const { pid } of tree) for (const entry of all) if (entry.parentPid === pid) tree.add(entry);
  return [...tree].filter((entry) => entry.pid !== pid);
}

export function signalAll(processes: readonly ProcessEntry[], signal: NodeJS.Signals): void {
  for (const { pid } of processes) unlessOutOfReach(() => process.kill(pid, signal));
}
