/** Evicts the victims of preemption, and remembers them until the cache shows that they are ending. */
import { type Pod, pods, timestamp } from '@flotilla/api';
import { isConflict, isNotFound, keyOf } from '@flotilla/api-client';
import type { Placement, PluginContext } from '../../framework/plugin.ts';
import { isPreempted, preemptedCondition } from '../../nodes/preempted.ts';

export interface Evictions {
  /** Returns true for a victim that has not ended yet. */
  readonly isEnding: (pod: Pod) => boolean;
  readonly end: (victim: Pod, preemptor: Placement, signal: AbortSignal) => Promise<void>;
}

export function createEvictions(context: PluginContext): Evictions {
  /**
   * The victims, by UID, that the cache does not show as terminating or gone yet. The cache can lag behind the answer to
   * a deletion, and a preemptor that is retried meanwhile would give up its node and evict other pods.
   */
  const evicting = new Map<string | undefined, Pod>();
  const isEnding = (victim: Pod): boolean => isPreempted(victim) || evicting.has(victim.metadata.uid);
  const forgetSeenEvictions = (): void => {
    // The cache shows the evictions in about the order in which they began, so the oldest are enough to look at.
    for (const [uid, victim] of evicting) {
      const cached = context.cache(pods).get(keyOf(victim));
      if (cached && cached.metadata.uid === uid && !isPreempted(cached)) return;
      evicting.delete(uid);
    }
  };
  const end = async (victim: Pod, preemptor: Placement, signal: AbortSignal): Promise<void> => {
    evicting.set(victim.metadata.uid, victim);
    try {
      await evict(victim, preemptor, context, signal);
    } catch (error) {
      evicting.delete(victim.metadata.uid);
      throw error;
    }
    forgetSeenEvictions();
  };

  return { isEnding, end };
}

/** Deletes a victim, and records the reason in a pod condition and an Event. */
async function evict(
  victim: Pod,
  { pod: preemptor, node }: Placement,
  { client, recorder, clock }: PluginContext,
  signal: AbortSignal,
): Promise<void> {
  const { namespace, name, uid } = victim.metadata;
  const resource = client.resource(pods);
  const condition = {
    ...preemptedCondition,
    message: `${preemptor.spec.schedulerName}: preempting to accommodate a higher priority pod`,
    lastTransitionTime: timestamp(clock.wallMs()),
  };
  const patch = {
    type: 'application/strategic-merge-patch+json',
    body: { metadata: { uid }, status: { conditions: [condition] } },
  } as const;
  try {
    await resource.patch({ namespace, name }, patch, { subresource: 'status', signal });
    await resource.delete({ namespace, name }, { preconditions: { uid } }, { signal });
  } catch (error) {
    // There is nothing to evict if the victim was already deleted, or was replaced by another pod with the same name.
    if (isNotFound(error) || isConflict(error)) return;
    throw error;
  }
  recorder.record(victim, {
    type: 'Normal',
    reason: 'Preempted',
    message: `Preempted by pod ${preemptor.metadata.uid} on node ${node}`,
  });
}
