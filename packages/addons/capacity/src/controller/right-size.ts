/**
 * Reconciles one VerticalPodAutoscaler: computes and writes its status, and then resizes or evicts its pods to apply
 * the recommendation.
 */
import {
  type KubeObject,
  deployments,
  pods,
  replicaSets,
  replicationControllers,
  stableJson,
  statefulSets,
  timestamp,
} from '@flotilla/api';
import {
  type Reconcile,
  type ResourceType,
  evictPod,
  isConflict,
  isForbidden,
  isInvalid,
  isNotFound,
  isTooManyRequests,
  namespaceIndex,
  readScale,
} from '@flotilla/api-client';
import { type Clock, errorMessageOf } from '@flotilla/base';
import { type PerResource, minuteMs } from '../resources.ts';
import {
  type VerticalPodAutoscaler,
  autoscalerTargetKey,
  podTargetKeys,
  verticalPodAutoscalers,
} from '../right-sizing/autoscaler.ts';
import { nextStatus } from '../right-sizing/recommender.ts';
import { type Update, isDisruptive, reasonToWait, decidePodUpdate } from '../right-sizing/updates.ts';
import { type Dependencies, byTarget } from './caches.ts';

export const scaledKinds: readonly ResourceType[] = [deployments, statefulSets, replicaSets, replicationControllers];
/**
 * The minimum time between two disruptive pod updates (evictions or restarts). It is long enough for the informer
 * caches to reflect the previous disruption.
 */
const disruptionIntervalMs = minuteMs;

export function rightSizer(dependencies: Dependencies, largestNode: () => PerResource): Reconcile {
  const { client, caches, recorder, clock } = dependencies;
  const resource = client.resource(verticalPodAutoscalers);
  const claim = disruptionClaims(clock);

  return async (key, signal) => {
    let autoscaler = caches.autoscalers.get(key);
    if (!autoscaler) return;
    const nowMs = clock.wallMs();
    const own = caches.pods.byIndex(byTarget, autoscalerTargetKey(autoscaler));
    const targets = new Set([autoscalerTargetKey(autoscaler), ...own.flatMap(podTargetKeys)]);
    const rival = rivalOf(
      autoscaler,
      [...targets].flatMap((target) => caches.autoscalers.byIndex(byTarget, target)),
    );
    if ((autoscaler.spec.recommenders?.[0]?.name ?? 'default') === 'default') {
      const status = nextStatus({
        autoscaler,
        pods: own,
        rival,
        limitRanges: caches.limitRanges.byIndex(namespaceIndex, autoscaler.metadata.namespace ?? ''),
        largestNode: largestNode(),
        nowMs,
        usageOf: (pod, container) => dependencies.usageOf(pod)?.get(container),
      });
      if (stableJson(status) !== stableJson(autoscaler.status ?? {}))
        autoscaler = await resource.updateStatus({ ...autoscaler, status }, { signal });
    }
    if (rival !== undefined) return;

    const current = autoscaler;
    const updates = own.flatMap((pod) => decidePodUpdate(current, pod, nowMs) ?? []);
    const apply = (update: Update) => applyUpdate(dependencies, { autoscaler: current, update, claim, signal });
    for (const update of updates.filter((one) => !isDisruptive(one))) await apply(update);

    const disruptive = updates.find(isDisruptive);
    if (!disruptive || nowMs - Date.parse(current.status?.lastDisruptionTime ?? '') < disruptionIntervalMs) return;
    const reason = reasonToWait(current, own, await replicasOf(dependencies, current, signal));
    if (reason !== undefined) {
      const message = `Pods must be restarted to be resized, but ${reason}`;
      return recorder.record(current, { type: 'Warning', reason: 'UpdateDeferred', message });
    }
    // Record the disruption before performing it. This write fails with a conflict if the cached autoscaler is stale,
    // so the same cached state can never cause two disruptions.
    await resource.updateStatus(
      { ...current, status: { ...current.status, lastDisruptionTime: timestamp(nowMs) } },
      { signal },
    );
    await apply(disruptive);
  };
}

/**
 * A function that reserves the right to perform a disruptive pod update now. It returns false if the update must wait.
 */
type Claim = (update: Update) => boolean;

/**
 * Returns a function that decides whether a disruptive pod update may happen now. It keeps a container restart at least
 * `disruptionIntervalMs` apart from any other disruption in the same namespace. This is needed because a restart counts
 * against a PodDisruptionBudget only once the pod is unready, and one budget may cover several workloads.
 */
