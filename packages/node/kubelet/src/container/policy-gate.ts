/**
 * Delays the start of pods until the node's proxy has loaded the NetworkPolicies. After a boot the kernel has no rules,
 * so a pod that started earlier would not be restricted by its NetworkPolicies. If the proxy can't load them, only the
 * pods that they select wait. Running pods are never stopped.
 */
import { type Pod, compileLabelSelector, matchesLabels } from '@flotilla/api';
import { type Clock, OperatingError, isRecord, poll } from '@flotilla/base';
import { type ProcessIdentity, isRunning, readJson } from '@flotilla/linux';
import type { PolicyReport } from '@flotilla/network';

const pollMs = 100;
/**
 * How long a pod waits for the NetworkPolicies to be loaded. After this time the pod gets an Event, and its start is
 * retried.
 */
const timeoutMs = 30_000;

const isCurrent = (value: unknown): value is PolicyReport =>
  isRecord(value) && isRecord(value['writer']) && isRunning(value['writer'] as unknown as ProcessIdentity);

/**
 * Returns a function that resolves once a pod's sandbox may start. That function rejects with `POLICIES_NOT_LOADED`
 * after `timeoutMs`, with `POLICY_NOT_ENFORCED` if a policy of the pod can't be loaded, and with the signal's reason if
 * the signal is aborted.
 * @param file the file that the proxy creates when it has loaded the policies. If undefined, pods never wait.
 */
export function createPolicyGate(file: string | undefined, clock: Clock) {
  return async (pod: Pod, signal: AbortSignal): Promise<void> => {
    if (file === undefined || pod.spec.hostNetwork === true) return;
    const report = await poll(() => readJson(file, isCurrent), { clock, signal, interval: pollMs, timeoutMs });
    if (report) return checkEnforced(pod, report);
    const message =
      "the node's proxy has not loaded the NetworkPolicies yet; if this lasts, read the agent's log, or on a node without an agent, run flotilla proxy as root with the kubelet's node name";
    throw new OperatingError('POLICIES_NOT_LOADED', message);
  };
}

function checkEnforced({ metadata }: Pod, { problem, policies }: PolicyReport): void {
  const policy = policies.find(
    ({ namespace, podSelector = {} }) =>
      namespace === metadata.namespace && matchesLabels(compileLabelSelector(podSelector), metadata.labels),
  );
  if (!policy) return;
  throw new OperatingError(
    'POLICY_NOT_ENFORCED',
    `the node can't enforce the NetworkPolicy ${policy.name}: ${problem}. Policies need the sandbox or containerd, and nftables with its kernel modules: provide them, and restart Flotilla; or, to run a local cluster's pods without isolation, set allowUnenforcedNetworkPolicies: true in its config`,
  );
}
