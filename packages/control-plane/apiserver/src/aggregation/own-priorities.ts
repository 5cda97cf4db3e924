/**
 * The discovery priorities of the groups and versions that this API server serves itself. The numbers are the same as
 * in Kubernetes.
 */
import type { Priority } from '@flotilla/api';

/** Maps each built-in API group to its group priority and the priorities of its versions. */
const builtin: Readonly<Record<string, readonly [group: number, versions: Readonly<Record<string, number>>]>> = {
  '': [18_000, { v1: 1 }],
  apps: [17_800, { v1: 15 }],
  'events.k8s.io': [17_750, { v1: 15 }],
  'authentication.k8s.io': [17_700, { v1: 15 }],
  'authorization.k8s.io': [17_600, { v1: 15 }],
  autoscaling: [17_500, { v1: 15, v2: 30 }],
  batch: [17_400, { v1: 15 }],
  'certificates.k8s.io': [17_300, { v1: 15 }],
  'networking.k8s.io': [17_200, { v1: 15 }],
  policy: [17_100, { v1: 15 }],
  'rbac.authorization.k8s.io': [17_000, { v1: 15 }],
  'storage.k8s.io': [16_800, { v1: 15 }],
  'admissionregistration.k8s.io': [16_700, { v1: 15 }],
  'apiextensions.k8s.io': [16_700, { v1: 15 }],
  'scheduling.k8s.io': [16_600, { v1: 15, v1beta1: 9 }],
  'coordination.k8s.io': [16_500, { v1: 15 }],
  'node.k8s.io': [16_300, { v1: 15 }],
  'discovery.k8s.io': [16_200, { v1: 15 }],
  'resource.k8s.io': [16_200, { v1: 21 }],
  'flowcontrol.apiserver.k8s.io': [16_100, { v1: 21 }],
  'storagemigration.k8s.io': [15_800, { v1: 15 }],
  // These are the priorities that metrics-server uses in its APIService.
  'metrics.k8s.io': [100, { v1: 100, v1beta1: 100 }],
};

/** The API group of the APIService kind. This group has no APIService itself, and is listed first in discovery. */
export const registrationGroup = 'apiregistration.k8s.io';

const ofCustomResources: Priority = { group: 1_000, version: 100 };

export function ownPriority({ group, version }: { readonly group: string; readonly version: string }): Priority {
  if (group === registrationGroup) return { group: Infinity, version: 1 };
  const [groupPriority, versions] = builtin[group] ?? [];
  if (groupPriority === undefined) return ofCustomResources;
  return { group: groupPriority, version: versions?.[version] ?? 1 };
}
