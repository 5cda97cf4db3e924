/** The pods that nodes and workloads hold. */
import type { KubeObject, Pod } from '@flotilla/api';
import type { StackService } from './addon-kinds.ts';

/** The uid of the object's controller. */
export function controllerUidOf({ metadata }: KubeObject): string | undefined {
  return metadata.ownerReferences?.find(({ controller }) => controller)?.uid;
}

/** True if the pod is scheduled and has not ended. */
export function occupiesNode({ spec, status }: Pod): boolean {
  return Boolean(spec.nodeName) && status?.phase !== 'Succeeded' && status?.phase !== 'Failed';
}

/** Node name → the pods that occupy the node. */
export function podsByNode(pods: readonly Pod[]): ReadonlyMap<string | undefined, readonly Pod[]> {
  return Map.groupBy(pods.filter(occupiesNode), ({ spec }) => spec.nodeName);
}

/** The uid of a workload → its pods. The pods of a ReplicaSet or a Job count for the Deployment or CronJob above it too. */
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

/** The workloads that no other one of the list controls. */
export function topLevel(workloads: readonly KubeObject[]): readonly KubeObject[] {
  const uids = new Set(workloads.map(({ metadata }) => metadata.uid));
  return workloads.filter((workload) => !uids.has(controllerUidOf(workload)));
}

export function podsOfStackService(
  { metadata: { namespace, name } }: StackService,
  pods: readonly Pod[],
): readonly Pod[] {
  return pods.filter(
    ({ metadata }) => metadata.namespace === namespace && metadata.labels?.['compose.flotilla.dev/service'] === name,
  );
}
