/**
 * These tests check how the agent applies, watches and removes the objects of Descriptions, and which status it reports
 * for them.
 */
import {
  type KubeObject,
  type Node,
  type Pod,
  clusterRoles,
  configMaps,
  conflict,
  customResourceDefinitions,
  deployments,
  horizontalPodAutoscalers,
  jobs,
  nodes,
  persistentVolumeClaims,
  persistentVolumes,
  pods,
  secrets,
  serviceUnavailable,
} from '@flotilla/api';
import { descriptions, toFeed, removeDeployedWork } from '@flotilla/multicluster/apps';
import t, { type Test } from 'tap';
import { capacityFor } from '../../../dist/apps/deployer/capacity.js';
import { childNamespace, startDeployer, widgetDefinition } from '../../support/deployer.ts';
import { configMap, merge, web, workload } from '../../support/fleet.ts';

const managed = 'multicluster.flotilla.dev/managed';
const ofStatus = { subresource: 'status' };
const job = {
  apiVersion: 'batch/v1',
  kind: 'Job',
  metadata: web,
  spec: { template: { spec: { restartPolicy: 'Never', containers: [{ name: 'main', image: 'v1' }] } } },
};

function start(t: Test) {
  const deployer = startDeployer(t, descriptions);
  const settle = () => deployer.clock.advance(2000);
  return {
    ...deployer,
    settle,
    async deploy(object: KubeObject, directives: object = {}, name = 'web') {
      await deployer.write(
        { deployer: 'Generic', feed: toFeed(object), raw: [btoa(JSON.stringify(object))], ...directives },
        name,
      );
      await settle();
      return deployer.status(name);
    },
    async summary(name?: string): Promise<string> {
      await settle();
      const { phase, state, reason } = (await deployer.status(name)) ?? {};
      return [phase, state, reason].filter(Boolean).join(' ');
    },
  };
}

t.test(
  "the agent deploys the workload in a Description with the replica count assigned to its cluster, and reports the workload's health and replica counts",
  async (t) => {
    const { deploy, get, child, summary, status } = start(t);
    const labeled = { ...workload(), metadata: { ...web, labels: { team: 'shop' } } };
    const manifestStatuses = (observedStatus: object) => [{ ...toFeed(workload()), observedStatus }];
    t.strictSame(await deploy(labeled, { replicas: 2 }), {
      phase: 'Success',
      state: 'waiting',
      reason: 'no controller has seen it yet',
      observedGeneration: 1,
      manifestStatuses: manifestStatuses({}),
    });
    const { metadata, spec } = (await get(deployments)) ?? {};
    t.strictSame(
      [spec?.replicas, metadata?.labels, metadata?.managedFields?.map(({ manager }) => manager)],
      [2, { team: 'shop', [managed]: 'created' }, ['flotilla-multicluster']],
    );
    const counts = { replicas: 2, updatedReplicas: 2, readyReplicas: 2, availableReplicas: 2 };
    await merge(child, deployments, web, { status: { observedGeneration: 1, ...counts } }, ofStatus);
    t.equal(await summary(), 'Success ready');
    t.strictSame((await status())?.manifestStatuses, manifestStatuses(counts));
    await merge(child, deployments, web, { metadata: { finalizers: ['example.com/hold'] } });
    await child.resource(deployments).delete(web);
    t.equal(await summary(), 'Success waiting it is being deleted');
  },
);

t.test('the agent reports why a Description cannot be deployed, and retries it', async (t) => {
  const { deploy, summary, childServer, status, clock } = start(t);
  const cases: [KubeObject, object, string][] = [
    [
      { apiVersion: 'example.org/v1', kind: 'Widget', metadata: web },
      {},
      'the cluster serves no namespaced kind Widget in example.org/v1',
    ],
    [
      { apiVersion: 'example.com/v1', kind: 'Gadget', metadata: web },
      {},
      'the cluster serves no namespaced kind Gadget in example.com/v1',
    ],
    [{ ...configMap({}), metadata: { name: 'web' } }, {}, 'the cluster serves no cluster-scoped kind ConfigMap in v1'],
    [configMap({}, 'other'), { feed: toFeed(configMap({})) }, 'spec.raw is not ConfigMap shop/web'],
  ];
  for (const [object, more, reason] of cases)
    t.equal(await deploy(object, more).then(() => summary()), `Failure failed ${reason}`);
  childServer.intercept = () => Promise.reject(serviceUnavailable('x'.repeat(2000)));
  t.equal((await deploy(configMap({})))?.reason, 'x'.repeat(1024));
  childServer.intercept = () => undefined;
  t.equal(await clock.advance(10_000).then(() => summary()), 'Success ready');
  childServer.intercept = () => Promise.reject(conflict({ group: '', resource: 'configmaps' }, 'web'));
  const before = await status();
  t.strictSame(await deploy(configMap({ a: '1' })), before, 'a conflict is no failure');
});

