/** Ends a victim of preemption, and says why on the pod and in an event. */
import { type Pod, pods, timestamp } from '@flotilla/api';
import { isConflict, isNotFound } from '@flotilla/api-client';
import type { Placement, PluginContext } from '../../framework/plugin.ts';
import { preemptedCondition } from '../../nodes/preempted.ts';

/** @param preemptor the pod that gets the victim's place, and the node */
export async function evict(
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
    // The victim is gone already, or another pod now has its name.
    if (isNotFound(error) || isConflict(error)) return;
    throw error;
  }
  recorder.record(victim, {
    type: 'Normal',
    reason: 'Preempted',
    message: `Preempted by pod ${preemptor.metadata.uid} on node ${node}`,
  });
}
