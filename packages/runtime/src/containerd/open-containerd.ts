/** Loads the containerd runtime lazily, because the CRI message definitions are large. */
import type { NodeRuntime } from '@flotilla/cri';
import type { ContainerdRuntimeOptions } from './containerd-runtime.ts';

/**
 * Connects to containerd over CRI v1.
 * @throws OperatingError `RUNTIME_UNAVAILABLE` if containerd does not respond
 */
export async function openContainerdRuntime(options: ContainerdRuntimeOptions): Promise<NodeRuntime> {
  const { startContainerdRuntime } = await import('./containerd-runtime.ts');
  return startContainerdRuntime(options);
}