t.test(
  "the agent deploys a Secret's stringData as data and an aggregated ClusterRole without rules, and reports an unbound PersistentVolumeClaim as ready",
  async (t) => {
    const { deploy, get } = start(t);
    for (const version of ['v1', 'v2'])
      t.equal(
        (await deploy({ apiVersion: `example.com/${version}`, kind: 'Widget', metadata: web }))?.manifestStatuses?.[0]
          ?.apiVersion,
        `example.com/${version}`,
      );
    await deploy({
      apiVersion: 'v1',
      kind: 'Secret',
      metadata: web,
      data: { a: 'MQ==' },
      stringData: { b: '2' },
    } as KubeObject);
    t.strictSame((await get(secrets))?.data, { a: 'MQ==', b: 'Mg==' });
    const rules = [{ verbs: ['get'], apiGroups: [''], resources: ['pods'] }];
    const role = { apiVersion: clusterRoles.apiVersion, kind: 'ClusterRole', metadata: { name: 'web' }, rules };
    await deploy(role);
    t.strictSame((await get(clusterRoles, role.metadata))?.rules, rules);
    await deploy({ ...role, aggregationRule: { clusterRoleSelectors: [{ matchLabels: { a: 'b' } }] } } as KubeObject);
    t.strictSame(
      (await get(clusterRoles, role.metadata))?.rules ?? [],
      [],
      'a controller owns the rules of an aggregated role',
    );
    const claim = {
      apiVersion: 'v1',
      kind: 'PersistentVolumeClaim',
      metadata: web,
      spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } },
    };
    t.equal((await deploy(claim))?.state, 'ready', 'a claim need not be bound');
  },
);

t.test(
  "the agent makes no writes while a deployed object is up to date, and restores a Description's status if another client overwrites the status",
  async (t) => {
    const { deploy, childServer, parentServer, parent, child, clock, summary } = start(t);
    await deploy(workload());
    await merge(child, deployments, web, { status: { collisionCount: 1 } }, ofStatus);
    const calls: string[] = [];
    childServer.intercept = parentServer.intercept = ({ verb, ref }) => void calls.push(`${verb} ${ref.resource}`);
    await clock.advance(60_000);
    t.strictSame(calls, ['get deployments']);
    await merge(
      parent,
      descriptions,
      { namespace: childNamespace, name: 'web' },
      { status: { state: 'failed' } },
      ofStatus,
    );
    t.equal(await summary(), 'Success waiting no controller has seen it yet');
  },
);

t.test('the agent does not recreate a deleted Job, and keeps reporting a failed one as failed', async (t) => {
  const failure = ['FailureTarget', 'Failed'].map((type) => ({
    type,
    status: 'True',
    reason: 'BackoffLimitExceeded',
    message: 'too many retries',
  }));
  for (const [conditions, expected] of [
    [[], 'Success ready it was deleted'],
    [failure, 'Success failed too many retries'],
  ] as const) {
    const { deploy, child, get, summary, restart, settle } = start(t);
    await deploy(job);
    await merge(child, jobs, web, { status: { conditions, startTime: '2026-01-01T00:00:00Z' } }, ofStatus).then(settle);
    await child.resource(jobs).delete(web, { propagationPolicy: 'Background' });
    t.strictSame(
      [await summary(), await restart().then(() => summary()), await get(jobs)],
      [expected, expected, undefined],
    );
    await deploy({ ...job, spec: { ...job.spec, backoffLimit: 1 } } as KubeObject);
    t.equal((await get(jobs))?.spec.backoffLimit, 1, 'a new version runs');
  }
});

