/** Sets a pod's sysctls in its network and IPC namespaces, before any of its containers starts. */
import { readFileSync } from 'node:fs';
import { OperatingError } from '@flotilla/base';
import { type PodSandboxConfig, sysctlNamespaceOf } from '@flotilla/cri';
import { perlProgram } from '@flotilla/linux';
import { type ClusterNamespaces, readOnlyPerl } from '../../namespaces/cluster-namespaces.ts';
import { hasHostIpc, podIpcPath, sharesIpc } from './pod-ipc.ts';
import { ownUsersOf } from './pod-users.ts';

/**
 * Writes the pod's sysctls in its network and IPC namespaces.
 * @throws OperatingError `SANDBOX_FAILED` if a sysctl does not belong to one of the pod's namespaces, or
 *   `NAMESPACE_COMMAND_FAILED` if a write fails
 */
export async function setPodSysctls(
  namespaces: ClusterNamespaces,
  id: string,
  config: PodSandboxConfig,
): Promise<void> {
  const sysctls = Object.entries(config.linux?.sysctls ?? {});
  if (sysctls.length === 0) return;
  const isOwn = {
    net: config.linux?.security_context?.namespace_options?.network !== 'NODE',
    ipc: !hasHostIpc(config),
  };
  for (const [name] of sysctls) {
    const kind = sysctlNamespaceOf(name);
    if (kind === undefined || !isOwn[kind])
      throw new OperatingError('SANDBOX_FAILED', `the sysctl ${name} is not in a namespace of the pod`);
  }
  const enter = [
    ...(isOwn.net ? [`--net=/run/netns/${id}`] : []),
    ...(sharesIpc(config) ? [`--ipc=${podIpcPath(id)}`] : []),
  ];
  const [own] = ownUsersOf(config)?.gids ?? [];
  const gidMap = own
    ? `0 ${own.host_id} ${own.length}`
    : readFileSync(`/proc/${namespaces.identity.pid}/gid_map`, 'utf8');
  const assignments = sysctls.flatMap(([name, value]) => {
    const fitted = name === 'net.ipv4.ping_group_range' ? fitGroupRange(value, gidMap, own?.host_id) : value;
    return fitted === undefined ? [] : [name, fitted];
  });
  const perl = [readOnlyPerl, '-e', perlProgram('sysctls'), '--', ...assignments];
  await namespaces.run('exec nsenter "$@"', [...enter, ...perl]);
}

/**
 * Clamps a value of `net.ipv4.ping_group_range` to the groups that the user namespace maps. The kernel rejects a range
 * with an unmapped end, as the common `0 2147483647` has in a rootless cluster. No process can have an unmapped group
 * anyway. Returns undefined for an empty range, which is already the default in a new namespace.
 * @param offset the node's gid for group 0 of a pod with `hostUsers: false`
 */
export function fitGroupRange(value: string, gidMap: string, offset = 0): string | undefined {
  const [, first, last] = /^\s*(\d+)\s+(\d+)\s*$/.exec(value) ?? [];
  if (first === undefined || last === undefined) return value;
  if (Number(first) > Number(last)) return undefined;
  const count = [...gidMap.matchAll(/(\d+)$/gm)].reduce((sum, [, size]) => sum + Number(size), 0);
  return [first, last].map((gid) => offset + Math.min(Number(gid), count - 1)).join(' ');
}
