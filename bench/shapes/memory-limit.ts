/** Confines each server to a memory cgroup of its own, without swap. */
import { until } from '@flotilla/base/test/support/until';
import {
  cgroupJoinFiles,
  childCgroup,
  createCgroup,
  delegatedCgroup,
  removeCgroup,
  writeCgroupFile,
} from '@flotilla/linux';
import type { Teardown } from '#support/cluster.js';
import type { Launch } from './target.ts';

/**
 * Call this before starting the servers, so that the scope ends them before it removes their cgroups.
 * @throws Error if this user can't create a memory cgroup
 */
export function limitMemory(scope: Teardown, limitMiB: number): Launch['launcherFor'] {
  const parent = delegatedCgroup().filter(({ controllers }) => controllers.includes('memory'));
  if (parent.length === 0) throw new Error('this user cannot create a memory cgroup: run the benchmark as root');
  const cgroupOf = (server: string) => childCgroup(parent, `flotilla-bench-${process.pid}-${server}`);
  const servers = new Set<string>();
  scope.teardown(async () => {
    for (const server of servers) await until(() => removeCgroup(cgroupOf(server)));
  });
  return (server) => {
    const cgroup = cgroupOf(server);
    servers.add(server);
    createCgroup(cgroup);
    const limitBytes = Math.ceil(limitMiB) * 2 ** 20;
    for (const file of ['memory.max', 'memory.limit_in_bytes']) writeCgroupFile(cgroup, file, limitBytes);
    for (const file of ['memory.swap.max', 'memory.swappiness']) writeCgroupFile(cgroup, file, 0);
    return ['sh', '-c', 'echo 0 >"$0" && exec "$@"', ...cgroupJoinFiles(cgroup)];
  };
}
