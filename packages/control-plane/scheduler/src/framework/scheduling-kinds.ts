/** Lists the API kinds that the scheduler reads. */
import {
  type Kind,
  csiDrivers,
  csiNodes,
  csiStorageCapacities,
  deviceClasses,
  deviceTaintRules,
  podGroups,
  resourceClaims,
  resourceSlices,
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

/** The kinds that an older or a differently configured API server may not serve, or may not let the scheduler read. */
export const optionalKinds: readonly Kind[] = [
  deviceClasses,
  deviceTaintRules,
  resourceSlices,
  resourceClaims,
  podGroups,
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
  ...optionalKinds,
];
