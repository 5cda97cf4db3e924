/** Stops processes for a moment, and finds the files that they can change without a system call. */
import { once } from 'node:events';
import { OperatingError, markHandled } from '@flotilla/base';
import { spawn } from '@flotilla/base/child-process';
import { perlProgram } from './perl/programs.ts';
import { allPids, listProcessTrees, liveThreadOf, readProcFile } from './process-table.ts';
import { continueProcessTrees } from './signals.ts';
import { toolEnvironment } from './tools.ts';

const maxFreezeSeconds = 2;
/** The watchdog needs some time to wake up on a busy machine. */
const thawSeconds = 0.1;

/**
 * Runs `work` while processes and their descendants are stopped. A separate process stops and continues them, so they
 * run again after 2 s at most, even if this process dies or hangs. `work` is abandoned at that point.
 * @throws OperatingError `FREEZE_EXPIRED` if the time did not suffice
 */
export async function whileFrozen<T>(roots: readonly number[], work: () => Promise<T>): Promise<T> {
  const args = ['-e', perlProgram('freeze'), '--', ...[maxFreezeSeconds - thawSeconds, ...roots].map(String)];
  const watchdog = spawn('perl', args, { env: toolEnvironment(), detached: true, stdio: ['pipe', 'pipe', 'ignore'] });
  const expired = new OperatingError('FREEZE_EXPIRED', `a freeze of ${maxFreezeSeconds} s was too short`);
  const exited = once(watchdog, 'exit');
  const working = once(watchdog.stdout, 'data').then(work);
  markHandled(working);
  try {
    await Promise.race([working, exited]);
  } finally {
    watchdog.stdin.destroy();
    await exited;
    if (watchdog.signalCode !== null) continueProcessTrees(roots);
  }
  if (watchdog.exitCode !== 0) throw expired;
  return await working;
}

/** Returns the inode numbers of the files that processes or their descendants have mapped for writing. */
export function listMappedInodes(roots: readonly number[]): readonly string[] {
  const inodes = listProcessTrees(roots).flatMap((pid) => {
    const maps = readProcFile(`/proc/${liveThreadOf(pid)}/maps`) ?? '';
    // Shared memory has inode numbers too. Devices can't tell them apart, because Btrfs reports two for one file.
    return [...maps.matchAll(/^\S+ .w.s \S+ \S+ (\d+) +\/(?!SYSV|dev\/|memfd:)/gm)].map(([, inode = '']) => inode);
  });
  return [...new Set(inodes)];
}

/**
 * Returns the processes in the cgroup of a container, leaving out those whose parent is among them. Only a full ID of
 * 64 digits finds any, because a shorter text could be part of the path of any cgroup.
 */
export function findCgroupRoots(containerId: string): readonly number[] {
  if (!/^[0-9a-f]{64}$/.test(containerId)) return [];
  const members = allPids().filter((pid) => readProcFile(`/proc/${pid}/cgroup`)?.includes(containerId));
  const parentOf = (pid: number) => Number(/^PPid:\s*(\d+)/m.exec(readProcFile(`/proc/${pid}/status`) ?? '')?.[1]);
  return members.filter((pid) => !members.includes(parentOf(pid)));
}