t.test(
  'the agent leaves the replica count to an autoscaler that has scaled the workload, unless the parent requests zero replicas',
  async (t) => {
    const { deploy, child, get, settle, status, clock } = start(t);
    const replicas = async () => settle().then(async () => (await get(deployments))?.spec.replicas);
    const scale = (count: number) =>
      merge(
        child,
        deployments,
        web,
        { spec: { replicas: count } },
        { subresource: 'scale', fieldManager: 'autoscaler' },
      ).then(replicas);
    const addAutoscaler = (name: string, target: object) =>
      child.resource(horizontalPodAutoscalers).create({
        apiVersion: 'autoscaling/v2',
        kind: 'HorizontalPodAutoscaler',
        metadata: { ...web, name },
        spec: { maxReplicas: 9, scaleTargetRef: { apiVersion: 'apps/v1', kind: 'Deployment', name: 'web', ...target } },
      });
    await deploy(workload());
    await addAutoscaler('other-name', { name: 'other' });
    await addAutoscaler('other-kind', { kind: 'StatefulSet' });
    t.equal(await scale(9), 6);
    await addAutoscaler('own', {});
    await deploy(workload({ replicas: 5 }));
    t.equal(await replicas(), 5, 'an autoscaler that has not scaled yet owns nothing');
    t.equal(await scale(0), 5, 'an autoscaler never scales to 0');
    t.equal(await scale(9), 9);
    await merge(
      child,
      deployments,
      web,
      { status: { observedGeneration: 99, replicas: 9, updatedReplicas: 9, readyReplicas: 9, availableReplicas: 9 } },
      ofStatus,
    ).then(settle);
    t.equal((await status())?.reason, 'replicas are left to the HorizontalPodAutoscaler own');
    await child.resource(horizontalPodAutoscalers).delete({ ...web, name: 'own' });
    t.equal(await clock.advance(15_000).then(replicas), 5);
    await addAutoscaler('own', {}).then(() => scale(9));
    t.equal(await deploy(workload(), { replicas: 0 }).then(replicas), 0);
  },
);

t.test(
  'if two Descriptions contain the same object, the older Description wins, and the agent deletes the object only when no Description deploys it',
  async (t) => {
    const { deploy, get, summary, parent } = start(t);
    const [first, second] = [configMap({ v: '1' }), configMap({ v: '2' })];
    await deploy(first, {}, 'old');
    t.equal((await deploy(first, {}, 'new'))?.state, 'ready');
    await deploy(second, {}, 'new');
    t.strictSame(
      [await summary('old'), await summary('new')],
      ['Success ready', 'Failure failed the older Description old deploys the same target with different content'],
    );
    t.strictSame(await deploy(first, { withdrawn: true }, 'old'), { state: 'ready', observedGeneration: 2 });
    t.strictSame([(await get(configMaps))?.data, await summary('new')], [{ v: '2' }, 'Success ready']);
    await deploy(first, {}, 'newest');
    await parent.resource(descriptions).delete({ namespace: childNamespace, name: 'new' });
    t.strictSame([await summary('newest'), (await get(configMaps))?.data], ['Success ready', { v: '1' }]);
    t.strictSame(
      [await deploy(first, { withdrawn: true }, 'newest'), await get(configMaps)],
      [{ state: 'ready', observedGeneration: 2 }, undefined],
    );
    t.equal(
      (await deploy({ apiVersion: 'example.org/v1', kind: 'Unknown', metadata: web }, { withdrawn: true }))?.state,
      'ready',
    );
  },
);

t.test(
  'removeDeployedWork deletes only objects that the agent created, and never a CustomResourceDefinition or a PersistentVolume',
  async (t) => {
    const { deploy, child, get, settle, access } = start(t);
    const resource = child.resource(configMaps);
    await resource.create({
      ...configMap({}, 'copied'),
      data: {},
      metadata: { ...web, name: 'copied', labels: { [managed]: 'created' } },
    });
    await resource.create({ ...configMap({}), data: {} });
    await deploy(configMap({}));
    t.strictSame((await get(configMaps))?.metadata.labels, { [managed]: 'adopted' });
    const volume = {
      apiVersion: 'v1',
      kind: 'PersistentVolume',
      metadata: { name: 'web' },
      spec: { accessModes: ['ReadWriteOnce'], capacity: { storage: '1Gi' }, hostPath: { path: '/data' } },
    };
    for (const [i, object] of [widgetDefinition, volume, job].entries()) await deploy(object, {}, `part-${i}`);
    await merge(
      child,
      jobs,
      web,
      { metadata: { labels: { [managed]: null }, annotations: { a: 'b' } } },
      { fieldManager: 'person' },
    ).then(settle);
    t.strictSame(
      await removeDeployedWork({ ...access, signal: new AbortController().signal }),
      ['Job shop/web'],
      'a removed label is put back',
    );
    t.strictSame([(await resource.list()).items.length, await get(jobs)], [2, undefined]);
    t.ok(
      (await get(customResourceDefinitions, widgetDefinition.metadata)) &&
        (await get(persistentVolumes, volume.metadata)),
    );
  },
);

