/**
 * This file has the CustomResourceDefinitions for the kinds in `kinds.ts`. Every field that a child cluster can write
 * has a maximum size.
 */
import { managedClusters, maxNodeLabels, nodeLabelPrefix, registrationRequests } from './kinds.ts';
import {
  column,
  count,
  buildResourceDefinition,
  arraySchema,
  objectSchema,
  enumSchema,
  rules,
  text,
} from './schema.ts';

const immutable = rules({ rule: 'self == oldSelf', message: 'field is immutable' });
const short = { type: 'string', maxLength: 256 };
const time = { ...short, format: 'date-time' };
const shortMap = { type: 'object', additionalProperties: short, maxProperties: 64 };

const identity = {
  clusterId: { type: 'string', pattern: '^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$', maxLength: 36, ...immutable },
  clusterType: enumSchema('EdgeCluster', 'StandardCluster'),
  syncMode: {
    ...short,
    default: 'Pull',
    ...rules({ rule: "self == 'Pull'", message: 'only Pull is supported: the parent holds no credential of a child' }),
  },
};

const requestSpec = objectSchema(
  {
    ...identity,
    // A name must be shorter than a cluster ID, so that a URL path can contain either without ambiguity.
    clusterName: { type: 'string', pattern: '^[a-z0-9]([-a-z0-9]*[a-z0-9])?$', maxLength: 30 },
    clusterNamespace: { type: 'string', pattern: '^clusternet-[-a-z0-9]*[a-z0-9]$', maxLength: 63 },
    clusterLabels: shortMap,
  },
  'clusterId',
  'clusterName',
);
const requestStatus = objectSchema({
  result: enumSchema('Approved', 'Denied'),
  errorMessage: text,
  dedicatedNamespace: text,
  managedClusterName: text,
});

const taint = objectSchema(
  { key: text, value: text, effect: enumSchema('NoSchedule', 'NoExecute'), timeAdded: time },
  'key',
  'effect',
);
const condition = objectSchema({
  type: enumSchema('Ready'),
  status: short,
  reason: short,
  message: short,
  lastTransitionTime: time,
});
const amounts = objectSchema({ cpu: short, memory: short, pods: short });
const labelPart = '[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?';
const nodeLabel = { ...short, pattern: `^${nodeLabelPrefix.replaceAll('.', '[.]')}${labelPart}=(${labelPart})?$` };
const clusterStatus = objectSchema({
  lastObservedTime: time,
  heartbeatFrequencySeconds: count,
  k8sVersion: short,
  platform: short,
  capacity: amounts,
  allocatable: amounts,
  nodeStatistics: objectSchema({ readyNodes: count, notReadyNodes: count, unknownNodes: count }),
  nodeLabels: arraySchema(nodeLabel, maxNodeLabels),
  conditions: arraySchema(condition, 1),
});

export const clusterDefinitions = [
  buildResourceDefinition(registrationRequests, {
    schema: objectSchema({ spec: { ...requestSpec, ...immutable }, status: requestStatus }, 'spec'),
    shortNames: ['clsrr'],
    columns: [column('Cluster', '.spec.clusterName'), column('Status', '.status.result')],
  }),
  buildResourceDefinition(managedClusters, {
    schema: objectSchema(
      { spec: objectSchema({ ...identity, taints: arraySchema(taint) }, 'clusterId'), status: clusterStatus },
      'spec',
    ),
    shortNames: ['mcls'],
    columns: [
      column('Cluster ID', '.spec.clusterId'),
      column('Kubernetes', '.status.k8sVersion'),
      column('Ready', ".status.conditions[?(@.type=='Ready')].status"),
    ],
  }),
];
