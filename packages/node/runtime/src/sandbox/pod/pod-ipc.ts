/**
 * Manages the IPC namespace and the `/dev/shm` that the containers of a pod share. They are not created for a pod with
 * a single container, unless the pod sets IPC sysctls. That container gets private ones instead, which makes the pod
 * start faster.
 */
import { existsSync } from 'node:fs';
import { type PodSandboxConfig, sysctlNamespaceOf } from '@flotilla/cri';
import type { ClusterNamespaces } from '../../namespaces/cluster-namespaces.ts';

/** Mount options of `/dev/shm`, as in containerd. */
export const sharedMemoryOptions = 'mode=1777,size=64m,nosuid,nodev,noexec';

/**
 * A shell script that mounts the pod's `/dev/shm` at `$1` and creates its IPC namespace. `unshare` keeps the namespace
 * alive by bind-mounting it on the file `$2`, as `ip netns` does.
 */
const openScript = `set -e
mkdir -p "$1"
: > "$2"
exec unshare --ipc="$2" mount -t tmpfs -o ${sharedMemoryOptions} shm "$1"`;

/**
 * A shell script that removes the pod's `/dev/shm` and IPC namespace. It tolerates a missing mount, because a kubelet
 * that was killed may have created only one of them.
 */
const closeScript = 'umount -q "$1" "$2"; rm -df "$1" "$2"';

export function sharesIpc(config: PodSandboxConfig): boolean {
  const hasSysctls = Object.keys(config.linux?.sysctls ?? {}).some((name) => sysctlNamespaceOf(name) === 'ipc');
  return (config.has_several_containers === true || hasSysctls) && !hasHostIpc(config);
}

/**
 * Returns true if the pod sets `hostIPC`. Such a pod needs no setup, because the cluster already uses the host's IPC
 * namespace.
 */
export function hasHostIpc({ linux }: PodSandboxConfig): boolean {
  return linux?.security_context?.namespace_options?.ipc === 'NODE';
}

export function openPodIpc(namespaces: ClusterNamespaces, id: string): Promise<void> {
  return namespaces.run(openScript, [sharedMemoryPath(id), podIpcPath(id)]);
}

export function closePodIpc(namespaces: ClusterNamespaces, id: string): Promise<void> {
  return namespaces.run(closeScript, [sharedMemoryPath(id), podIpcPath(id)]);
}

/** Returns the `nsenter` argument that enters the pod's IPC namespace. */
export function enterPodIpc(namespaces: ClusterNamespaces, id: string): string {
  return `--ipc=${fromOutside(namespaces, id)}`;
}

export function hasPodIpc(namespaces: ClusterNamespaces, id: string): boolean {
  return existsSync(fromOutside(namespaces, id));
}

/** Returns the path of the pod's `/dev/shm`, as seen in the cluster's mount namespace. */
export function sharedMemoryPath(id: string): string {
  return `/run/ipc/${id}.shm`;
}

/** Returns the path of the pod's IPC namespace file, as seen in the cluster's mount namespace. */
export function podIpcPath(id: string): string {
  return `/run/ipc/${id}`;
}

function fromOutside({ identity }: ClusterNamespaces, id: string): string {
  return `/proc/${identity.pid}/root${podIpcPath(id)}`;
}
