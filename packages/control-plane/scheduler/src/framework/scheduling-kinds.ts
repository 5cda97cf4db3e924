/** The kinds that scheduling reads. */
import {
  type Kind,
  csiDrivers,
  csiNodes,
  csiStorageCapacities,
  namespaces,
  nodes,
  persistentVolumeClaims,
  persistentVolumes,
  podDisruptionBudgets,
  pods,
  replicaSets,
  replicationControllers,
  services,
  statefulSets,
  storageClasses,
} from '@flotilla/api';

/** Kinds whose changes may free a pod that waits for its volumes. */
export const storageKinds: readonly Kind[] = [
  persistentVolumeClaims,
  persistentVolumes,
  storageClasses,
  csiDrivers,
  csiNodes,
  csiStorageCapacities,
];

export const schedulingKinds: readonly Kind[] = [
  nodes,
  pods,
  services,
  replicaSets,
  statefulSets,
  replicationControllers,
  namespaces,
  podDisruptionBudgets,
  ...storageKinds,
];