function disruptionClaims(clock: Clock): Claim {
  const recent = new Map<string | undefined, { readonly method: Update['method']; readonly atMs: number }>();
  return ({ pod: { metadata }, method }) => {
    const nowMs = clock.monotonicMs();
    for (const [namespace, { atMs }] of recent) if (nowMs - atMs >= disruptionIntervalMs) recent.delete(namespace);
    const last = recent.get(metadata.namespace);
    if (last && [last.method, method].includes('restart')) return false;
    recent.set(metadata.namespace, { method, atMs: nowMs });
    return true;
  };
}

/**
 * Returns the name of an older autoscaler in `all` that takes precedence over `autoscaler`, or undefined if there is
 * none. When several autoscalers would update the same pods, only the oldest does. Autoscalers with update mode `Off`
 * never conflict.
 */
function rivalOf(autoscaler: VerticalPodAutoscaler, all: readonly VerticalPodAutoscaler[]): string | undefined {
  const updates = ({ spec }: VerticalPodAutoscaler): boolean => spec.updatePolicy?.updateMode !== 'Off';
  const rank = ({ metadata }: KubeObject): string => `${metadata.creationTimestamp} ${metadata.name}`;
  const older = all.find((other) => updates(other) && rank(other) < rank(autoscaler));
  return updates(autoscaler) ? older?.metadata.name : undefined;
}

/**
 * Returns the desired replica count of the autoscaler's target, from its scale subresource. Returns 0 if the target is
 * not one of `scaledKinds`.
 */
async function replicasOf(
  { client }: Dependencies,
  { metadata, spec }: VerticalPodAutoscaler,
  signal: AbortSignal,
): Promise<number> {
  const { apiVersion, kind, name } = spec.targetRef;
  const isBuiltIn = ['apps/v1', 'v1', undefined].includes(apiVersion);
  const type = scaledKinds.find((one) => isBuiltIn && one.kind === kind);
  return (
    (type && (await readScale(client, type, { namespace: metadata.namespace, name }, { signal })).spec?.replicas) ?? 0
  );
}

/**
 * Applies an update to a pod by resizing or evicting it. If a ResourceQuota, a LimitRange or a PodDisruptionBudget
 * rejects the update, it records an `UpdateFailed` Event, and the next round retries.
 */
async function applyUpdate(
  { client, recorder }: Dependencies,
  {
    autoscaler,
    update,
    claim,
    signal,
  }: { autoscaler: VerticalPodAutoscaler; update: Update; claim: Claim; signal: AbortSignal },
): Promise<void> {
  const { pod, containers, method } = update;
  const { namespace, name, uid } = pod.metadata;
  const resized = { ...pod, spec: { ...pod.spec, containers } };
  const resize = (dryRun: boolean) =>
    client.resource(pods).subresource('resize').update({ namespace, name }, resized, { dryRun, signal });
  const evict = (dryRun: boolean) =>
    evictPod(client, { namespace, name }, { deleteOptions: { preconditions: { uid } }, dryRun, signal });
  try {
    // Dry-run the resize before evicting, so that a pod is not evicted for a size at which its replacement would be
    // rejected. Ignore Invalid errors, because a change of QoS class is invalid only for an in-place resize.
    if (method === 'evict')
      await resize(true).catch((error: unknown) => {
        if (!isInvalid(error)) throw error;
      });
    if (method !== 'resize') await evict(true);
    // Dry-run the resize before `claim` reserves the namespace's next turn to disrupt a pod. Otherwise a resize that a
    // ResourceQuota rejects would use up that turn and block other workloads in the namespace.
    if (method === 'restart') await resize(true);
    if (isDisruptive(update) && !claim(update)) return;
    await (method === 'evict' ? evict(false) : resize(false));
  } catch (error) {
    if (isConflict(error) || isNotFound(error)) return;
    if (!isForbidden(error) && !isInvalid(error) && !isTooManyRequests(error)) throw error;
    return recorder.record(autoscaler, {
      type: 'Warning',
      reason: 'UpdateFailed',
      message: `Failed to update pod ${name}: ${errorMessageOf(error)}`,
    });
  }
  const [reason, done] = method === 'evict' ? ['EvictedByVPA', 'evicted'] : ['InPlaceResizedByVPA', 'resized in place'];
  const message = `Pod was ${done} to apply the recommendation of ${autoscaler.metadata.name}`;
  recorder.record(pod, { type: 'Normal', reason, message });
}