t.test('the agent refuses to delete an object whose claims would be garbage-collected with it', async (t) => {
  const { deploy, child, get, clock, access } = start(t);
  const ownedBy = ({ apiVersion, kind, metadata: { name, uid = '' } }: KubeObject) => ({
    ...web,
    ownerReferences: [{ apiVersion, kind, name, uid }],
  });
  await deploy(configMap({}));
  const metadata = ownedBy(await child.resource(configMaps).get(web));
  const between = await child.resource(secrets).create({ apiVersion: 'v1', kind: 'Secret', metadata });
  await child.resource(persistentVolumeClaims).create({
    apiVersion: 'v1',
    kind: 'PersistentVolumeClaim',
    metadata: ownedBy(between),
    spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } },
  });
  const refusal = /would also delete the PersistentVolumeClaim shop\/web/;
  t.match((await deploy(configMap({}), { withdrawn: true }))?.reason, refusal);
  await t.rejects(removeDeployedWork({ ...access, signal: new AbortController().signal }), refusal);
  t.ok(await get(configMaps));
  await child.resource(persistentVolumeClaims).delete(web);
  await clock.advance(20_000);
  t.equal(await get(configMaps), undefined);
});

t.test('the check for owned claims does not send a request for each owner of many claims', async (t) => {
  const { deploy, child, childServer, access } = start(t);
  const ownedBy = ({ apiVersion, kind, metadata: { name, uid = '' } }: KubeObject) => ({
    ownerReferences: [{ apiVersion, kind, name, uid }],
  });
  await deploy(configMap({}));
  const deployed = await child.resource(configMaps).get(web);
  for (let i = 10; i < 60; i++) {
    const at = { ...web, name: `data-${i}` };
    const metadata = { ...at, ...(i === 59 && ownedBy(deployed)) };
    const owner = await child.resource(secrets).create({ apiVersion: 'v1', kind: 'Secret', metadata });
    await child.resource(persistentVolumeClaims).create({
      apiVersion: 'v1',
      kind: 'PersistentVolumeClaim',
      metadata: { ...at, ...ownedBy(owner) },
      spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } },
    });
  }
  let gets = 0;
  childServer.intercept = ({ verb }) => {
    if (verb === 'get') gets++;
  };
  await t.rejects(
    removeDeployedWork({ ...access, signal: new AbortController().signal }),
    /would also delete the PersistentVolumeClaim shop\/data-59/,
  );
  t.ok(gets < 15, `the check sent ${gets} get requests`);
});

const node = (name: string, allocatable: object = {}, spec = {}) =>
  ({
    apiVersion: 'v1',
    kind: 'Node',
    metadata: { name, labels: { name } },
    spec,
    status: { allocatable: { cpu: '4', memory: '8Gi', pods: '110', ...allocatable } },
  }) as Node;
const pod = (metadata: object, phase = 'Running') =>
  ({
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { ...web, ...metadata },
    spec: { nodeName: 'a', containers: [{ name: 'main', image: 'v1', resources: { requests: { cpu: '1500m' } } }] },
    status: { phase },
  }) as Pod;

t.test(
  'the agent reports a capacity prediction before it applies the workload, and refreshes the prediction every 15 s',
  async (t) => {
    const { deploy, child, get, clock, status } = start(t);
    await child.resource(nodes).create(node('a'));
    t.strictSame(await deploy(workload(), { predict: true }), {
      phase: 'Pending',
      state: 'waiting',
      capacity: 4,
      observedGeneration: 1,
    });
    t.equal(await get(deployments), undefined);
    t.hasStrict(await deploy(workload(), { predict: true, replicas: 1 }), { phase: 'Success', capacity: 4 });
    await child.resource(pods).create(pod({}));
    await clock.advance(16_000);
    t.equal((await status())?.capacity, 2);
  },
);

