/**
 * This file has the CustomResourceDefinitions of `apps.clusternet.io`. Their schemas contain only the fields and values
 * that Flotilla supports, so that the API server reports any other as unknown or invalid. Every field that a child
 * cluster may write has a maximum size.
 */
import { encryptAnnotation } from '@flotilla/api';
import type { ResourceType } from '@flotilla/api-client';
import {
  column,
  count,
  buildResourceDefinition,
  flag,
  arraySchema,
  objectSchema,
  enumSchema,
  text as longText,
} from '../../clusters/schema.ts';
import {
  bases,
  descriptions,
  globalizations,
  helmCharts,
  helmReleases,
  helmSwitches,
  localizations,
  manifests,
  overrideTypes,
  replicaCounters,
  subscriptions,
  textMaxLength,
} from './objects.ts';

const maxFeeds = 500;

const text = { ...longText, maxLength: textMaxLength };
const base64 = { ...longText, format: 'byte' };
const matching = (pattern: string, maxLength: number) => ({ ...longText, pattern, maxLength });
const firstOf = (...values: readonly string[]) => ({ ...enumSchema(...values), default: values[0] });
const each = (names: readonly string[], schema: object) => Object.fromEntries(names.map((name) => [name, schema]));
/**
 * The schema of an object with arbitrary fields. It is atomic, so that `managedFields` does not grow with the object's
 * content.
 */
const opaque = { type: 'object', 'x-kubernetes-preserve-unknown-fields': true, 'x-kubernetes-map-type': 'atomic' };
/**
 * Adds CEL validation rules to a schema.
 * @param rules the CEL rules, keyed by the error message that each rule reports
 */
const ruled = (schema: object, rules: Readonly<Record<string, string>>) => ({
  ...schema,
  'x-kubernetes-validations': Object.entries(rules).map(([message, rule]) => ({ rule, message })),
});

const namespaceName = matching('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$', 63);
const objectName = matching('^[^/%]+$', 253);
const feedFields = {
  apiVersion: matching('^([-a-z0-9.]+/)?[-a-z0-9]+$', 317),
  kind: matching('^[-A-Za-z0-9]+$', 63),
  namespace: matching('^[-a-z0-9]*$', 63),
  name: objectName,
};
const feed = objectSchema(feedFields, 'apiVersion', 'kind', 'name');

const requirement = objectSchema(
  { key: text, operator: enumSchema('In', 'NotIn', 'Exists', 'DoesNotExist'), values: arraySchema(text, 1000) },
  'key',
  'operator',
);
const selector = objectSchema({
  matchLabels: { type: 'object', additionalProperties: text, maxProperties: 20 },
  matchExpressions: arraySchema(requirement, 20),
});

const subscriber = objectSchema(
  {
    clusterAffinity: selector,
    weight: { ...count, maximum: 1_000_000 },
    subGroupStrategy: objectSchema({ minClusters: { ...count, minimum: 1 } }, 'minClusters'),
  },
  'clusterAffinity',
);
const toleration = objectSchema({
  key: text,
  operator: enumSchema('Equal', 'Exists'),
  value: text,
  effect: enumSchema('', 'NoSchedule', 'PreferNoSchedule', 'NoExecute'),
});

const subscription = {
  spec: ruled(
    objectSchema(
      {
        feeds: arraySchema(feed, maxFeeds),
        subscribers: arraySchema(subscriber, 200),
        schedulerName: firstOf('default'),
        schedulingStrategy: firstOf('Replication', 'Dividing'),
        dividingScheduling: objectSchema({
          type: firstOf('Static', 'Dynamic'),
          dynamicDividing: objectSchema({ strategy: firstOf('Spread') }),
        }),
        schedulingBySubGroup: flag,
        priority: { ...count, minimum: -(2 ** 31) },
        clusterTolerations: arraySchema(toleration, 50),
        rollout: objectSchema({ maxConcurrentClusters: { ...count, minimum: 1, default: 1 } }),
        preserveResourcesOnDeletion: flag,
      },
      'feeds',
      'subscribers',
    ),
    {
      'schedulingBySubGroup needs a subGroupStrategy in every subscriber':
        '!self.?schedulingBySubGroup.orValue(false) || self.subscribers.all(s, has(s.subGroupStrategy))',
    },
  ),
  status: opaque,
};

const base = {
  spec: objectSchema(
    {
      feeds: arraySchema(feed, maxFeeds),
      shares: opaque,
      dividedFor: text,
      subgroups: arraySchema(text, 200),
      role: enumSchema('Member', 'Away', 'StandIn'),
      preserveResourcesOnDeletion: flag,
    },
    'feeds',
  ),
};

const releaseStatus = {
  observedGeneration: count,
  state: enumSchema('ready', 'waiting', 'failed'),
  phase: text,
  reason: text,
};

const description = {
  spec: objectSchema(
    {
      deployer: enumSchema('Generic'),
      feed,
      raw: { ...arraySchema(base64, 1), minItems: 1 },
      replicas: count,
      ...each(['predict', 'recheck', 'withdrawn'], flag),
    },
    'deployer',
    'feed',
    'raw',
  ),
  status: objectSchema({
    ...releaseStatus,
    capacity: count,
    manifestStatuses: arraySchema(
      objectSchema({ ...feedFields, observedStatus: objectSchema(each(replicaCounters, count)) }, 'observedStatus'),
      1,
    ),
  }),
};

