/**
 * The IPC namespace and the `/dev/shm` that the containers of a pod share. A pod with one container needs neither: its container has its own, and
 * the pod starts sooner.
 */
import { existsSync } from 'node:fs';
import type { PodSandboxConfig } from '@flotilla/cri';
import type { ClusterNamespaces } from '../../namespaces/cluster-namespaces.ts';

/** Options of the file system at `/dev/shm`, as containerd mounts it. */
export const sharedMemoryOptions = 'mode=1777,size=64m,nosuid,nodev,noexec';

/** `unshare` keeps the namespace at a file, as `ip netns` does with networks. */
const openScript = `set -e
mkdir -p "$1"
: > "$2"
exec unshare --ipc="$2" mount -t tmpfs -o ${sharedMemoryOptions} shm "$1"`;

/** A killed kubelet may have mounted only a part. */
const closeScript = 'umount -q "$1" "$2"; rm -df "$1" "$2"';

export function sharesIpc({ has_several_containers: hasSeveral }: PodSandboxConfig): boolean {
  return hasSeveral === true;
}

export function openPodIpc(namespaces: ClusterNamespaces, id: string): Promise<void> {
  return namespaces.run(openScript, [sharedMemoryOf(id), namespaceOf(id)]);
}

export function closePodIpc(namespaces: ClusterNamespaces, id: string): Promise<void> {
  return namespaces.run(closeScript, [sharedMemoryOf(id), namespaceOf(id)]);
}

/** The argument of `nsenter` that leads to the namespace. */
export function enterPodIpc(namespaces: ClusterNamespaces, id: string): string {
  return `--ipc=${fromOutside(namespaces, id)}`;
}

export function hasPodIpc(namespaces: ClusterNamespaces, id: string): boolean {
  return existsSync(fromOutside(namespaces, id));
}

/** The path of the pod's `/dev/shm` in the world. */
export function sharedMemoryOf(id: string): string {
  return `/run/ipc/${id}.shm`;
}

function namespaceOf(id: string): string {
  return `/run/ipc/${id}`;
}

function fromOutside({ identity }: ClusterNamespaces, id: string): string {
  return `/proc/${identity.pid}/root${namespaceOf(id)}`;
}
