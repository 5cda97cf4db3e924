/**
 * Builds a container's /sys/fs/cgroup, from which the JVM, Go and Node.js read their resource limits.
 *
 * These runtimes look for a cgroup hierarchy in /proc/self/cgroup and /proc/self/mountinfo, so the host's hierarchies
 * are always mounted. If the container has no cgroup in a hierarchy, the mount would show the kubelet's cgroup. In that
 * case the mount is covered with a directory of plain files that contain the container's limits.
 */
import { chmodSync, mkdirSync, readFileSync, realpathSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { ContainerConfig, LinuxContainerResources } from '@flotilla/cri';
import type { ContainerContext } from '../../process/isolation.ts';
import type { Step } from '../init/init.ts';
import { controlsMachine } from './devices.ts';
import { kernelOptions } from './kernel-mounts.ts';

const top = '/sys/fs/cgroup';
/**
 * The cgroup v1 controllers that are mounted in a container, because programs read their files. The JVM ignores cgroup
 * v1 unless it finds the first four.
 */
const shownControllers = ['cpu', 'cpuacct', 'cpuset', 'memory', 'pids'];
/**
 * The value with which cgroup v1 reports an unlimited amount of memory: the largest 64-bit multiple of the page size.
 */
const unlimitedBytes = '9223372036854771712';

/**
 * Returns true if the container gets no cgroup namespace and sees the machine's whole hierarchy. As under containerd,
 * this applies to a privileged container on cgroup v2.
 */
export function sharesCgroups(config: ContainerConfig, hierarchies = v1Hierarchies()): boolean {
  return hierarchies.length === 0 && controlsMachine(config);
}

/**
 * Returns the setup steps that mount /sys/fs/cgroup in a container.
 * @param own the controllers for which the container has a dedicated cgroup
 */
export function mountCgroups(context: ContainerContext, own: readonly string[], hierarchies = v1Hierarchies()): Step[] {
  // The host's hierarchy is bind-mounted, because a new cgroup mount would reset the mount options of that hierarchy.
  if (sharesCgroups(context.config, hierarchies)) return [['mount_bind', top, top, kernelOptions]];
  const isWritable = controlsMachine(context.config);
  const options = isWritable ? kernelOptions : `ro,${kernelOptions}`;
  writeCgroupFiles(context, hierarchies);
  const cover = (name: string): Step => [
    'mount_bind',
    realpathSync(directoryOf(context, name)),
    join(top, name),
    options,
  ];
  if (hierarchies.length === 0) {
    return [['mount_new', 'cgroup', top, 'cgroup2', options], ...(own.includes('memory') ? [] : [cover('')])];
  }
  const mountHierarchy = (name: string): Step[] => {
    const controllers = name.split(',');
    const aliases = controllers.filter((controller) => controller !== name);
    return [
      ['mount_new', 'cgroup', join(top, name), 'cgroup', `${options},${name}`],
      ...(controllers.some((controller) => own.includes(controller)) ? [] : [cover(name)]),
      ...aliases.map((alias): Step => ['make_link', join(top, alias), name]),
    ];
  };
  return [
    ['mount_new', 'tmpfs', top, 'tmpfs', `${kernelOptions},mode=755`],
    ...hierarchies.flatMap(mountHierarchy),
    ...(isWritable ? [] : [['restrict', `root${top}`, 'ro'] as const]),
  ];
}

/**
 * Writes the plain files that imitate cgroup control files with the container's limits. It is called when the container
 * starts and when it is resized.
 */
export function writeCgroupFiles(context: ContainerContext, hierarchies = v1Hierarchies()): void {
  const { v1, v2 } = limitFiles(context.config.linux?.resources ?? {});
  if (hierarchies.length === 0) writeFiles(directoryOf(context, ''), Object.entries(v2));
  for (const name of hierarchies) {
    const files = Object.entries(v1).filter(([file]) => name.split(',').some((one) => file.startsWith(`${one}.`)));
    writeFiles(directoryOf(context, name), files);
  }
}

function limitFiles(resources: LinuxContainerResources) {
  const { memory_limit_in_bytes: bytes = 0, cpu_quota: quota = 0, cpu_shares: shares = 0 } = resources;
  const period = resources.cpu_period || 100_000;
  const cpus = /^Cpus_allowed_list:\s*(.*)$/m.exec(readFileSync('/proc/self/status', 'utf8'))?.[1] ?? '';
  return {
    v1: {
      'cpu.cfs_period_us': period,
      'cpu.cfs_quota_us': quota || -1,
      'cpu.shares': shares || 1024,
      'cpuset.cpus': cpus,
      'memory.limit_in_bytes': bytes || unlimitedBytes,
      'memory.memsw.limit_in_bytes': bytes || unlimitedBytes,
      'memory.soft_limit_in_bytes': unlimitedBytes,
      'pids.max': 'max',
    },
    v2: {
      'cgroup.controllers': 'cpuset cpu memory pids',
      'cpu.max': `${quota || 'max'} ${period}`,
      'cpuset.cpus.effective': cpus,
      'memory.high': 'max',
      'memory.max': bytes || 'max',
      'memory.swap.max': 0,
      'pids.max': 'max',
    },
  };
}

/**
 * Returns the names of the host's cgroup v1 hierarchies that containers get, such as `memory` and `cpu,cpuacct`. The
 * list is empty on a host with cgroup v2.
 */
export function v1Hierarchies(memberships = readFileSync('/proc/self/cgroup', 'utf8')): readonly string[] {
  const names = memberships.split('\n').map((line) => line.split(':')[1] ?? '');
  return names.filter((name) => name.split(',').some((controller) => shownControllers.includes(controller)));
}

function directoryOf({ directory }: ContainerContext, hierarchy: string): string {
  return join(directory, 'sandbox/cgroup', hierarchy);
}

/** Writes files into a directory, and makes both world-readable regardless of the kubelet's umask. */
function writeFiles(directory: string, files: readonly (readonly [name: string, value: string | number])[]): void {
  mkdirSync(directory, { recursive: true });
  chmodSync(directory, 0o755);
  for (const [name, value] of files) {
    writeFileSync(join(directory, name), `${value}\n`);
    chmodSync(join(directory, name), 0o644);
  }
}
