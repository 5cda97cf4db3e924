/**
 * The user namespace of a pod. With `hostUsers: false` it has the range that the kubelet chose, and all containers run in it. Otherwise
 * it exists only for the containers that keep the user's ids (`../container/keep-id.ts`).
 */
import { existsSync } from 'node:fs';
import { runProgramSync } from '@flotilla/base/child-process';
import type { IDMapping, PodSandboxConfig, UserNamespaceOption } from '@flotilla/cri';
import { isRootOfMachine, toolEnvironment, userName } from '@flotilla/linux';
import { type ClusterNamespaces, readOnlyPerl } from '../../namespaces/cluster-namespaces.ts';
import { type Step, initArguments } from '../init/init.ts';

/** Undefined unless the pod has `hostUsers: false`. */
export function ownUsersOf({ linux }: PodSandboxConfig): UserNamespaceOption | undefined {
  return linux?.security_context?.namespace_options?.userns_options;
}

/** The path of the pod's user namespace inside the cluster namespaces. */
export function podUsersPath(id: string): string {
  return `/run/users/${id}`;
}

/**
 * Creates the pod's user namespace, unless it exists.
 * @param ownsNetwork also creates the pod's network namespace, so that NET_RAW and NET_ADMIN count in it
 */
export function openPodUsers(
  namespaces: ClusterNamespaces,
  id: string,
  { users, ownsNetwork }: { readonly users: UserNamespaceOption; readonly ownsNetwork: boolean },
): Promise<void> {
  const perl = [readOnlyPerl, ...initArguments([createUsers(podUsersPath(id), users, ownsNetwork ? id : '')])];
  return namespaces.run('mkdir -p /run/users && exec "$@"', perl);
}

/** Does nothing for a pod without a user namespace. */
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
 * Says why pods can't have `hostUsers: false`; undefined if they can. Tries idmapped mounts in a mount namespace of its own.
 * @param directories those that hold images, containers and volumes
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
