/** The settings of containerd that the kubelet follows. Its verbose status has them. */
import type { CriClient } from './cri-client.ts';

interface ContainerdConfig {
  /** Absent before containerd 1.7. */
  readonly enableCDI?: boolean | null;
  readonly containerd?: {
    readonly defaultRuntimeName?: string;
    readonly runtimes?: Readonly<Record<string, { readonly options?: { readonly SystemdCgroup?: boolean } | null }>>;
  };
}

export interface ContainerdSettings {
  /** As in Kubernetes 1.34, the runtime's configuration chooses the cgroup driver. */
  readonly usesSystemdDriver: boolean;
  readonly injectsCdiDevices: boolean;
  /** An older containerd would ignore a pod's user namespace without a word. */
  readonly hasUserNamespaces: boolean;
}

export async function readSettings({ runtime }: CriClient): Promise<ContainerdSettings> {
  const { info, runtime_handlers: handlers } = await runtime.Status({ verbose: true });
  const { containerd, enableCDI = false } = JSON.parse(info['config'] ?? '{}') as ContainerdConfig;
  const { defaultRuntimeName = '', runtimes = {} } = containerd ?? {};
  return {
    usesSystemdDriver: runtimes[defaultRuntimeName]?.options?.SystemdCgroup === true,
    injectsCdiDevices: enableCDI !== false,
    hasUserNamespaces: handlers.some(({ name, features }) => !name && features?.user_namespaces === true),
  };
}
