/**
 * The limits of setrlimit(2) that this process can give to its children, and those on the machine's processes and threads, which the kernel
 * counts together as *tasks*. Each task uses a pid.
 */
import { readFileSync } from 'node:fs';
import { isRootOfMachine } from './user-namespace.ts';

const openFilesResource = 7;
const sysResourceCapability = 24n;

/** Returns this process's hard limits, indexed by their numbers in Linux. `Infinity` means unlimited. */
export function readHardLimits(): readonly number[] {
  const rows = readFileSync('/proc/self/limits', 'utf8').matchAll(/^Max .*? (?:\d+|unlimited) +(\d+|unlimited) /gm);
  return [...rows].map(([, hard]) => (hard === 'unlimited' ? Infinity : Number(hard)));
}

/** Like `readHardLimits`, but with the limits that this process could raise them to. That takes CAP_SYS_RESOURCE on the machine. */
export function readGrantableLimits(): readonly number[] {
  const [, effective = '0'] = /^CapEff:\s*(\w+)/m.exec(readFileSync('/proc/self/status', 'utf8')) ?? [];
  const mayRaise = isRootOfMachine() && ((BigInt(`0x${effective}`) >> sysResourceCapability) & 1n) === 1n;
  if (!mayRaise) return readHardLimits();
  const maxOpenFiles = Number(readFileSync('/proc/sys/fs/nr_open', 'utf8'));
  return readHardLimits().map((_, resource) => (resource === openFilesResource ? maxOpenFiles : Infinity));
}

/** Pods together may use this part of the machine's tasks. The rest keeps the cluster and the user's shell alive. */
const podsShare = 3 / 4;

/** The maximum number of tasks of all pods together. */
export function sharedTaskLimit(): number {
  const ofKernel = ['pid_max', 'threads-max'].map((name) => Number(readFileSync(`/proc/sys/kernel/${name}`, 'utf8')));
  const ofUser = Number(/^Max processes +(\d+)/m.exec(readFileSync('/proc/self/limits', 'utf8'))?.[1] ?? Infinity);
  return Math.floor(podsShare * Math.min(...ofKernel, ofUser));
}

/** From a line such as `0.20 0.18 0.12 1/80 11206`. */
export function machineTaskCount(): number {
  return Number(/\/(\d+)/.exec(readFileSync('/proc/loadavg', 'utf8'))?.[1]);
}
