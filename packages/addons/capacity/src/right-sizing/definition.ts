/**
 * Defines the CustomResourceDefinition of VerticalPodAutoscaler. Its schema has only the supported fields, so the API
 * server reports any other field as unknown.
 */
import { resourceNames } from '../resources.ts';
import { updateModes, verticalPodAutoscalers } from './autoscaler.ts';

const text = { type: 'string' };
const oneOf = (...values: readonly string[]) => ({ type: 'string', enum: values });
const listOf = (items: object, maxItems: number) => ({ type: 'array', items, maxItems });
const objectOf = (properties: object, ...required: readonly string[]) => ({
  type: 'object',
  properties,
  ...(required.length > 0 && { required }),
});
const rules = (...all: readonly { rule: string; message: string }[]) => ({ 'x-kubernetes-validations': all });

const quantity = {
  'x-kubernetes-int-or-string': true,
  pattern: String.raw`^(\d+(\.\d*)?|\.\d+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?\d\d?)?$`,
  maxLength: 32,
  minimum: 0,
};
const amounts = objectOf({ cpu: quantity, memory: quantity });

/**
 * The maximum length of the per-container lists in a VerticalPodAutoscaler. It is more than the number of containers
 * that a kubelet runs in one pod.
 */
export const maxContainers = 100;

const containerPolicy = {
  ...objectOf(
    {
      containerName: text,
      mode: oneOf('Auto', 'Off'),
      minAllowed: amounts,
      maxAllowed: amounts,
      controlledResources: listOf(oneOf(...resourceNames), 2),
      controlledValues: oneOf('RequestsAndLimits', 'RequestsOnly'),
    },
    'containerName',
  ),
  ...rules(
    ...resourceNames.map((name) => ({
      rule: `!self.?minAllowed.?${name}.hasValue() || !self.?maxAllowed.?${name}.hasValue() || !quantity(string(self.minAllowed.${name})).isGreaterThan(quantity(string(self.maxAllowed.${name})))`,
      message: `minAllowed.${name} must not exceed maxAllowed.${name}`,
    })),
  ),
};

/**
 * This unsupported field is declared so that it can be rejected. A client without strict field validation, such as
 * Helm, would otherwise have it pruned, and pods would be evicted in spite of it.
 */
const evictionRequirements = {
  ...listOf(objectOf({ resources: listOf(text, 10), changeRequirement: text }), 10),
  ...rules({
    rule: 'size(self) == 0',
    message: 'evictionRequirements is not supported: remove it, and set updateMode to Initial to prevent evictions',
  }),
};

const spec = objectOf(
  {
    targetRef: {
      ...objectOf({ apiVersion: text, kind: text, name: text }, 'kind', 'name'),
      ...rules({
        rule: 'self.kind == oldSelf.kind && self.name == oldSelf.name',
        message:
          'the target cannot be changed, because the usage history belongs to the old target: create another VerticalPodAutoscaler',
      }),
    },
    updatePolicy: objectOf({
      updateMode: oneOf(...updateModes),
      minReplicas: { type: 'integer', minimum: 1 },
      evictionRequirements,
    }),
    resourcePolicy: objectOf({
      containerPolicies: {
        ...listOf(containerPolicy, maxContainers),
        'x-kubernetes-list-type': 'map',
        'x-kubernetes-list-map-keys': ['containerName'],
      },
    }),
    recommenders: listOf(objectOf({ name: text }, 'name'), 1),
  },
  'targetRef',
);

const recommendation = objectOf(
  { containerName: text, target: amounts, lowerBound: amounts, upperBound: amounts, uncappedTarget: amounts },
  'containerName',
  'target',
);
const condition = objectOf({ type: text, status: text, reason: text, message: text, lastTransitionTime: text });
const status = objectOf({
  observedGeneration: { type: 'integer' },
  recommendation: objectOf({ containerRecommendations: listOf(recommendation, maxContainers) }),
  conditions: listOf(condition, 20),
  history: listOf({ type: 'object', 'x-kubernetes-preserve-unknown-fields': true }, maxContainers),
  lastDisruptionTime: text,
});

const { group, version, kind, plural } = verticalPodAutoscalers;
const column = (name: string, jsonPath: string, type = 'string') => ({ name, type, jsonPath });

export const autoscalerDefinition = {
  apiVersion: 'apiextensions.k8s.io/v1',
  kind: 'CustomResourceDefinition',
  metadata: {
    name: `${plural}.${group}`,
    annotations: { 'api-approved.kubernetes.io': 'https://github.com/kubernetes/kubernetes/pull/63797' },
  },
  spec: {
    group,
    scope: 'Namespaced',
    names: { kind, plural, singular: kind.toLowerCase(), listKind: `${kind}List`, shortNames: ['vpa'] },
    versions: [
      {
        name: version,
        served: true,
        storage: true,
        schema: { openAPIV3Schema: objectOf({ spec, status }, 'spec') },
        subresources: { status: {} },
        additionalPrinterColumns: [
          column('Mode', '.spec.updatePolicy.updateMode'),
          column('CPU', '.status.recommendation.containerRecommendations[0].target.cpu'),
          column('Mem', '.status.recommendation.containerRecommendations[0].target.memory'),
          column('Provided', ".status.conditions[?(@.type=='RecommendationProvided')].status"),
          column('Age', '.metadata.creationTimestamp', 'date'),
        ],
      },
    ],
  },
};
