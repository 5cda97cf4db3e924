/**
 * Stops a pod's sandbox without running hooks. This is for orphaned pods, and for a kubelet that exits together with
 * its pods.
 */
import type { RuntimeService } from '@flotilla/cri';

export interface SandboxEnd {
  readonly sandboxId: string;
  /** Between asking the containers to end and killing them. */
  readonly graceSeconds: number;
}

/** Resolves when nothing of the sandbox runs any more. */
export async function endSandbox(runtime: RuntimeService, { sandboxId, graceSeconds }: SandboxEnd): Promise<void> {
  const { containers } = await runtime.listContainers({ filter: { pod_sandbox_id: sandboxId } });
  await Promise.all(containers.map(({ id }) => runtime.stopContainer({ container_id: id, timeout: graceSeconds })));
  await runtime.stopPodSandbox({ pod_sandbox_id: sandboxId });
}
