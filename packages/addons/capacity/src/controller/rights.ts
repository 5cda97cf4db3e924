/** Defines the RBAC rules that the capacity controller needs, apart from those for leader election. */
import type { rbacV1 } from '@flotilla/api';
import { verticalPodAutoscalers } from '../right-sizing/autoscaler.ts';
import { scaledKinds } from './right-size.ts';

export const electionName = 'flotilla-capacity';
const { group, plural } = verticalPodAutoscalers;

export const controllerRules: readonly rbacV1.PolicyRule[] = [
  { verbs: ['list', 'watch'], apiGroups: [group], resources: [plural] },
  { verbs: ['update'], apiGroups: [group], resources: [`${plural}/status`] },
  { verbs: ['list', 'watch'], apiGroups: [''], resources: ['limitranges', 'nodes', 'pods'] },
  { verbs: ['list'], apiGroups: ['metrics.k8s.io'], resources: ['pods'] },
  { verbs: ['get'], apiGroups: ['', 'apps'], resources: scaledKinds.map((kind) => `${kind.plural}/scale`) },
  { verbs: ['update'], apiGroups: [''], resources: ['pods/resize'] },
  { verbs: ['create'], apiGroups: [''], resources: ['pods/eviction'] },
  { verbs: ['patch'], apiGroups: [''], resources: ['nodes/status', 'pods/status'] },
  { verbs: ['delete'], apiGroups: [''], resources: ['pods'] },
  { verbs: ['create', 'patch', 'update'], apiGroups: [''], resources: ['events'] },
];
