/**
 * Handles the resource limits (rlimits) that a cluster inherits and passes on to its pods. Soft limits are raised. Hard
 * limits that are too low can only be reported.
 */
import { existsSync, readFileSync } from 'node:fs';
import { runProgramSync } from '@flotilla/base/child-process';
import { toolEnvironment } from '@flotilla/linux';
import { type Finding, findingOfLack } from './finding.ts';

/**
 * The umask of a cluster's processes. Pods run as different users than the one who starts the cluster, and must be able
 * to read the cluster's files.
 */
export const clusterUmask = 0o022;

const usualStackBytes = 8 << 20;

/**
 * The resource limits that are checked. `name` is the limit's name in /proc/self/limits, `flag` is its `prlimit` flag,
 * and `letter` is its `ulimit` option. `cost` describes what fails if the hard limit is below `least`.
 */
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

/** Parses the soft and hard value of each resource limit from the content of /proc/self/limits. */
function parseLimits(text: string) {
  const toNumber = (word = 'unlimited'): number => (word === 'unlimited' ? Infinity : Number(word));
  return resources.map((resource) => {
    const [, soft, hard] = new RegExp(`^Max ${resource.name} +(\\w+) +(\\w+)`, 'm').exec(text) ?? [];
    return { ...resource, soft: toNumber(soft), hard: toNumber(hard) };
  });
}

const readOwnLimits = (): string => (existsSync('/proc/self/limits') ? readFileSync('/proc/self/limits', 'utf8') : '');

/**
 * Returns the `prlimit` flags that raise each soft limit to its hard limit. The stack limit is set to the usual 8 MiB
 * instead, because every thread reserves that much.
 */
export function planSoftLimits(text: string): readonly string[] {
  if (text === '') return [];
  return parseLimits(text).flatMap(({ flag, soft, hard }) => {
    const wanted = flag === 'stack' ? Math.min(hard, usualStackBytes) : hard;
    return soft === wanted ? [] : `--${flag}=${wanted === Infinity ? 'unlimited' : wanted}:`;
  });
}

/**
 * Raises this process's soft resource limits. Failures, such as a missing `prlimit`, are ignored, because `checkLimits`
 * reports any limit that is still too low.
 */
export function raiseSoftLimits(): void {
  const flags = planSoftLimits(readOwnLimits());
  if (flags.length > 0) runProgramSync(['prlimit', `--pid=${process.pid}`, ...flags], { env: toolEnvironment() });
}

/**
 * Returns a finding that lists the resource limits that are too low. Call `raiseSoftLimits` first.
 * @param text the content of /proc/self/limits. Default: the limits of the current process.
 */
export function checkLimits(text = readOwnLimits()): Finding {
  const tight = parseLimits(text).filter(({ soft, least }) => soft < least);
  if (tight.length === 0) return { found: 'no resource limit is tight' };
  const found = tight.map(({ name, letter, soft }) => `${name} is limited to ${soft} (ulimit -${letter})`).join(', ');
  return findingOfLack(found, tight.map(({ cost }) => cost).join(' '), [
    "# remove the limit from your shell's profile or from /etc/security/limits.conf, and log in again",
  ]);
}
