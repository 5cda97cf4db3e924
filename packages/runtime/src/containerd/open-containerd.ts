/**
 * The entry point of the containerd runtime. The messages of CRI are large: only a kubelet that runs containerd loads
 * them.
 */
import type { NodeRuntime } from '@flotilla/cri';
import type { ContainerdRuntimeOptions } from './containerd-runtime.ts';

/** @throws OperatingError `RUNTIME_UNAVAILABLE` when containerd does not answer */
export async function openContainerdRuntime(options: ContainerdRuntimeOptions): Promise<NodeRuntime> {
  const { startContainerdRuntime } = await import('./containerd-runtime.ts');
  return startContainerdRuntime(options);
}
