/**
 * Functions that manage the cgroups of test hosts. Each host has one cgroup in every hierarchy, which is the root of
 * its cgroup namespace.
 */
import { existsSync, mkdirSync, readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { ifThere } from '../processes.ts';

/** Returns the directories of this process's cgroups, one for each mounted hierarchy. */
export function ownCgroups(): readonly string[] {
  const rows = (path: string, separator: string) =>
    readFileSync(path, 'utf8')
      .trim()
      .split('\n')
      .map((line) => line.split(separator));
  const mounts = rows('/proc/mounts', ' ').filter(([, path]) => path?.startsWith('/sys/fs/cgroup'));
  return rows('/proc/self/cgroup', ':').flatMap(([, controllers = '', path = '']) => {
    const [first = ''] = controllers.split(',');
    const [, root] =
      mounts.find(([, , type, options = '']) =>
        first === '' ? type === 'cgroup2' : type === 'cgroup' && options.split(',').includes(first),
      ) ?? [];
    return root === undefined ? [] : [join(root, path)];
  });
}

export function makeCgroup(directory: string): void {
  mkdirSync(directory, { recursive: true });
  // On cgroup v1, a new cpuset has no CPUs or memory nodes and accepts no process, so copy those of its parent.
  if (!existsSync(join(directory, 'cpuset.cpu_exclusive'))) return;
  for (const file of ['cpuset.cpus', 'cpuset.mems']) {
    writeFileSync(join(directory, file), readFileSync(join(dirname(directory), file)));
  }
}

/**
 * Gives the test hosts' cgroup the CPU weight of about ten processes. By default a cgroup has the weight of one process
 * however many it contains, so the hosts would starve on a busy machine.
 *
 * With the kernel's autogroup feature, the processes in the root cgroup are scheduled by session. All test processes
 * together then have the weight of one process, and busy hosts with ten times that weight would starve them. In this
 * case the hosts' cgroup gets the weight of only two processes.
 */
export function weighForHosts(directory: string): void {
  const autogroup = '/proc/sys/kernel/sched_autogroup_enabled';
  const isBelowRoot = /^\/sys\/fs\/cgroup(\/cpu(,cpuacct)?)?$/.test(dirname(directory));
  const count = isBelowRoot && existsSync(autogroup) && readFileSync(autogroup, 'utf8').trim() === '1' ? 2 : 10;
  for (const [file, ofOne] of Object.entries({ 'cpu.shares': 1024, 'cpu.weight': 100 })) {
    if (existsSync(join(directory, file))) writeFileSync(join(directory, file), `${count * ofOne}`);
  }
}

/**
 * Limits a cgroup to `cores` CPUs, which may be a fraction, or removes the limit if `cores` is `Infinity`. Does nothing
 * in a hierarchy without the cpu controller.
 */
export function setCpuLimit(directory: string, cores: number): void {
  // The quota applies to the default CFS period of 100 ms.
  const quotaUs = Math.round(cores * 100_000);
  for (const [file, unlimited] of Object.entries({ 'cpu.cfs_quota_us': '-1', 'cpu.max': 'max' })) {
    if (existsSync(join(directory, file)))
      writeFileSync(join(directory, file), cores === Infinity ? unlimited : `${quotaUs}`);
  }
}

/** Returns an argv prefix that runs the command after it in the given cgroups. */
export function inCgroups(directories: readonly string[]): readonly string[] {
  const script = 'while [ "$1" != -- ]; do echo $$ >"$1/cgroup.procs" || exit; shift; done; shift; exec "$@"';
  return ['sh', '-c', script, 'sh', ...directories, '--'];
}

/** Returns the IDs of the processes in a cgroup and its descendants. */
export function pidsIn(directory: string): readonly number[] {
  const own = readFileSync(join(directory, 'cgroup.procs'), 'latin1').split('\n').filter(Boolean).map(Number);
  const children = readdirSync(directory, { withFileTypes: true }).filter((entry) => entry.isDirectory());
  return [...own, ...children.flatMap(({ name }) => ifThere(() => pidsIn(join(directory, name))) ?? [])];
}

/** Returns the CPU seconds used by a cgroup (v2) and its descendants. */
export function cpuSecondsIn(directory: string): number {
  return Number(/^usage_usec (\d+)$/m.exec(readFileSync(join(directory, 'cpu.stat'), 'latin1'))?.[1]) / 1e6;
}