t.test(
  'capacityFor adds up the replicas that fit on each node, considering resources, other pods, taints and node selectors',
  async (t) => {
    const resources = (wanted: object) => ({ containers: [{ name: 'main', resources: wanted }] });
    const tainted = (...effects: string[]) =>
      node('a', {}, { taints: effects.map((effect) => ({ key: effect, effect })) });
    const own = { labels: { app: 'web' } };
    const cases: Record<string, [podSpec: object, Node[], Pod[], number]> = {
      'a limit is the default of its request': [{}, [node('a')], [], 4],
      'a request comes before a limit': [
        resources({ limits: { cpu: '4' }, requests: { cpu: '2' } }),
        [node('a')],
        [],
        2,
      ],
      'the remainders of two nodes do not add up': [
        {},
        [node('a', { cpu: '1500m' }), node('b', { cpu: '2500m' })],
        [],
        3,
      ],
      'the scarcest resource decides': [resources({ requests: { cpu: '1', memory: '3Gi' } }), [node('a')], [], 2],
      'a node without the resource holds none': [resources({ limits: { 'example.com/gpu': '1' } }), [node('a')], [], 0],
      'without requests the number of pods decides': [
        { containers: [{ name: 'main' }] },
        [node('a', { pods: '3' })],
        [pod({})],
        2,
      ],
      'a request of 0 needs nothing': [resources({ requests: { cpu: '0' } }), [node('a', { cpu: '0' })], [], 110],
      'other pods take their requests': [{}, [node('a'), node('b')], [pod({})], 6],
      'an overbooked node counts as 0': [{}, [node('a', { cpu: '1' }), node('b')], [pod({}), pod({})], 4],
      'finished pods and its own pods are free': [{}, [node('a')], [pod({}, 'Succeeded'), pod(own)], 4],
      'the same labels in another namespace are not its own': [
        {},
        [node('a')],
        [pod({ ...own, namespace: 'depot' })],
        2,
      ],
      'a taint excludes a node': [{}, [tainted('PreferNoSchedule', 'NoSchedule')], [], 0],
      'a tolerated or PreferNoSchedule taint does not exclude a node': [
        { tolerations: [{ key: 'NoSchedule', operator: 'Exists' }] },
        [tainted('PreferNoSchedule', 'NoSchedule')],
        [],
        4,
      ],
      'a node selector excludes the other nodes': [
        { nodeSelector: { name: 'b' } },
        [node('a'), node('b', { cpu: '1' })],
        [],
        1,
      ],
      'a node without a status holds none': [
        {},
        [{ apiVersion: 'v1', kind: 'Node', metadata: { name: 'a' }, spec: {} }],
        [],
        0,
      ],
    };
    for (const [title, [podSpec, all, running, expected]] of Object.entries(cases))
      t.equal(
        capacityFor(workload({ pod: podSpec }), all, (name) => (name === 'a' ? running : [])),
        expected,
        title,
      );
    for (const spec of [undefined, {}])
      t.equal(
        capacityFor({ ...configMap({}), ...(spec && { spec }) }, [node('a')], () => []),
        0,
      );
  },
);

const widgets = { group: 'example.com', version: 'v1', kind: 'Widget', plural: 'widgets', namespaced: true };
const widget = (fields: object = {}) => ({ apiVersion: 'example.com/v1', kind: 'Widget', metadata: web, ...fields });

t.test(
  'the agent applies a custom resource unchanged, and reports only the replica counters in its status that are integers',
  async (t) => {
    const { deploy, get } = start(t);
    const fields = { stringData: { a: 'b' }, aggregationRule: {}, rules: [1] };
    await deploy(widget(fields));
    t.hasStrict(await get(widgets), fields);
    const cases: [status: unknown, counters: object][] = [
      [null, {}],
      ['fine', {}],
      [{ replicas: 2, active: '1', failed: 0.5, other: 3 }, { replicas: 2 }],
    ];
    for (const [status, counters] of cases)
      t.strictSame((await deploy(widget({ status })))?.manifestStatuses?.[0]?.observedStatus, counters);
    await deploy({ apiVersion: 'v1', kind: 'Secret', metadata: web, data: { a: 'MQ==' } } as KubeObject);
    t.strictSame((await get(secrets))?.data, { a: 'MQ==' });
  },
);

