/**
 * Reads the containerd settings that the kubelet must adapt to, such as the cgroup driver, from containerd's verbose
 * CRI status.
 */
import type { CriClient } from './cri-client.ts';

interface ContainerdConfig {
  /** Whether containerd injects CDI devices. The field is absent before containerd 1.7. */
  readonly enableCDI?: boolean | null;
  readonly cni?: { readonly binDir?: string; readonly binDirs?: readonly string[] | null };
  readonly containerd?: {
    readonly defaultRuntimeName?: string;
    readonly runtimes?: Readonly<Record<string, { readonly options?: { readonly SystemdCgroup?: boolean } | null }>>;
  };
}

export interface ContainerdSettings {
  /**
   * True if containerd uses the systemd cgroup driver. As in Kubernetes 1.34, the kubelet takes its cgroup driver from
   * the runtime.
   */
  readonly usesSystemdDriver: boolean;
  readonly injectsCdiDevices: boolean;
  /** True if containerd supports user namespaces. An older containerd would silently ignore a pod's user namespace. */
  readonly hasUserNamespaces: boolean;
  /** True if containerd implements `supplementalGroupsPolicy`. An older containerd would silently ignore it. */
  readonly hasGroupsPolicy: boolean;
  /** True if containerd reports that it can make submounts read-only, which it does since version 2.0. */
  readonly hasRecursiveReadOnly: boolean;
  /** The directories in which containerd looks for CNI plugins. Empty if it does not say. */
  readonly cniDirectories: readonly string[];
}

export async function readSettings({ runtime }: CriClient): Promise<ContainerdSettings> {
  const { info, runtime_handlers: handlers, features: own } = await runtime.Status({ verbose: true });
  const { cni, containerd, enableCDI = false } = JSON.parse(info['config'] ?? '{}') as ContainerdConfig;
  const { defaultRuntimeName = '', runtimes = {} } = containerd ?? {};
  return {
    usesSystemdDriver: runtimes[defaultRuntimeName]?.options?.SystemdCgroup === true,
    injectsCdiDevices: enableCDI !== false,
    cniDirectories: [cni?.binDir ?? '', ...(cni?.binDirs ?? [])].filter((directory) => directory !== ''),
    hasGroupsPolicy: own?.supplemental_groups_policy === true,
    hasRecursiveReadOnly: handlers.some(({ name, features }) => !name && features?.recursive_read_only_mounts === true),
    hasUserNamespaces: handlers.some(({ name, features }) => !name && features?.user_namespaces === true),
  };
}
