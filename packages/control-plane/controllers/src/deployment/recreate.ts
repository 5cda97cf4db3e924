/**
 * Implements a Deployment's Recreate strategy, in which no pod of the new template starts until all old pods have
 * terminated.
 */
import { type Pod, isFinished, pods } from '@flotilla/api';
import { byController } from '../ownership/indexes.ts';
import { desiredReplicas } from './bounds.ts';
import { ensureNewest } from './newest-replica-set.ts';
import { activeReplicaSets } from './replica-sets.ts';
import { type Step, resizeReplicaSet } from './sizing.ts';

export async function rollOutByRecreating(step: Step): Promise<void> {
  const { rollout } = step;
  const active = activeReplicaSets(rollout.old);
  for (const replicaSet of active) await resizeReplicaSet(step, replicaSet, 0);
  if (active.length > 0 || oldPodsRun(step)) return;
  await ensureNewest(step);
  if (rollout.newest) await resizeReplicaSet(step, rollout.newest, desiredReplicas(rollout.deployment.spec));
}

/** Returns true if any pod of an old ReplicaSet has not finished. A terminating pod still counts as running. */
function oldPodsRun({ context, rollout }: Step): boolean {
  const podsOf = (uid: string | undefined): readonly Pod[] => context.caches.of(pods).find(byController, uid ?? '');
  return rollout.old.some(({ metadata }) => podsOf(metadata.uid).some((pod) => !isFinished(pod)));
}
