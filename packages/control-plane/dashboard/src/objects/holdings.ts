/** Groups pods by the nodes and workloads that they belong to. */
import type { KubeObject, Pod } from '@flotilla/api';
import { serviceLabel } from '@flotilla/api/metadata-keys';
import type { StackService } from './addon-kinds.ts';

/** Returns the uid of the object's controlling owner, if it has one. */
export function controllerUidOf({ metadata }: KubeObject): string | undefined {
  return metadata.ownerReferences?.find(({ controller }) => controller)?.uid;
}

/** True if the pod is scheduled and has not ended. */
export function occupiesNode({ spec, status }: Pod): boolean {
  return Boolean(spec.nodeName) && status?.phase !== 'Succeeded' && status?.phase !== 'Failed';
}

/** Groups the scheduled, unfinished pods by node name. */
export function podsByNode(pods: readonly Pod[]): ReadonlyMap<string | undefined, readonly Pod[]> {
  return Map.groupBy(pods.filter(occupiesNode), ({ spec }) => spec.nodeName);
}

/**
 * Groups pods by the uid of their workload. The pods of a ReplicaSet or Job are also listed under the Deployment or
 * CronJob that controls it.
 */
export function podsByWorkload(
  pods: readonly Pod[],
  workloads: readonly KubeObject[],
): ReadonlyMap<string | undefined, readonly Pod[]> {
  const held = Map.groupBy(pods, controllerUidOf);
  for (const workload of workloads) {
    const above = controllerUidOf(workload);
    if (above) held.set(above, [...(held.get(above) ?? []), ...(held.get(workload.metadata.uid) ?? [])]);
  }
  return held;
}

/** Returns the workloads that are not controlled by another workload in the list. */
export function topLevel(workloads: readonly KubeObject[]): readonly KubeObject[] {
  const uids = new Set(workloads.map(({ metadata }) => metadata.uid));
  return workloads.filter((workload) => !uids.has(controllerUidOf(workload)));
}

export function podsOfStackService(
  { metadata: { namespace, name } }: StackService,
  pods: readonly Pod[],
): readonly Pod[] {
  return pods.filter(({ metadata }) => metadata.namespace === namespace && metadata.labels?.[serviceLabel] === name);
}
