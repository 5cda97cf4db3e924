/**
 * Keeps a new sandbox from taking an address that another pod's status still shows. Such a status outlives its sandbox,
 * for example after a boot. Proxies know pods by their statuses, so they would apply the other pod's NetworkPolicies.
 */
import { type Pod, isFinished } from '@flotilla/api';
import type { RuntimeService } from '@flotilla/cri';
import { type SandboxView, sandboxView } from '../pod/pod-view.ts';

interface Dependencies {
  readonly runtime: RuntimeService;
  /** Returns the pods of this node. */
  readonly listPods: () => readonly Pod[];
}

/**
 * Runs a sandbox, and replaces it while its address is claimed. Allocators move on to the next free address. If an
 * address comes up again, the node has no better one.
 */
export async function runWithUnclaimedAddress(
  pod: Pod,
  request: Parameters<RuntimeService['runPodSandbox']>[0],
  { runtime, listPods }: Dependencies,
): Promise<SandboxView> {
  const tried = new Set<string>();
  for (;;) {
    const { pod_sandbox_id } = await runtime.runPodSandbox(request);
    const sandbox = sandboxView((await runtime.podSandboxStatus({ pod_sandbox_id })).status);
    const isClaimed = (address: string): boolean => listPods().some((other) => claims(other, address, pod));
    const claimed = pod.spec.hostNetwork === true ? undefined : sandbox.addresses.find(isClaimed);
    if (claimed === undefined || tried.has(claimed)) return sandbox;
    tried.add(claimed);
    await runtime.stopPodSandbox({ pod_sandbox_id });
    await runtime.removePodSandbox({ pod_sandbox_id });
  }
}

function claims(other: Pod, address: string, { metadata }: Pod): boolean {
  const showsAddress = other.status?.podIPs?.some(({ ip }) => ip === address) === true;
  return showsAddress && other.metadata.uid !== metadata.uid && !isFinished(other);
}
