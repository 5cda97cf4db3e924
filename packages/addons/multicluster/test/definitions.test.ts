/**
 * These tests check how the API server validates and defaults the add-on's kinds, and which names and columns it offers
 * to kubectl.
 */
import {
  type CustomResourceDefinition,
  type KubeObject,
  customResourceDefinitions,
  encryptAnnotation,
} from '@flotilla/api';
import { type ResourceType, createMemoryServer } from '@flotilla/api-client';
import { type JsonObject, isRecord, errorMessageOf } from '@flotilla/base';
import { definitions, managedClusters, registrationRequests } from '@flotilla/multicluster';
import * as apps from '@flotilla/multicluster/apps';
import t from 'tap';
import { asJson } from './support/observe.ts';
import { parentKinds } from './support/parent-kinds.ts';

const clusterId = '0a1b2c3d-0000-4000-8000-123456789abc';
const time = '2026-01-01T00:00:00Z';
const feed = { apiVersion: 'apps/v1', kind: 'Deployment', namespace: 'shop', name: 'web' };
const chartFeed = { apiVersion: 'apps.clusternet.io/v1alpha1', kind: 'HelmChart', namespace: 'shop', name: 'web' };
const selector = {
  matchLabels: { region: 'north' },
  matchExpressions: [{ key: 'size', operator: 'In', values: ['small'] }],
};
const amounts = { cpu: '4', memory: '8Gi', pods: '110' };
const releaseStatus = { observedGeneration: 1, state: 'ready', phase: 'Success', reason: 'why' };
const switches =
  'plainHTTP createNamespace wait waitForJob atomic upgradeAtomic replace force skipCRDs replaceCRDs disableHooks';
const counters =
  'replicas readyReplicas updatedReplicas currentReplicas availableReplicas unavailableReplicas active succeeded failed';
const each = (names: string, value: unknown) => Object.fromEntries(names.split(' ').map((name) => [name, value]));
const leastChart = { repo: 'https://charts.example', chart: 'stable/web', targetNamespace: 'shop' };
const chartSpec = {
  ...leastChart,
  version: '1.0.0',
  chartPullSecret: { name: 'login', namespace: 'shop' },
  timeoutSeconds: 60,
  ...each(switches, false),
};
const fieldOverride = {
  name: 'port',
  type: 'FieldMergePatch',
  value: 'port: 2',
  overrideChart: false,
  fieldPath: '/data/file',
  fieldFormat: 'YAML',
};
const overrideSpec = { feed, priority: 1, overridePolicy: 'ApplyNow', overrides: [fieldOverride] };
const long = (length: number): string => 'a'.repeat(length);
const times = (count: number, item: unknown): unknown[] => Array<unknown>(count).fill(item);
const labels = (count: number) => Object.fromEntries(Array.from({ length: count }, (_, i) => [`k${i}`, 'v']));

interface Example {
  readonly type: ResourceType;
  /** A valid object that sets every field of the kind. */
  readonly full: JsonObject;
  /**
   * The paths of the required fields, separated by whitespace. Removing any one of them from `full` makes it invalid.
   */
  readonly required: string;
  /** For each field path, sample values that the API server must accept and values that it must reject. */
  readonly values: Readonly<Record<string, readonly [accepted: readonly unknown[], rejected: readonly unknown[]]>>;
}

