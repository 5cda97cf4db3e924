/**
 * Reads how much CPU and memory this process may use: the tightest limit of its cgroup and of every cgroup above it, in
 * cgroup v1 and v2. Node looks only at the process's own cgroup, and older releases ignore its CPU quota.
 */
import { readFileSync } from 'node:fs';
import { availableParallelism, freemem, totalmem } from 'node:os';
import { dirname, join, relative } from 'node:path';
import { parseMounts } from '../mount-table.ts';

export interface ResourceLimits {
  /** The CPUs that the process may run on, or its CPU quota if that is less. It can be a fraction. */
  readonly cores: number;
  /** Infinity if no cgroup allows less than the machine has. */
  readonly memoryLimitBytes: number;
  /** The memory that the machine and every cgroup have left. A file cache that can be dropped counts as free. */
  readonly availableBytes: number;
}

export interface LimitSources {
  /** Returns an empty string for a file that can't be read. */
  readonly read: (path: string) => string;
  readonly machine: { readonly cores: number; readonly totalBytes: number; readonly freeBytes: number };
}

export function readResourceLimits({ read, machine }: LimitSources = ownSources()): ResourceLimits {
  const quotas = findCgroups('cpu', read).map((directory) => {
    const file = (name: string): string => read(join(directory, name));
    const [quota, period] = (file('cpu.max') || `${file('cpu.cfs_quota_us')} ${file('cpu.cfs_period_us')}`).split(' ');
    return toLimit(Number(quota) / Number(period));
  });
  const memories = findCgroups('memory', read).map((directory) => {
    const file = (name: string): string => read(join(directory, name));
    const statistics = file('memory.stat');
    const statistic = (name: string) => new RegExp(`^${name} (\\d+)$`, 'mu').exec(statistics)?.[1];
    // Above `memory.high`, a process is throttled to a crawl. In v1, the statistic includes the cgroups that a
    // container can't see.
    const limits = [
      ...['memory.max', 'memory.high', 'memory.limit_in_bytes'].map(file),
      statistic('hierarchical_memory_limit'),
    ];
    const limit = Math.min(...limits.map((text) => toLimit(Number(text))));
    const cached = Number(statistic('total_inactive_file') ?? statistic('inactive_file') ?? 0);
    return { limit, free: limit - Number(file('memory.current') || file('memory.usage_in_bytes')) + cached };
  });
  const limitBytes = Math.min(...memories.map(({ limit }) => limit));
  return {
    cores: Math.min(machine.cores, ...quotas),
    memoryLimitBytes: limitBytes < machine.totalBytes ? limitBytes : Infinity,
    availableBytes: Math.max(0, Math.min(machine.freeBytes, ...memories.map(({ free }) => free))),
  };
}

/** No limit is written as `max` or -1, or has no file. */
function toLimit(value: number): number {
  return value > 0 ? value : Infinity;
}

/** Returns the directories of the process's cgroup and its visible ancestors, in the hierarchy with this controller. */
function findCgroups(controller: string, read: LimitSources['read']): readonly string[] {
  const memberships = [...read('/proc/self/cgroup').matchAll(/^\d+:([^:]*):(.*)$/gmu)];
  const inV1 = memberships.find(([, controllers = '']) => controllers.split(',').includes(controller));
  const [, , cgroup] = inV1 ?? memberships.find(([, controllers]) => controllers === '') ?? [];
  if (cgroup === undefined) return [];
  return parseMounts(read('/proc/self/mountinfo'))
    .filter(({ type, superOptions }) =>
      inV1 ? type === 'cgroup' && superOptions.includes(controller) : type === 'cgroup2',
    )
    .flatMap(({ root, point }) => {
      const below = relative(root, cgroup);
      if (below === '..' || below.startsWith('../')) return [];
      const directories = [point];
      for (let path = below; path !== '' && path !== '.'; path = dirname(path)) directories.push(join(point, path));
      return directories;
    });
}

function ownSources(): LimitSources {
  const read = (path: string): string => {
    try {
      return readFileSync(path, 'utf8').trim();
    } catch {
      // Which files exist depends on the system, the cgroup version and the enabled controllers.
      return '';
    }
  };
  return { read, machine: { cores: availableParallelism(), totalBytes: totalmem(), freeBytes: freemem() } };
}
