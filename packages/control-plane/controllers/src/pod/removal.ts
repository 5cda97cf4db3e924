/**
 * Updates the status of a pod, or deletes the pod, on behalf of a kubelet that cannot do so, for example because its
 * node is down.
 */
import { type Pod, type PodCondition, findCondition, pods, timestamp } from '@flotilla/api';
import { type ApiClient, unlessNotFound } from '@flotilla/api-client';
import { patchCached } from '../caches/patch-cached.ts';

export type NewCondition = Pick<PodCondition, 'type' | 'status' | 'reason' | 'message' | 'observedGeneration'>;

export interface PodMark {
  readonly pod: Pod;
  readonly condition?: NewCondition;
  readonly phase?: 'Failed' | undefined;
  /** The current wall-clock time, in milliseconds since the epoch. */
  readonly nowMs: number;
}

/**
 * Sets a condition, a phase or both on a pod, unless the pod already has them. Succeeds if the pod no longer exists.
 */
export async function markPod(client: ApiClient, mark: PodMark, signal: AbortSignal): Promise<void> {
  const { pod, condition, phase = pod.status?.phase, nowMs } = mark;
  const isKnown = !condition || findCondition(pod, condition.type)?.status === condition.status;
  if (isKnown && pod.status?.phase === phase) return;
  const others = (pod.status?.conditions ?? []).filter(({ type }) => type !== condition?.type);
  const conditions = condition ? [...others, { ...condition, lastTransitionTime: timestamp(nowMs) }] : others;
  await unlessNotFound(patchCached(client.resource(pods), pod, { status: { phase, conditions } }, { signal }));
}

/** Deletes a pod, with the given grace period if there is one. Succeeds if the pod no longer exists. */
export async function removePod(
  client: ApiClient,
  { metadata }: Pod,
  { graceSeconds, signal }: { readonly graceSeconds: number | undefined; readonly signal: AbortSignal },
): Promise<void> {
  const { name, namespace, uid = '' } = metadata;
  const options = { preconditions: { uid }, ...(graceSeconds !== undefined && { gracePeriodSeconds: graceSeconds }) };
  await unlessNotFound(client.resource(pods).delete({ name, namespace }, options, { signal }));
}
