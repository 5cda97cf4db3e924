/** Lists the API kinds that the scheduler reads. */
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

/** The storage kinds. A change to one of their objects may unblock a pod that is waiting for its volumes. */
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
