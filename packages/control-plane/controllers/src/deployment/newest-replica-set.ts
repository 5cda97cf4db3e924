/**
 * Finds, updates or creates the ReplicaSet for a Deployment's current pod template. The ReplicaSet's name is derived
 * from the Deployment and a hash of the template, so a retried create cannot produce a second ReplicaSet. If a
 * ReplicaSet with another template has that name, the collision count is increased, which changes the hash.
 */
import {
  type Deployment,
  type LabelSelector,
  type ReplicaSet,
  controllerReference,
  deepEqual,
  deployments,
  isControlledBy,
  podTemplateHash,
  replicaSets,
} from '@flotilla/api';
import { isAlreadyExists, keyOf } from '@flotilla/api-client';
import { newestAnnotations, revisionAnnotation, revisionAnnotationOf, nextRevision } from './annotations.ts';
import { rollingUpdateBounds, desiredReplicas } from './bounds.ts';
import { type Rollout, matchesDeploymentTemplate, podTemplateHashLabel, wantedBy } from './replica-sets.ts';
import { type Step, tellScaled, updateReplicaSet } from './sizing.ts';

/**
 * Returns the number of replicas that the newest ReplicaSet may have now, given `maxSurge` and the replicas of the old
 * ReplicaSets.
 */
export function newestSize({ deployment, newest, old }: Rollout): number {
  const wanted = desiredReplicas(deployment.spec);
  const current = newest ? desiredReplicas(newest.spec) : 0;
  if (deployment.spec.strategy.type === 'Recreate') return wanted;
  const headroom = wanted + rollingUpdateBounds(deployment).maxSurge - wantedBy(old) - current;
  if (headroom <= 0) return current;
  return current + Math.min(headroom, wanted - current);
}

export async function ensureNewest(step: Step): Promise<void> {
  const { rollout } = step;
  const { newest } = rollout;
  const revision = nextRevision(rollout.old);
  if (newest) await correct(step, newest, revision);
  else await make(step, revision);
  adoptRevision(rollout);
}

async function correct(step: Step, newest: ReplicaSet, revision: bigint): Promise<void> {
  const { deployment } = step.rollout;
  const { minReadySeconds } = deployment.spec;
  const annotations = newestAnnotations(deployment, newest, revision);
  const same = deepEqual(annotations, newest.metadata.annotations) && newest.spec.minReadySeconds === minReadySeconds;
  if (same) return;
  const metadata = { ...newest.metadata, annotations };
  await updateReplicaSet(step, { ...newest, metadata, spec: { ...newest.spec, minReadySeconds } });
}

async function make(step: Step, revision: bigint): Promise<void> {
  const { context, rollout, signal, written } = step;
  const { deployment } = rollout;
  const wanted = newReplicaSet(rollout, revision);
  const resource = context.client.resource(replicaSets);
  try {
    rollout.newest = await resource.create(wanted, { signal });
  } catch (error) {
    if (!isAlreadyExists(error)) throw error;
    const { name, namespace } = wanted.metadata;
    const found = await resource.get({ name, namespace }, { signal });
    if (!isControlledBy(found, deployment) || !matchesDeploymentTemplate(found, deployment)) {
      await countCollision(step, deployment);
      throw error;
    }
    rollout.newest = found;
  }
  written.wrote(keyOf(deployment), rollout.newest);
  const to = desiredReplicas(rollout.newest.spec);
  if (to > 0) tellScaled(step, deployment, { name: wanted.metadata.name, from: 0, to });
}

function newReplicaSet(rollout: Rollout, revision: bigint): ReplicaSet {
  const { deployment } = rollout;
  const { namespace, name } = deployment.metadata;
  const { minReadySeconds, selector, template } = deployment.spec;
  const hash = podTemplateHash(template, deployment.status?.collisionCount);
  const labels = { ...template.metadata.labels, [podTemplateHashLabel]: hash };
  const withHash: LabelSelector = {
    ...selector,
    matchLabels: { ...selector.matchLabels, [podTemplateHashLabel]: hash },
  };
  return {
    apiVersion: 'apps/v1',
    kind: 'ReplicaSet',
    metadata: {
      name: `${name}-${hash}`,
      namespace,
      labels,
      annotations: newestAnnotations(deployment, undefined, revision),
      ownerReferences: [controllerReference(deployment)],
    },
    spec: {
      replicas: newestSize(rollout),
      minReadySeconds,
      selector: withHash,
      template: { ...template, metadata: { ...template.metadata, labels } },
    },
  };
}

async function countCollision({ context, signal }: Step, deployment: Deployment): Promise<void> {
  const collisionCount = (deployment.status?.collisionCount ?? 0) + 1;
  const status = { ...deployment.status, collisionCount };
  await context.client.resource(deployments).updateStatus({ ...deployment, status }, { signal });
}

/**
 * Copies the newest ReplicaSet's revision annotation to the Deployment in memory. The annotation is saved by the later
 * status update, which does not increase the generation.
 */
function adoptRevision(rollout: Rollout): void {
  const { deployment, newest } = rollout;
  const revision = newest ? revisionAnnotationOf(newest) : 0n;
  if (revision === 0n || revisionAnnotationOf(deployment) === revision) return;
  const annotations = { ...deployment.metadata.annotations, [revisionAnnotation]: String(revision) };
  rollout.deployment = { ...deployment, metadata: { ...deployment.metadata, annotations } };
}
