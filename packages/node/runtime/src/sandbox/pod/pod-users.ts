/**
 * Manages the user namespace of a pod. With `hostUsers: false`, it maps the ID range that the kubelet chose, and all
 * the pod's containers run in it. Otherwise it exists only for containers that run under the host user's own uid
 * (`../container/keep-id.ts`).
 */
import { existsSync } from 'node:fs';
import { runProgramSync } from '@flotilla/base/child-process';
import type { IDMapping, PodSandboxConfig, UserNamespaceOption } from '@flotilla/cri';
import { isRootOfMachine, toolEnvironment, userName } from '@flotilla/linux';
import { type ClusterNamespaces, readOnlyPerl } from '../../namespaces/cluster-namespaces.ts';
import { type Step, initArguments } from '../init/init.ts';

/** Returns the ID mappings of a pod with `hostUsers: false`, or undefined for any other pod. */
export function ownUsersOf({ linux }: PodSandboxConfig): UserNamespaceOption | undefined {
  return linux?.security_context?.namespace_options?.userns_options;
}

/** Returns the path of the pod's user namespace file, as seen in the cluster's mount namespace. */
export function podUsersPath(id: string): string {
  return `/run/users/${id}`;
}

/**
 * Creates the pod's user namespace if it does not exist yet.
 * @param ownsNetwork true to create the pod's network namespace inside the user namespace, so that NET_RAW and
 *   NET_ADMIN take effect in it
 * @param owner the uid that creates the namespace. Every process outside that has this uid gets all capabilities inside.
 *   Default: root.
 */
export function openPodUsers(
  namespaces: ClusterNamespaces,
  id: string,
  {
    users,
    ownsNetwork,
    owner,
  }: { readonly users: UserNamespaceOption; readonly ownsNetwork: boolean; readonly owner?: number | undefined },
): Promise<void> {
  const step: Step = [...createUsers(podUsersPath(id), users, ownsNetwork ? id : ''), ...(owner ? [owner] : [])];
  const perl = [readOnlyPerl, ...initArguments([step])];
  return namespaces.run('mkdir -p /run/users && exec "$@"', perl);
}

/** Removes the pod's user namespace. Does nothing if the pod has none. */
export async function closePodUsers(namespaces: ClusterNamespaces, id: string): Promise<void> {
  if (!existsSync(`/proc/${namespaces.identity.pid}/root${podUsersPath(id)}`)) return;
  await namespaces.run('umount -ql "$1"; rm -f "$1"', [podUsersPath(id)]);
}

function createUsers(file: string, { uids, gids }: UserNamespaceOption, network: string): Step {
  const format = (map: readonly IDMapping[]): string =>
    map.map((range) => `${range.container_id} ${range.host_id} ${range.length}\n`).join('');
  return ['create_users', file, format(uids), format(gids), network];
}

/**
 * Returns the reason why this node cannot run pods with `hostUsers: false`, or undefined if it can. It checks by
 * creating idmapped mounts in a temporary mount namespace.
 * @param directories the directories to check, which hold images, containers and volumes
 */
export function findUserNamespaceProblem(directories: readonly string[]): string | undefined {
  if (!isRootOfMachine()) {
    const remedy = 'remove the field, or run Flotilla as root';
    return `Flotilla runs as ${userName()}, and only root can make the idmapped mounts that it needs: ${remedy}`;
  }
  const range = [{ container_id: 0, host_id: 1, length: 1 }];
  const steps: Step[] = [
    createUsers('/dev/null', { uids: range, gids: range }, ''),
    ['hold_users', '/dev/null'],
    ['map_directories', ...directories.filter((path) => existsSync(path))],
  ];
  const argv = ['unshare', '--mount', '--propagation=private', 'perl', ...initArguments(steps)];
  const { code, stderr } = runProgramSync(argv, { env: toolEnvironment() });
  return code === 0 ? undefined : `${stderr.trim()}; use Linux 6.3 or later, and a file system such as ext4`;
}