const examples: readonly Example[] = [
  {
    type: registrationRequests,
    full: {
      spec: {
        clusterId,
        clusterType: 'EdgeCluster',
        syncMode: 'Pull',
        clusterName: 'shop-7',
        clusterNamespace: 'clusternet-shop',
        clusterLabels: { region: 'north' },
      },
      status: {
        result: 'Approved',
        errorMessage: 'why',
        dedicatedNamespace: 'clusternet-shop',
        managedClusterName: 'shop-7',
      },
    },
    required: 'spec spec.clusterId spec.clusterName',
    values: {
      'spec.clusterId': [[], ['shop-7', clusterId.toUpperCase()]],
      'spec.clusterType': [['StandardCluster'], ['Other']],
      'spec.syncMode': [[], ['Push', 'Dual']],
      'spec.clusterName': [[long(30)], [long(31), 'Shop', 'shop-']],
      'spec.clusterNamespace': [[`clusternet-${long(52)}`], ['kube-system', `clusternet-${long(53)}`]],
      'spec.clusterLabels': [[labels(64)], [labels(65), { a: long(257) }]],
      'status.result': [['Denied'], ['Failed']],
    },
  },
  {
    type: managedClusters,
    full: {
      spec: {
        clusterId,
        clusterType: 'EdgeCluster',
        syncMode: 'Pull',
        taints: [{ key: 'off', value: 'yes', effect: 'NoExecute', timeAdded: time }],
      },
      status: {
        lastObservedTime: time,
        heartbeatFrequencySeconds: 180,
        k8sVersion: 'v1.34.0',
        platform: 'linux/amd64',
        capacity: amounts,
        allocatable: amounts,
        nodeStatistics: { readyNodes: 1, notReadyNodes: 2, unknownNodes: 3 },
        nodeLabels: ['node.clusternet.io/gpu=yes'],
        conditions: [{ type: 'Ready', status: 'True', reason: 'Why', message: 'why', lastTransitionTime: time }],
      },
    },
    required: 'spec spec.clusterId spec.taints.0.key spec.taints.0.effect',
    values: {
      'spec.taints.0.effect': [['NoSchedule'], ['Evict']],
      'status.lastObservedTime': [[], ['yesterday']],
      'status.k8sVersion': [[long(256)], [long(257)]],
      'status.nodeStatistics.readyNodes': [
        [0, 2 ** 31 - 1],
        [-1, 2 ** 31, 1.5],
      ],
      'status.nodeLabels': [[times(256, 'node.clusternet.io/a=')], [times(257, 'node.clusternet.io/a=')]],
      'status.conditions': [[], [times(2, { type: 'Ready' }), [{ type: 'Other' }]]],
    },
  },
  {
    type: apps.subscriptions,
    full: {
      spec: {
        feeds: [feed],
        subscribers: [{ clusterAffinity: selector, weight: 1, subGroupStrategy: { minClusters: 1 } }],
        schedulerName: 'default',
        schedulingStrategy: 'Dividing',
        dividingScheduling: { type: 'Dynamic', dynamicDividing: { strategy: 'Spread' } },
        schedulingBySubGroup: true,
        priority: 100,
        clusterTolerations: [{ key: 'off', operator: 'Equal', value: 'yes', effect: 'NoExecute' }],
        rollout: { maxConcurrentClusters: 2 },
        preserveResourcesOnDeletion: true,
      },
      status: { anything: { at: 'all' } },
    },
    required: `spec spec.feeds spec.feeds.0.apiVersion spec.feeds.0.kind spec.feeds.0.name spec.subscribers spec.subscribers.0.clusterAffinity
      spec.subscribers.0.clusterAffinity.matchExpressions.0.key spec.subscribers.0.clusterAffinity.matchExpressions.0.operator
      spec.subscribers.0.subGroupStrategy spec.subscribers.0.subGroupStrategy.minClusters`,
    values: {
      'spec.feeds': [[], [times(501, feed)]],
      'spec.feeds.0.apiVersion': [['v1'], ['a/b/c']],
      'spec.feeds.0.kind': [[], ['apps/Deployment']],
      'spec.feeds.0.namespace': [[''], ['a/b']],
      'spec.feeds.0.name': [
        ['system:viewer', long(253)],
        ['a/b', 'a%2f', '', long(254)],
      ],
      'spec.subscribers.0.weight': [
        [0, 1_000_000],
        [1_000_001, -1],
      ],
      'spec.subscribers.0.subGroupStrategy.minClusters': [[], [0]],
      'spec.subscribers.0.clusterAffinity.matchLabels': [[labels(20)], [labels(21)]],
      'spec.subscribers.0.clusterAffinity.matchExpressions.0.operator': [['NotIn', 'Exists', 'DoesNotExist'], ['Gt']],
      'spec.schedulerName': [[], ['other']],
      'spec.schedulingStrategy': [['Replication'], ['Other']],
      'spec.dividingScheduling.type': [['Static'], ['Other']],
      'spec.dividingScheduling.dynamicDividing.strategy': [[], ['Binpack']],
      'spec.clusterTolerations.0.operator': [['Exists'], ['Lt']],
      'spec.clusterTolerations.0.effect': [['', 'NoSchedule', 'PreferNoSchedule'], ['Evict']],
      'spec.rollout.maxConcurrentClusters': [[1], [0]],
      'spec.preserveResourcesOnDeletion': [[], ['yes']],
      'spec.priority': [[-1], [2 ** 31]],
    },
  },
  {
    type: apps.bases,
    full: {
      spec: {
        feeds: [feed],
        shares: { any: { replicas: 1 } },
        dividedFor: 'abc',
        subgroups: ['abc'],
        role: 'Member',
        preserveResourcesOnDeletion: true,
      },
    },
    required: 'spec spec.feeds spec.feeds.0.apiVersion spec.feeds.0.kind spec.feeds.0.name',
    values: { 'spec.role': [['Away', 'StandIn'], ['Other']] },
  },
  {
    type: apps.descriptions,
    full: {
      spec: { deployer: 'Generic', feed, raw: ['e30='], replicas: 1, predict: true, recheck: true, withdrawn: true },
      status: { ...releaseStatus, capacity: 5, manifestStatuses: [{ ...feed, observedStatus: each(counters, 1) }] },
    },
    required:
      'spec spec.deployer spec.feed spec.feed.apiVersion spec.feed.kind spec.feed.name spec.raw status.manifestStatuses.0.observedStatus',
    values: {
      'spec.deployer': [[], ['Helm']],
      'spec.raw': [[], [[], ['e30=', 'e30='], ['not base64!']]],
      'status.state': [['waiting', 'failed'], ['unknown']],
      'status.reason': [[long(1024)], [long(1025)]],
      'status.manifestStatuses': [[], [times(2, { observedStatus: {} })]],
    },
  },
  {
    type: apps.helmCharts,
    full: { spec: chartSpec },
    required: 'spec spec.repo spec.chart spec.targetNamespace',
    values: {
      'spec.repo': [
        ['http://a', 'oci://a/b'],
        ['file:///etc', 'https://a --flag'],
      ],
      'spec.chart': [['web-1.0'], ['--flag', '../web', '/web']],
      'spec.targetNamespace': [[], ['Shop', long(64)]],
      'spec.timeoutSeconds': [
        [1, 86_400],
        [0, 86_401],
      ],
    },
  },
  {
    type: apps.helmReleases,
    full: {
      spec: { ...chartSpec, releaseName: 'web', overrides: 'e30=', withdrawn: true },
      status: { ...releaseStatus, version: 1, ...each('firstDeployed lastDeployed description notes', 'text') },
    },
    required: 'spec spec.repo spec.chart spec.targetNamespace',
    values: { 'spec.releaseName': [[long(53)], ['--flag', long(54)]] },
  },
  {
    type: apps.localizations,
    full: { spec: overrideSpec },
    required: `spec spec.feed spec.feed.apiVersion spec.feed.kind spec.feed.name spec.overrides.0.type spec.overrides.0.value
      spec.overrides.0.fieldPath spec.overrides.0.fieldFormat`,
    values: {
      'spec.priority': [[0, 1000], [1001]],
      'spec.overridePolicy': [['ApplyLater'], ['Never']],
      'spec.overrides.0': [
        ['JSONPatch', 'MergePatch'].map((type) => ({ type, value: '' })),
        [{ type: 'StrategicMergePatch', value: '' }],
      ],
      'spec.overrides.0.type': [['FieldJSONPatch'], []],
      'spec.overrides.0.value': [[long(262_144)], [long(262_145)]],
      'spec.overrides.0.fieldPath': [[], ['data/file']],
      'spec.overrides.0.fieldFormat': [['JSON'], ['TOML']],
      'spec.clusterAffinity': [[], [selector]],
    },
  },
  {
    type: apps.globalizations,
    full: {
      spec: {
        feed: chartFeed,
        priority: 1,
        overridePolicy: 'ApplyNow',
        overrides: [{ type: 'Helm', value: '', overrideChart: true }],
        clusterAffinity: { matchLabels: {} },
      },
    },
    required:
      'spec spec.feed spec.feed.apiVersion spec.feed.kind spec.feed.name spec.overrides.0.type spec.overrides.0.value',
    values: {},
  },
  {
    type: apps.manifests,
    full: {
      template: {
        apiVersion: 'v1',
        kind: 'ConfigMap',
        metadata: { name: 'web', namespace: 'shop', labels: { a: 'b' } },
        data: { a: 'b' },
      },
    },
    required: 'template template.apiVersion template.kind template.metadata template.metadata.name',
    values: { 'template.metadata.name': [[], ['a/b']], 'template.metadata.namespace': [[], ['a.b']] },
  },
];

