/**
 * Pod cgroups on containerd. CRI has no limit on processes: Kubernetes sets it on the pod's cgroup, and so do we. runc
 * creates that cgroup with the sandbox, in every hierarchy, but leaves it behind.
 */
import type { PodSandboxMetadata } from '@flotilla/cri';
import { type Cgroup, cgroupOf, childCgroup, mayManageCgroup } from '@flotilla/linux';
import type { CriClient } from './cri-client.ts';

/** The sandbox's `cgroup_parent`, for containerd's cgroupfs driver. Without one, containers lie directly in /k8s.io. */
export function cgroupParentOf({ uid, attempt }: PodSandboxMetadata): string {
  return `/k8s.io/pod${uid}-${attempt}`;
}

/** Empty if the kubelet cannot write to the machine's cgroups. */
export function podCgroupOf(pod: PodSandboxMetadata): Cgroup {
  const top = cgroupOf('self').map((directory) => ({ ...directory, path: directory.mountPoint }));
  return childCgroup(top.filter(mayManageCgroup), cgroupParentOf(pod));
}

interface ContainerdConfig {
  readonly containerd?: {
    readonly defaultRuntimeName?: string;
    readonly runtimes?: Readonly<Record<string, { readonly options?: { readonly SystemdCgroup?: boolean } | null }>>;
  };
}

/** With the systemd driver, runc would reject the `cgroup_parent` of every pod. */
export async function usesSystemdDriver({ runtime }: CriClient): Promise<boolean> {
  const { info } = await runtime.Status({ verbose: true });
  const { containerd } = JSON.parse(info['config'] ?? '{}') as ContainerdConfig;
  const { defaultRuntimeName = '', runtimes = {} } = containerd ?? {};
  return runtimes[defaultRuntimeName]?.options?.SystemdCgroup === true;
}
