/**
 * Reads the setrlimit(2) limits that this process can grant to its children, and the machine's limits on processes and
 * threads. The kernel counts processes and threads together as *tasks*, and each task uses a PID.
 */
import { readFileSync } from 'node:fs';
import { isRootOfMachine, isRootWith } from './user-namespace.ts';

const openFilesResource = 7;

/** Returns this process's hard limits, indexed by their numbers in Linux. `Infinity` means unlimited. */
export function readHardLimits(): readonly number[] {
  const rows = readFileSync('/proc/self/limits', 'utf8').matchAll(/^Max .*? (?:\d+|unlimited) +(\d+|unlimited) /gm);
  return [...rows].map(([, hard]) => (hard === 'unlimited' ? Infinity : Number(hard)));
}

/**
 * Like `readHardLimits`, but returns the values to which this process could raise its hard limits. Raising them
 * requires CAP_SYS_RESOURCE in the initial user namespace.
 */
export function readGrantableLimits(): readonly number[] {
  const mayRaise = isRootOfMachine() && isRootWith('SYS_RESOURCE');
  if (!mayRaise) return readHardLimits();
  const maxOpenFiles = Number(readFileSync('/proc/sys/fs/nr_open', 'utf8'));
  return readHardLimits().map((_, resource) => (resource === openFilesResource ? maxOpenFiles : Infinity));
}

/**
 * The fraction of the machine's task limit (processes and threads) that all pods together may use. The rest is reserved
 * for the cluster's own processes and the user's shell.
 */
const podsShare = 3 / 4;

/** Returns the maximum number of tasks (processes and threads) for all pods together. */
export function sharedTaskLimit(): number {
  const ofKernel = ['pid_max', 'threads-max'].map((name) => Number(readFileSync(`/proc/sys/kernel/${name}`, 'utf8')));
  const ofUser = Number(/^Max processes +(\d+)/m.exec(readFileSync('/proc/self/limits', 'utf8'))?.[1] ?? Infinity);
  return Math.floor(podsShare * Math.min(...ofKernel, ofUser));
}

/**
 * Returns the current number of tasks (processes and threads) on the machine. It is the 80 in a /proc/loadavg line such
 * as `0.20 0.18 0.12 1/80 11206`.
 */
export function machineTaskCount(): number {
  return Number(/\/(\d+)/.exec(readFileSync('/proc/loadavg', 'utf8'))?.[1]);
}
