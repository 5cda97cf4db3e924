/**
 * The IPC namespace and the `/dev/shm` that the containers of a pod share. A pod with one container needs neither, unless it sets
 * their sysctls: its container has its own, and the pod starts sooner.
 */
import { existsSync } from 'node:fs';
import { type PodSandboxConfig, sysctlNamespaceOf } from '@flotilla/cri';
import type { ClusterNamespaces } from '../../namespaces/cluster-namespaces.ts';

/** Mount options of `/dev/shm`, as in containerd. */
export const sharedMemoryOptions = 'mode=1777,size=64m,nosuid,nodev,noexec';

/** `unshare` bind-mounts the namespace on a file, as `ip netns` does. */
const openScript = `set -e
mkdir -p "$1"
: > "$2"
exec unshare --ipc="$2" mount -t tmpfs -o ${sharedMemoryOptions} shm "$1"`;

/** A kubelet that was killed may have made only one of the mounts. */
const closeScript = 'umount -q "$1" "$2"; rm -df "$1" "$2"';

export function sharesIpc(config: PodSandboxConfig): boolean {
  const hasSysctls = Object.keys(config.linux?.sysctls ?? {}).some((name) => sysctlNamespaceOf(name) === 'ipc');
  return (config.has_several_containers === true || hasSysctls) && !hasHostIpc(config);
}

/** The cluster namespaces have the machine's IPC namespace. */
export function hasHostIpc({ linux }: PodSandboxConfig): boolean {
  return linux?.security_context?.namespace_options?.ipc === 'NODE';
}

export function openPodIpc(namespaces: ClusterNamespaces, id: string): Promise<void> {
  return namespaces.run(openScript, [sharedMemoryPath(id), podIpcPath(id)]);
}

export function closePodIpc(namespaces: ClusterNamespaces, id: string): Promise<void> {
  return namespaces.run(closeScript, [sharedMemoryPath(id), podIpcPath(id)]);
}

/** The `nsenter` argument that enters the namespace. */
export function enterPodIpc(namespaces: ClusterNamespaces, id: string): string {
  return `--ipc=${fromOutside(namespaces, id)}`;
}

export function hasPodIpc(namespaces: ClusterNamespaces, id: string): boolean {
  return existsSync(fromOutside(namespaces, id));
}

/** The path of the pod's `/dev/shm` inside the cluster namespaces. */
export function sharedMemoryPath(id: string): string {
  return `/run/ipc/${id}.shm`;
}

/** The path of the pod's IPC namespace inside the cluster namespaces. */
export function podIpcPath(id: string): string {
  return `/run/ipc/${id}`;
}

function fromOutside({ identity }: ClusterNamespaces, id: string): string {
  return `/proc/${identity.pid}/root${podIpcPath(id)}`;
}
