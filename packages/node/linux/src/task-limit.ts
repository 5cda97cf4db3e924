/** The machine's processes and threads, which the kernel counts together as *tasks*. Each uses a pid. */
import { readFileSync } from 'node:fs';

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
