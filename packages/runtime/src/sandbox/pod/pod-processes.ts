/**
 * The pod's shared PID namespace (`shareProcessNamespace`). Its init process only keeps it alive: a shell that reaps
 * orphans while it waits for its own child. A container may kill that child.
 */
import { existsSync } from 'node:fs';
import type { ClusterNamespaces } from '../../namespaces/cluster-namespaces.ts';

/** `unshare` bind-mounts the namespace on a file, as `ip netns` does. */
const openScript = `set -e
mkdir -p /run/pids
: > "/run/pids/$1"
unshare --pid="/run/pids/$1" --fork --kill-child sh -c 'trap "" INT; echo ready; while :; do sleep infinity; done' </dev/null 2>/dev/null > "/run/pids/$1.ready" &
echo $! > "/run/pids/$1.holder"
until [ -s "/run/pids/$1.ready" ]; do kill -0 $!; sleep 0.01; done`;

const closeScript = `kill -9 "$(cat "/run/pids/$1.holder")" || :
umount "/run/pids/$1"
rm -f "/run/pids/$1" "/run/pids/$1.ready" "/run/pids/$1.holder"`;

export function openPodProcesses(namespaces: ClusterNamespaces, id: string): Promise<void> {
  return namespaces.run(openScript, [id]);
}

/** Kills every process in the namespace. */
export function closePodProcesses(namespaces: ClusterNamespaces, id: string): Promise<void> {
  return namespaces.run(closeScript, [id]);
}

/** The `nsenter` argument that enters the namespace. */
export function enterPodProcesses(namespaces: ClusterNamespaces, id: string): string {
  return `--pid=${namespacePath(namespaces, id)}`;
}

export function hasPodProcesses(namespaces: ClusterNamespaces, id: string): boolean {
  return existsSync(namespacePath(namespaces, id));
}

function namespacePath({ identity }: ClusterNamespaces, id: string): string {
  return `/proc/${identity.pid}/root/run/pids/${id}`;
}