const chartSpec = (more: object) =>
  objectSchema(
    {
      repo: matching(String.raw`^(https?|oci)://\S+$`, textMaxLength),
      // The pattern ensures that the chart name cannot be read as a Helm flag or as a path outside Helm's working
      // directory.
      chart: matching(String.raw`^\w[-\w.]*(/\w[-\w.]*)*$`, 253),
      version: text,
      targetNamespace: namespaceName,
      chartPullSecret: objectSchema({ name: objectName, namespace: namespaceName }),
      ...each(helmSwitches, flag),
      createNamespace: { ...flag, default: true },
      timeoutSeconds: { ...count, minimum: 1, maximum: 86_400, default: 300 },
      ...more,
    },
    'repo',
    'chart',
    'targetNamespace',
  );

const helmRelease = {
  spec: ruled(chartSpec({ releaseName: matching('^[a-z0-9][-a-z0-9.]*$', 53), overrides: base64, withdrawn: flag }), {
    'a release cannot be moved or renamed: remove it, and add it again':
      'self.targetNamespace == oldSelf.targetNamespace && has(self.releaseName) == has(oldSelf.releaseName) && (!has(self.releaseName) || self.releaseName == oldSelf.releaseName)',
  }),
  status: objectSchema({
    ...releaseStatus,
    version: count,
    ...each(['firstDeployed', 'lastDeployed', 'description', 'notes'], text),
  }),
};

const override = ruled(
  objectSchema(
    {
      name: text,
      type: enumSchema(...overrideTypes),
      value: { ...longText, maxLength: 262_144 },
      overrideChart: flag,
      fieldPath: matching('^/', textMaxLength),
      fieldFormat: enumSchema('JSON', 'YAML'),
    },
    'type',
    'value',
  ),
  {
    'FieldJSONPatch and FieldMergePatch need fieldPath and fieldFormat, and no other type takes them':
      "self.type.startsWith('Field') == has(self.fieldPath) && has(self.fieldPath) == has(self.fieldFormat)",
    'overrideChart needs the type Helm': "self.type == 'Helm' || !self.?overrideChart.orValue(false)",
  },
);

const overrideSet = (more: object) => ({
  spec: ruled(
    objectSchema(
      {
        feed,
        priority: { ...count, maximum: 1000, default: 500 },
        overridePolicy: firstOf('ApplyLater', 'ApplyNow'),
        overrides: arraySchema(override, 100),
        ...more,
      },
      'feed',
    ),
    {
      'a HelmChart takes only overrides of the type Helm, and no other feed takes those':
        "!has(self.overrides) || self.overrides.all(o, (o.type == 'Helm') == (self.feed.kind == 'HelmChart' && self.feed.apiVersion.startsWith('apps.clusternet.io/')))",
    },
  ),
});

const manifest = {
  template: {
    ...opaque,
    ...objectSchema(
      {
        apiVersion: feedFields.apiVersion,
        kind: feedFields.kind,
        metadata: { ...opaque, ...objectSchema({ name: objectName, namespace: namespaceName }, 'name') },
      },
      'apiVersion',
      'kind',
      'metadata',
    ),
  },
};

/**
 * Builds the CustomResourceDefinition of one kind.
 * @param columns the JSONPath of each printer column, keyed by the column's title
 */
function define(
  type: Omit<ResourceType, 'model'>,
  properties: object,
  shortNames: readonly string[],
  columns: Readonly<Record<string, string>> = {},
) {
  return buildResourceDefinition(type, {
    schema: objectSchema(properties, 'spec' in properties ? 'spec' : 'template'),
    ...(shortNames.length > 0 && { shortNames }),
    columns: Object.entries(columns).map(([name, jsonPath]) => column(name, jsonPath)),
  });
}

/** Marks the definition of a kind that can contain a Secret or a chart's values. */
const encrypted = (definition: ReturnType<typeof define>) => ({
  ...definition,
  metadata: { ...definition.metadata, annotations: { [encryptAnnotation]: 'true' } },
});

const chartColumns = { Chart: '.spec.chart', Version: '.spec.version', Repo: '.spec.repo' };
const feedColumns = { Kind: '.spec.feed.kind', Feed: '.spec.feed.name' };
const releaseColumns = { Status: '.status.phase', State: '.status.state' };
const overrideColumns = { ...feedColumns, Priority: '.spec.priority', Policy: '.spec.overridePolicy' };

export const appsDefinitions = [
  encrypted(define(manifests, manifest, [])),
  define(subscriptions, subscription, ['sub', 'subs'], {
    Desired: '.status.desiredReleases',
    Completed: '.status.completedReleases',
    Status: '.status.conditions[0].reason',
  }),
  define(bases, base, [], { Role: '.spec.role' }),
  encrypted(define(descriptions, description, ['desc'], { ...feedColumns, ...releaseColumns })),
  define(helmCharts, { spec: chartSpec({}) }, ['chart', 'charts'], chartColumns),
  encrypted(define(helmReleases, helmRelease, ['hr'], { ...chartColumns, ...releaseColumns })),
  encrypted(define(localizations, overrideSet({}), ['loc', 'local'], overrideColumns)),
  encrypted(define(globalizations, overrideSet({ clusterAffinity: selector }), ['glob', 'global'], overrideColumns)),
];
