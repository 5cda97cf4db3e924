/**
 * Manages the PID namespaces that containers can share: the pod's (`shareProcessNamespace`) and the node's (`hostPID`).
 */
import { existsSync } from 'node:fs';
import type { PodSandboxConfig } from '@flotilla/cri';
import { perlProgram } from '@flotilla/linux';
import { type ClusterNamespaces, readOnlyPerl } from '../../namespaces/cluster-namespaces.ts';

/**
 * A shell script that creates a pod's PID namespace and starts the pause process in it. `unshare` bind-mounts the
 * namespace on a file, as `ip netns` does.
 */
const openScript = `set -e
mkdir -p /run/pids /run/empty
: > "/run/pids/$1"
unshare --pid="/run/pids/$1" --net --fork --kill-child ${readOnlyPerl} -e "$2" </dev/null 2>/dev/null > "/run/pids/$1.ready" &
echo $! > "/run/pids/$1.holder"
until [ -s "/run/pids/$1.ready" ]; do kill -0 $!; sleep 0.01; done`;

const closeScript = `kill -9 "$(cat "/run/pids/$1.holder")" || :
umount "/run/pids/$1"
rm -f "/run/pids/$1" "/run/pids/$1.ready" "/run/pids/$1.holder"`;

export function sharesProcesses({ linux }: PodSandboxConfig): boolean {
  return linux?.security_context?.namespace_options?.pid === 'POD';
}

export function hasHostPid({ linux }: PodSandboxConfig): boolean {
  return linux?.security_context?.namespace_options?.pid === 'NODE';
}

/**
 * Returns the `nsenter` argument that enters the PID namespace of a `hostPID` pod. That is the host's PID namespace if
 * the node uses the host network and has a cgroup. The cgroup is needed to kill containers in that namespace when the
 * cluster stops. On any other node it is the cluster's PID namespace.
 */
export function enterNodeProcesses({ identity, hasMachineNetwork, cgroup }: ClusterNamespaces): string {
  const isMachine = hasMachineNetwork && cgroup.length > 0;
  return `--pid=/proc/${isMachine ? `${process.pid}/ns/pid` : `${identity.pid}/ns/pid_for_children`}`;
}

export function openPodProcesses(namespaces: ClusterNamespaces, id: string): Promise<void> {
  return namespaces.run(openScript, [id, perlProgram('pause')]);
}

/** Destroys the pod's shared PID namespace, which kills every process in it. */
export function closePodProcesses(namespaces: ClusterNamespaces, id: string): Promise<void> {
  return namespaces.run(closeScript, [id]);
}

export function hasPodProcesses(namespaces: ClusterNamespaces, id: string): boolean {
  return existsSync(podProcesses(namespaces, id));
}

/** Returns the path of the pod's PID namespace, as seen from the host. */
export function podProcesses({ identity }: ClusterNamespaces, id: string): string {
  return `/proc/${identity.pid}/root/run/pids/${id}`;
}