const client = createMemoryServer({ customKinds: parentKinds, keepsManagers: false }).client();
let objectCount = 0;

/** Creates an object with these fields, writes its status if there is one, and returns the stored object. */
async function store(type: ResourceType, fields: JsonObject): Promise<KubeObject> {
  const metadata = { name: `object-${objectCount++}`, ...(type.namespaced && { namespace: 'shop' }) };
  const resource = client.resource(type);
  const created = await resource.create({
    apiVersion: `${type.group}/${type.version}`,
    kind: type.kind,
    metadata,
    ...fields,
  });
  return fields['status'] ? resource.updateStatus({ ...created, status: fields['status'] } as KubeObject) : created;
}

function contentOf(object: KubeObject): unknown {
  const { apiVersion: _, kind: __, metadata: ___, ...fields } = object;
  return asJson(fields);
}

const rejection = (write: Promise<unknown>): Promise<string> => write.then(() => '', errorMessageOf);

function withValue(object: JsonObject, path: string, value: unknown): JsonObject {
  const copy = asJson(object) as JsonObject;
  const steps = path.split('.');
  const parent = steps.slice(0, -1).reduce((inner, step) => inner[step] as JsonObject, copy);
  Object.assign(parent, { [steps.at(-1) ?? '']: value });
  return copy;
}