t.test('the agent opens one watch for each deployed kind, and reverts drift within a second', async (t) => {
  const { deploy, childServer, child, clock, get } = start(t);
  const watches: string[] = [];
  childServer.intercept = ({ verb, ref }) => void (verb === 'watch' && watches.push(ref.resource));
  for (const [i, object] of [configMap({ a: '1' }), configMap({}, 'other'), workload()].entries())
    await deploy(object, {}, `part-${i}`);
  t.strictSame(watches, ['configmaps', 'deployments']);
  for (const drift of [
    () => merge(child, configMaps, web, { data: { a: '2' } }),
    () => child.resource(configMaps).delete(web),
  ]) {
    await drift();
    await clock.advance(400);
    t.not((await get(configMaps))?.data?.['a'], '1', 'a fight with another controller is slowed down');
    await clock.advance(600);
    t.strictSame((await get(configMaps))?.data, { a: '1' });
    await clock.advance(2000);
  }
});

t.test(
  'the agent applies a workload with its resourceVersion, so that a concurrent scaling is not silently overwritten',
  async (t) => {
    const { deploy, childServer, get } = start(t);
    await deploy(workload());
    const [before, sent] = [await get(deployments), [] as KubeObject[]];
    childServer.intercept = ({ verb, body }) => void (verb === 'patch' && sent.push(body as KubeObject));
    await deploy(workload({ image: 'v2' }));
    t.strictSame(
      sent.map(({ metadata }) => metadata.resourceVersion),
      [before?.metadata.resourceVersion],
    );
  },
);

t.test(
  'when a Description is withdrawn, the agent deletes its object with a UID precondition and background propagation',
  async (t) => {
    const { deploy, childServer, get, summary, clock } = start(t);
    await deploy(job);
    const [uid, deletions] = [(await get(jobs))?.metadata.uid, new Set<string>()];
    childServer.intercept = ({ verb, body }) => {
      if (verb !== 'delete') return;
      deletions.add(JSON.stringify(body));
      throw serviceUnavailable('the store is down');
    };
    await deploy(job, { withdrawn: true });
    t.equal(await summary(), 'Failure failed the store is down');
    t.strictSame(
      [...deletions].map((body): unknown => JSON.parse(body)),
      [{ preconditions: { uid }, propagationPolicy: 'Background' }],
    );
    childServer.intercept = () => undefined;
    t.strictSame([await clock.advance(10_000).then(() => summary()), await get(jobs)], ['ready', undefined]);
  },
);

t.test('the agent remembers that a Job has already run, even if reading the Job fails for a while', async (t) => {
  const { deploy, childServer, child, get, summary, clock } = start(t);
  await deploy(job);
  childServer.intercept = ({ verb }) =>
    verb === 'get' ? Promise.reject(serviceUnavailable('the store is down')) : undefined;
  await child.resource(jobs).delete(web, { propagationPolicy: 'Background' });
  t.equal(await clock.advance(600_000).then(() => summary()), 'Failure failed the store is down');
  childServer.intercept = () => undefined;
  t.strictSame(
    [await clock.advance(11_000).then(() => summary()), await get(jobs)],
    ['Success ready it was deleted', undefined],
  );
});

t.test(
  'the agent keeps deploying while it cannot report to the parent, and sends its report within seconds of reconnecting',
  async (t) => {
    const { deploy, parentServer, get, summary, clock } = start(t);
    parentServer.intercept = ({ verb }) =>
      verb === 'update' ? Promise.reject(serviceUnavailable('the link is cut')) : undefined;
    t.strictSame([await deploy(configMap({ a: '1' })), (await get(configMaps))?.data], [undefined, { a: '1' }]);
    await clock.advance(200_000);
    parentServer.intercept = () => undefined;
    t.equal(await clock.advance(4000).then(() => summary()), 'Success ready');
  },
);

t.test(
  "the agent rereads a deployed Job when its Description's annotations change, and runs a deleted Job again if the Description is recreated",
  async (t) => {
    const { deploy, parent, childServer, settle, child, get } = start(t);
    await deploy(job);
    const calls: string[] = [];
    childServer.intercept = ({ verb }) => void calls.push(verb);
    const at = { namespace: childNamespace, name: 'web' };
    await merge(parent, descriptions, at, { metadata: { labels: { a: 'b' } } }).then(settle);
    t.strictSame(calls, []);
    await merge(parent, descriptions, at, { metadata: { annotations: { a: 'b' } } }).then(settle);
    t.strictSame([...new Set(calls)], ['get']);
    await parent.resource(descriptions).delete(at).then(settle);
    await child.resource(jobs).delete(web, { propagationPolicy: 'Background' });
    await deploy(job);
    t.ok(await get(jobs));
  },
);
