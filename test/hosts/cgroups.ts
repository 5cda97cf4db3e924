/** Each test host has a cgroup in every hierarchy, which is the root of its cgroup namespace. */
import { existsSync, mkdirSync, readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

/** The directories of this process's cgroups. */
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
  // A new cpuset of cgroup v1 is empty and takes no process.
  if (!existsSync(join(directory, 'cpuset.cpu_exclusive'))) return;
  for (const file of ['cpuset.cpus', 'cpuset.mems']) {
    writeFileSync(join(directory, file), readFileSync(join(dirname(directory), file)));
  }
}

/**
 * Gives a cgroup the CPU share of about ten processes. By default it gets that of one, however many it has, and starves on a busy machine.
 *
 * Where the kernel groups the processes of the root cgroup by session (autogroup), all other tests of a run, and the test that drives the
 * hosts, count as one process together. Ten times their share would starve them whenever the hosts are busy, so the cgroup gets twice.
 */
export function weighForHosts(directory: string): void {
  const autogroup = '/proc/sys/kernel/sched_autogroup_enabled';
  const isBelowRoot = /^\/sys\/fs\/cgroup(\/cpu(,cpuacct)?)?$/.test(dirname(directory));
  const count = isBelowRoot && existsSync(autogroup) && readFileSync(autogroup, 'utf8').trim() === '1' ? 2 : 10;
  for (const [file, ofOne] of Object.entries({ 'cpu.shares': 1024, 'cpu.weight': 100 })) {
    if (existsSync(join(directory, file))) writeFileSync(join(directory, file), `${count * ofOne}`);
  }
}

/** Limits a cgroup to a share of one core, or lifts the limit for `Infinity`. Does nothing in a hierarchy without the cpu controller. */
export function setCpuLimit(directory: string, cores: number): void {
  // The default period is 100 ms.
  const quotaUs = Math.round(cores * 100_000);
  for (const [file, unlimited] of Object.entries({ 'cpu.cfs_quota_us': '-1', 'cpu.max': 'max' })) {
    if (existsSync(join(directory, file)))
      writeFileSync(join(directory, file), cores === Infinity ? unlimited : `${quotaUs}`);
  }
}

/** A prefix of an argv that runs the rest in these cgroups. */
export function inCgroups(directories: readonly string[]): readonly string[] {
  const script = 'while [ "$1" != -- ]; do echo $$ >"$1/cgroup.procs" || exit; shift; done; shift; exec "$@"';
  return ['sh', '-c', script, 'sh', ...directories, '--'];
}

/** The processes of a cgroup and of those below it. */
export function pidsIn(directory: string): readonly number[] {
  const own = readFileSync(join(directory, 'cgroup.procs'), 'latin1').split('\n').filter(Boolean).map(Number);
  const children = readdirSync(directory, { withFileTypes: true }).filter((entry) => entry.isDirectory());
  return [...own, ...children.flatMap(({ name }) => pidsIn(join(directory, name)))];
}

/** The CPU time of a cgroup v2 and of those below it. */
export function cpuSecondsIn(directory: string): number {
  return Number(/^usage_usec (\d+)$/m.exec(readFileSync(join(directory, 'cpu.stat'), 'latin1'))?.[1]) / 1e6;
}