/** Returns the paths of all fields nested in `value`, with each parent before its children. */
function fieldPaths(value: unknown, prefix = ''): readonly string[] {
  if (Array.isArray(value)) return fieldPaths(value[0], `${prefix}0.`);
  return Object.entries(isRecord(value) ? value : {}).flatMap(([key, inner]) => [
    prefix + key,
    ...fieldPaths(inner, `${prefix}${key}.`),
  ]);
}

for (const { type, full, required, values } of examples) {
  t.test(
    `the ${type.kind} schema preserves all documented fields, enforces the required ones and rejects invalid values`,
    async (t) => {
      t.strictSame(contentOf(await store(type, full)), full);
      const needed = [];
      for (const path of fieldPaths(full))
        if (await rejection(store(type, withValue(full, path, undefined)))) needed.push(path);
      t.strictSame(needed, required.split(/\s+/));
      for (const [path, [accepted, rejected]] of Object.entries(values)) {
        const verdicts = [];
        for (const value of [...accepted, ...rejected])
          verdicts.push(!(await rejection(store(type, withValue(full, path, value)))));
        t.strictSame(verdicts, [...accepted.map(() => true), ...rejected.map(() => false)], `the values of ${path}`);
      }
    },
  );
}

t.test('the multicluster CRDs fill in their documented default values', async (t) => {
  const cases: [ResourceType, given: object, added: object][] = [
    [managedClusters, { clusterId }, { syncMode: 'Pull' }],
    [
      apps.subscriptions,
      { feeds: [], subscribers: [], rollout: {}, dividingScheduling: { dynamicDividing: {} } },
      {
        schedulerName: 'default',
        schedulingStrategy: 'Replication',
        rollout: { maxConcurrentClusters: 1 },
        dividingScheduling: { type: 'Static', dynamicDividing: { strategy: 'Spread' } },
      },
    ],
    [apps.helmCharts, leastChart, { createNamespace: true, timeoutSeconds: 300 }],
    [apps.localizations, { feed }, { priority: 500, overridePolicy: 'ApplyLater' }],
  ];
  for (const [type, spec, added] of cases)
    t.strictSame(contentOf(await store(type, { spec })), { spec: { ...spec, ...added } }, type.kind);
});

