/** Drains a node in the same way as `kubectl drain --ignore-daemonsets --delete-emptydir-data --force`. */
import { type Node, type Pod, controllerOf, findCondition, isReady, isTerminating, nodes, pods } from '@flotilla/api';
import { type ApiClient, evictPod, isTooManyRequests, keyOf, unlessNotFound } from '@flotilla/api-client';
import { type Check, type CommandContext, endAfter, waitUntil } from '@flotilla/base';

/** Returns the Node with this name, or undefined if it does not exist. */
export function findNode(api: ApiClient, name: string, signal: AbortSignal): Promise<Node | undefined> {
  return unlessNotFound(api.resource(nodes).get({ name }, { signal }));
}

/** Returns the reason why a node is not Ready, or undefined if it is Ready. */
export function whyNotReady(node: Node | undefined): string | undefined {
  if (isReady(node)) return undefined;
  const ready = findCondition(node, 'Ready');
  return ready
    ? `the node is not Ready: ${ready.message ?? ready.reason ?? ''}`
    : 'the kubelet has not registered the node';
}

async function podsOn(api: ApiClient, nodeName: string, signal: AbortSignal): Promise<readonly Pod[]> {
  return (await api.resource(pods).list({ fieldSelector: `spec.nodeName=${nodeName}`, signal })).items;
}

/**
 * Returns the lines of a warning about the pods for which `kubectl drain` needs `--force` or `--delete-emptydir-data`,
 * or none if there are no such pods. The `emptyDir` volumes of system pods and those in memory don't count.
 */
export async function describePodLosses(api: ApiClient, name: string, signal: AbortSignal): Promise<readonly string[]> {
  const live = (await podsOn(api, name, signal)).filter(
    (pod) => isDrained(pod) && !isTerminating(pod) && !['Succeeded', 'Failed'].includes(pod.status?.phase ?? ''),
  );
  const hasLocalData = ({ metadata, spec }: Pod): boolean =>
    metadata.namespace !== 'kube-system' &&
    (spec.volumes ?? []).some(({ emptyDir }) => emptyDir !== undefined && emptyDir.medium !== 'Memory');
  const list = (heading: string, listed: readonly Pod[]): readonly string[] =>
    listed.length === 0 ? [] : [heading, ...listed.map((pod) => `  ${keyOf(pod)}`)];
  const bare = live.filter((pod) => controllerOf(pod) === undefined);
  return [
    ...list(`These pods on node ${name} have no controller, so nothing recreates them:`, bare),
    ...list(`These pods on node ${name} lose the files in their emptyDir volumes:`, live.filter(hasLocalData)),
  ];
}

/**
 * Cordons the node and evicts its pods, respecting PodDisruptionBudgets. Returns early if the node is not Ready,
 * because its pods would never terminate. If the drain fails, the node's previous cordon state is restored.
 * @throws OperatingError `NOT_READY`, listing the remaining pods, if the drain stops making progress
 */
export async function drainNode(api: ApiClient, name: string, context: CommandContext): Promise<void> {
  const { clock, signal, report } = context;
  const node = await findNode(api, name, signal);
  if (whyNotReady(node) !== undefined) return;
  const cordon = async (unschedulable: boolean): Promise<void> => {
    await api
      .resource(nodes)
      .patch({ name }, { type: 'application/merge-patch+json', body: { spec: { unschedulable } } });
  };
  report(`draining node ${name}`);
  await cordon(true);
  /**
   * The time at which each terminating pod's grace period ends, by pod UID. Until then, the pod does not make the drain
   * count as stalled.
   */
  const graceEndsMs = new Map<string | undefined, number>();
  const whatIsLeft: Check = async ({ measure, noteProgress }) => {
    if (whyNotReady(await measure(findNode(api, name, signal))) !== undefined) return undefined;
    const left = (await podsOn(api, name, signal)).filter(isDrained);
    for (const { uid, deletionGracePeriodSeconds: graceSeconds } of left.map(({ metadata }) => metadata)) {
      if (graceSeconds === undefined) continue;
      const endMs = graceEndsMs.get(uid) ?? clock.monotonicMs() + graceSeconds * 1000;
      graceEndsMs.set(uid, endMs);
      if (clock.monotonicMs() < endMs) noteProgress();
    }
    const states = await Promise.all(left.map((pod) => evict(api, pod, signal)));
    return left.length === 0
      ? undefined
      : `node ${name} is not drained (${states.join('; ')}); --force skips the drain`;
  };
  await waitUntil(context, whatIsLeft).catch((error: unknown) =>
    endAfter(error, [() => cordon(node?.spec?.unschedulable ?? false)]),
  );
}

/**
 * Returns true if a drain must evict this pod. DaemonSet pods are skipped because they would be recreated, and mirror
 * pods because they cannot be evicted.
 */
function isDrained({ metadata: { ownerReferences = [] } }: Pod): boolean {
  return !ownerReferences.some(({ kind, controller }) => controller === true && ['DaemonSet', 'Node'].includes(kind));
}

/**
 * Requests the eviction of a pod, unless it is already terminating.
 * @returns a description of the pod's state, for the progress message
 */
async function evict(api: ApiClient, pod: Pod, signal: AbortSignal): Promise<string> {
  const { namespace, name, deletionTimestamp } = pod.metadata;
  try {
    if (deletionTimestamp === undefined) await unlessNotFound(evictPod(api, { namespace, name }, { signal }));
    return `${keyOf(pod)} is terminating`;
  } catch (error) {
    if (isTooManyRequests(error)) return `${keyOf(pod)} is protected by a PodDisruptionBudget`;
    throw error;
  }
}
