/**
 * The Deployment controller. It rolls out a new pod template by scaling the new ReplicaSet up and the old ReplicaSets
 * down, within the limits of the Deployment's strategy.
 */
import { type ReplicaSet, deployments, pods, replicaSets } from '@flotilla/api';
import { keyOf, unlessNotFound } from '@flotilla/api-client';
import type { ControllerDefinition } from '../framework/controller.ts';
import { createOwnWrites } from '../ownership/own-writes.ts';
import { controllerAmong, findDependents, findOwners, selectingOwner } from '../ownership/owner-kind.ts';
import { createStatusWriter, isUnobserved } from '../ownership/status-writer.ts';
import { compareRevisions } from './annotations.ts';
import { desiredReplicas } from './bounds.ts';
import { ensureNewest } from './newest-replica-set.ts';
import { deadlineInMs, isComplete } from './progress.ts';
import { isResized, resizeAll } from './proportional.ts';
import { rollOutByRecreating } from './recreate.ts';
import { groupReplicaSets } from './replica-sets.ts';
import { rollOn } from './rolling.ts';
import type { Step } from './sizing.ts';
import { computeDeploymentStatus } from './status.ts';

/**
 * Milliseconds after which a Deployment is reconciled again if the cache does not yet show the controller's own write,
 * even if no event arrives.
 */
const recheckMs = 1000;
const ownerKind = selectingOwner(deployments);

export const deploymentController: ControllerDefinition = {
  name: 'deployment-controller',
  serviceAccount: 'deployment-controller',
  // There are many workers because each spends most of its time waiting for the API server. With few workers, this
  // controller would be the bottleneck of all rollouts when the server is busy.
  workers: 32,
  batchesWrites: true,
  reads: [deployments, replicaSets, pods],
  register(context) {
    const { caches, clock, enqueueOn } = context;
    const written = createOwnWrites();
    const statuses = createStatusWriter(context, deployments);
    const concernedBy = findOwners(caches, ownerKind);
    enqueueOn(deployments, (deployment) => [keyOf(deployment)], { isNewWork: isUnobserved });
    enqueueOn(replicaSets, concernedBy);
    // Pod deletions requeue the Deployment because the Recreate strategy waits for the last old pod to terminate.
    enqueueOn(pods, (pod, change) => {
      const replicaSet = change === 'deleted' ? controllerAmong(caches, replicaSets, pod) : undefined;
      return replicaSet ? concernedBy(replicaSet, change) : [];
    });

    return async (key, signal) => {
      if (!statuses.isSeen(key)) return { requeueAfterMs: recheckMs };
      const deployment = caches.of(deployments).get(key);
      if (!deployment) return undefined;
      // The reconcile waits until the cache shows the controller's last ReplicaSet write, because scaling decisions
      // compare the ReplicaSets with each other.
      if (!written.areSeen(key, caches.of(replicaSets).revision)) return { requeueAfterMs: recheckMs };
      const owned = await findDependents(context, { owner: deployment, ownerKind, type: replicaSets }, signal);
      const rollout = groupReplicaSets(deployment, owned);
      const step = { context, written, rollout, signal };
      if (deployment.metadata.deletionTimestamp === undefined) await advance(step);
      else if (rollout.newest) await ensureNewest(step);
      const reported = { ...rollout.deployment, status: computeDeploymentStatus(rollout, clock.wallMs()) };
      const current = await statuses.write({ stored: deployment, reported }, signal);
      const leftMs = deadlineInMs(current, clock.wallMs());
      return leftMs === undefined ? undefined : { requeueAfterMs: Math.max(leftMs, 0) + recheckMs };
    };
  },
};

async function advance(step: Step): Promise<void> {
  const { rollout } = step;
  const { deployment } = rollout;
  if (deployment.spec.paused === true || isResized(rollout)) {
    await resizeAll(step);
    if (rollout.newest) await ensureNewest(step);
    if (deployment.spec.paused === true) await removeOldReplicaSets(step);
    return;
  }
  if (deployment.spec.strategy.type === 'Recreate') {
    await rollOutByRecreating(step);
  } else {
    await ensureNewest(step);
    await rollOn(step);
  }
  if (isComplete(deployment, deployment.status ?? {})) await removeOldReplicaSets(step);
}

/** Deletes empty old ReplicaSets beyond `revisionHistoryLimit`, oldest revision first. */
async function removeOldReplicaSets({ context, rollout, signal }: Step): Promise<void> {
  const limit = rollout.deployment.spec.revisionHistoryLimit ?? 10;
  const removable = rollout.old.filter(isRemovable).sort(compareRevisions);
  const alive = rollout.old.filter(({ metadata }) => metadata.deletionTimestamp === undefined);
  for (const { metadata } of removable.slice(0, Math.max(0, alive.length - limit))) {
    const { name, namespace, uid = '' } = metadata;
    const options = { preconditions: { uid } };
    await unlessNotFound(context.client.resource(replicaSets).delete({ name, namespace }, options, { signal }));
  }
}

function isRemovable({ metadata, spec, status }: ReplicaSet): boolean {
  const observed = (metadata.generation ?? 0) <= (status?.observedGeneration ?? 0);
  const empty = desiredReplicas(spec) === 0 && (status?.replicas ?? 0) === 0;
  return empty && observed && metadata.deletionTimestamp === undefined;
}