t.test(
  'the multicluster CRDs reject unsupported field combinations and changes to immutable fields, with a specific message',
  async (t) => {
    const overriding = (override: object, target = feed) =>
      store(apps.localizations, { spec: { feed: target, overrides: [{ value: '', ...override }] } });
    const changing = async (type: ResourceType, spec: object, change: object) =>
      client.resource(type).patch((await store(type, { spec })).metadata, {
        type: 'application/merge-patch+json',
        body: { spec: change },
      });
    const helmOnly = 'a HelmChart takes only overrides of the type Helm, and no other feed takes those';
    const unmoved = 'a release cannot be moved or renamed: remove it, and add it again';
    const cases: [() => Promise<unknown>, string][] = [
      [
        () => store(managedClusters, { spec: { clusterId, syncMode: 'Push' } }),
        'only Pull is supported: the parent holds no credential of a child',
      ],
      [
        () =>
          store(apps.subscriptions, {
            spec: { feeds: [], schedulingBySubGroup: true, subscribers: [{ clusterAffinity: {} }] },
          }),
        'schedulingBySubGroup needs a subGroupStrategy in every subscriber',
      ],
      [
        () => overriding({ ...fieldOverride, type: 'MergePatch' }),
        'FieldJSONPatch and FieldMergePatch need fieldPath and fieldFormat, and no other type takes them',
      ],
      [() => overriding({ type: 'MergePatch', overrideChart: true }), 'overrideChart needs the type Helm'],
      [() => overriding({ type: 'Helm' }), helmOnly],
      [() => overriding({ type: 'MergePatch' }, chartFeed), helmOnly],
      [
        () => changing(managedClusters, { clusterId }, { clusterId: clusterId.replace('0a', 'ff') }),
        'field is immutable',
      ],
      [
        () => changing(registrationRequests, { clusterId, clusterName: 'a' }, { clusterName: 'b' }),
        'field is immutable',
      ],
      [() => changing(apps.helmReleases, leastChart, { targetNamespace: 'other' }), unmoved],
      [() => changing(apps.helmReleases, leastChart, { releaseName: 'other' }), unmoved],
    ];
    for (const [write, reason] of cases) t.match(await rejection(write()), reason);
    t.equal(await rejection(changing(apps.helmReleases, leastChart, { version: '2.0.0' })), '');
  },
);

t.test(
  "the multicluster CRDs are valid, and declare Clusternet's short names and the printer columns for kubectl",
  async (t) => {
    const shown: Record<string, string> = {};
    for (const definition of definitions) {
      const { metadata, spec } = await client
        .resource(customResourceDefinitions)
        .create(definition as CustomResourceDefinition);
      const [version] = spec.versions;
      const { kind, singular, listKind, categories, shortNames = [] } = spec.names;
      const columns = (version?.additionalPrinterColumns ?? []).map(
        ({ name, jsonPath, type }) => `${name}=${jsonPath}${type === 'string' ? '' : `:${type}`}`,
      );
      t.strictSame(
        [singular, listKind, categories, columns.pop()],
        [kind.toLowerCase(), `${kind}List`, ['clusternet'], 'Age=.metadata.creationTimestamp:date'],
      );
      shown[metadata.name] = [version?.name, spec.scope, ...shortNames, ...columns].join(' ');
    }
    const chartColumns = 'Chart=.spec.chart Version=.spec.version Repo=.spec.repo';
    const feedColumns = 'Kind=.spec.feed.kind Feed=.spec.feed.name';
    const releaseColumns = 'Status=.status.phase State=.status.state';
    const overrideColumns = `${feedColumns} Priority=.spec.priority Policy=.spec.overridePolicy`;
    t.strictSame(shown, {
      'clusterregistrationrequests.clusters.clusternet.io':
        'v1beta1 Cluster clsrr Cluster=.spec.clusterName Status=.status.result',
      'managedclusters.clusters.clusternet.io':
        "v1beta1 Namespaced mcls Cluster ID=.spec.clusterId Kubernetes=.status.k8sVersion Ready=.status.conditions[?(@.type=='Ready')].status",
      'manifests.apps.clusternet.io': 'v1alpha1 Namespaced',
      'subscriptions.apps.clusternet.io':
        'v1alpha1 Namespaced sub subs Desired=.status.desiredReleases Completed=.status.completedReleases Status=.status.conditions[0].reason',
      'bases.apps.clusternet.io': 'v1alpha1 Namespaced Role=.spec.role',
      'descriptions.apps.clusternet.io': `v1alpha1 Namespaced desc ${feedColumns} ${releaseColumns}`,
      'helmcharts.apps.clusternet.io': `v1alpha1 Namespaced chart charts ${chartColumns}`,
      'helmreleases.apps.clusternet.io': `v1alpha1 Namespaced hr ${chartColumns} ${releaseColumns}`,
      'localizations.apps.clusternet.io': `v1alpha1 Namespaced loc local ${overrideColumns}`,
      'globalizations.apps.clusternet.io': `v1alpha1 Cluster glob global ${overrideColumns}`,
    });
  },
);

t.test("the kinds that can contain a Secret or a chart's values are encrypted like Secrets", async (t) => {
  const encrypted = (definitions as readonly KubeObject[]).filter(
    ({ metadata }) => metadata.annotations?.[encryptAnnotation] === 'true',
  );
  t.strictSame(
    encrypted.map(({ metadata }) => metadata.name.split('.')[0]),
    ['manifests', 'descriptions', 'helmreleases', 'localizations', 'globalizations'],
  );
});
