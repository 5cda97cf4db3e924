/** The resource limits that a cluster inherits, and passes on to its pods. Soft limits are raised; hard ones can only be named. */
import { existsSync, readFileSync } from 'node:fs';
import { runProgramSync } from '@flotilla/base/child-process';
import { toolEnvironment } from '@flotilla/linux';
import { type Finding, findingOfLack } from './finding.ts';

/** The users of pods are others than the one who starts the cluster, and must be able to read its files. */
export const clusterUmask = 0o022;

const usualStackBytes = 8 << 20;

/** `name` is that of /proc/self/limits, `flag` that of `prlimit`, `letter` that of `ulimit`. A hard limit below `least` has the `cost`. */
const resources = [
  {
    name: 'cpu time',
    flag: 'cpu',
    letter: 't',
    least: Infinity,
    cost: 'Processes are killed when they have used that much CPU time.',
  },
  {
    name: 'file size',
    flag: 'fsize',
    letter: 'f',
    least: Infinity,
    cost: 'The store, images and volumes fail when a file reaches that size.',
  },
  { name: 'data size', flag: 'data', letter: 'd', least: Infinity, cost: 'Programs fail when they need more memory.' },
  {
    name: 'address space',
    flag: 'as',
    letter: 'v',
    least: Infinity,
    cost: 'Programs that reserve much memory, as Java, Go and Node.js do, may not start.',
  },
  {
    name: 'stack size',
    flag: 'stack',
    letter: 's',
    least: usualStackBytes,
    cost: 'Programs that expect the usual 8 MiB of stack may crash.',
  },
  { name: 'processes', flag: 'nproc', letter: 'u', least: 2048, cost: 'Only a few pods can run.' },
  { name: 'open files', flag: 'nofile', letter: 'n', least: 4096, cost: 'Only a few pods and connections fit.' },
] as const;

/** @param text the content of /proc/self/limits */
function parseLimits(text: string) {
  const toNumber = (word = 'unlimited'): number => (word === 'unlimited' ? Infinity : Number(word));
  return resources.map((resource) => {
    const [, soft, hard] = new RegExp(`^Max ${resource.name} +(\\w+) +(\\w+)`, 'm').exec(text) ?? [];
    return { ...resource, soft: toNumber(soft), hard: toNumber(hard) };
  });
}

const readOwnLimits = (): string => (existsSync('/proc/self/limits') ? readFileSync('/proc/self/limits', 'utf8') : '');

/** Returns the `prlimit` flags that raise each soft limit to its hard limit. The stack gets its usual size, since every thread reserves it. */
export function planSoftLimits(text: string): readonly string[] {
  if (text === '') return [];
  return parseLimits(text).flatMap(({ flag, soft, hard }) => {
    const wanted = flag === 'stack' ? Math.min(hard, usualStackBytes) : hard;
    return soft === wanted ? [] : `--${flag}=${wanted === Infinity ? 'unlimited' : wanted}:`;
  });
}

/** A limit that this fails to raise, as on a machine without `prlimit`, shows in `checkLimits`. */
export function raiseSoftLimits(): void {
  const flags = planSoftLimits(readOwnLimits());
  if (flags.length > 0) runProgramSync(['prlimit', `--pid=${process.pid}`, ...flags], { env: toolEnvironment() });
}

/** Call `raiseSoftLimits` first. @param text the content of /proc/self/limits. Default: this process's. */
export function checkLimits(text = readOwnLimits()): Finding {
  const tight = parseLimits(text).filter(({ soft, least }) => soft < least);
  if (tight.length === 0) return { found: 'no resource limit is tight' };
  const found = tight.map(({ name, letter, soft }) => `${name} is limited to ${soft} (ulimit -${letter})`).join(', ');
  return findingOfLack(found, tight.map(({ cost }) => cost).join(' '), [
    "# remove the limit from your shell's profile or from /etc/security/limits.conf, and log in again",
  ]);
}
