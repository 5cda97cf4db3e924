/**
 * Computes the expected number of pods of a PodDisruptionBudget, which is the sum of the replicas of the workloads that
 * own the selected pods.
 */
import { type KubeObject, type Pod, controllerOf, deployments, parseApiVersion, replicaSets } from '@flotilla/api';
import { isNotFound, readScale } from '@flotilla/api-client';
import { resourceOfKind } from '../caches/every-resource.ts';
import type { ControllerContext } from '../framework/controller.ts';
import { controllerAmong } from '../ownership/owner-kind.ts';

/**
 * Returns the total desired replicas of the workloads that own the selected pods. Pods without a controller are not
 * counted.
 * @throws Error if an owner no longer exists or has no scale subresource, because the budget cannot be computed then
 */
export async function expectedPods(
  context: ControllerContext,
  selected: readonly Pod[],
  signal: AbortSignal,
): Promise<number> {
  const owners = new Map<string, KubeObject>();
  for (const pod of selected) {
    const top = ownerOf(context, pod);
    if (top) owners.set(top.metadata.uid ?? '', top);
  }
  let total = 0;
  for (const owner of owners.values()) total += await sizeOf(context, owner, signal);
  return total;
}

/**
 * Returns the workload that determines a pod's replica count. That is the pod's controller, or the Deployment if the
 * controller is a ReplicaSet that belongs to one.
 */
function ownerOf({ caches }: ControllerContext, pod: Pod): KubeObject | undefined {
  const replicaSet = controllerAmong(caches, replicaSets, pod);
  if (replicaSet) return controllerAmong(caches, deployments, replicaSet) ?? replicaSet;
  const reference = controllerOf(pod);
  const { namespace } = pod.metadata;
  return reference && { ...reference, metadata: { namespace, name: reference.name, uid: reference.uid } };
}

async function sizeOf(
  { client, everyResource }: ControllerContext,
  owner: KubeObject,
  signal: AbortSignal,
): Promise<number> {
  const { apiVersion, kind, metadata } = owner;
  const { group } = parseApiVersion(apiVersion);
  const found = resourceOfKind(everyResource, owner);
  const unsupported = `${kind.toLowerCase()}s.${group} does not implement the scale subresource`;
  if (!found) throw new Error(unsupported);
  try {
    const { spec } = await readScale(
      client,
      found.type,
      { namespace: metadata.namespace, name: metadata.name },
      { signal },
    );
    return spec?.replicas ?? 0;
  } catch (error) {
    if (!isNotFound(error)) throw error;
    const isGone = found.type.subresources.includes('scale');
    throw new Error(isGone ? `found no controllers: ${kind} "${metadata.name}" is gone` : unsupported, {
      cause: error,
    });
  }
}
