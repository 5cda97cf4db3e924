/**
 * End-to-end tests of the `capacity` add-on with real pods, metrics, ResourceQuotas and PodDisruptionBudgets.
 * Reclamation of unused resources, which normally takes hours, is tested in `reclamation.ts`.
 */
import { readFileSync } from 'node:fs';
import { type Container, type Pod, events, nodes, pods, resourceQuotas } from '@flotilla/api';
import { errorMessageOf } from '@flotilla/base';
import { batchAmountsIn, findRecommendation, verticalPodAutoscalers } from '@flotilla/capacity';
import type { Test } from 'tap';
import { parse } from 'yaml';
import type { Cluster } from '../../support/cluster.ts';
import { apply, kubectlOutput, adminClient, isReady, listPods, pollApi, untilReady } from '../../support/objects.ts';

// Adapt the guide's examples in two ways. The node has no images, so use the image `none`. Cap the CPU recommendation,
// so that the CPU spike of a starting pod cannot change it.
const guide = readFileSync(new URL('../../../docs/guides/capacity.md', import.meta.url), 'utf8')
  .replace('image: busybox', 'image: none')
  .replace('maxAllowed: { cpu: 2,', 'maxAllowed: { cpu: 25m,');
const examples = [...guide.matchAll(/```yaml\n(.*?)```/gs)].map(([, text = '']) => parse(text) as { kind: string });
const example = (kind: string): object => examples.find((one) => one.kind === kind) ?? {};

const deployment = (name: string, replicas: number, script: string, resources: Container['resources']) => ({
  apiVersion: 'apps/v1',
  kind: 'Deployment',
  metadata: { name },
  spec: {
    replicas,
    selector: { matchLabels: { app: name } },
    template: {
      metadata: { labels: { app: name } },
      spec: {
        terminationGracePeriodSeconds: 0,
        containers: [{ name: 'main', image: 'none', command: ['sh', '-c', script], resources }],
      },
    },
  },
});
const autoscaler = (name: string, more: object = {}) => ({
  apiVersion: 'autoscaling.k8s.io/v1',
  kind: 'VerticalPodAutoscaler',
  metadata: { name },
  spec: { targetRef: { apiVersion: 'apps/v1', kind: 'Deployment', name }, ...more },
});
const policy = (fields: object) => ({ resourcePolicy: { containerPolicies: [{ containerName: '*', ...fields }] } });
const idle = 'exec sleep 3600';
const tiny = { requests: { cpu: '10m', memory: '16Mi' }, limits: { cpu: '15m', memory: '32Mi' } };
const sized = { requests: { cpu: '25m', memory: '64Mi' }, limits: { cpu: '37m', memory: '128Mi' } };
const batch = { 'kubernetes.io/batch-cpu': '100', 'kubernetes.io/batch-memory': '64Mi' };

export async function testCapacity(t: Test, cluster: Cluster): Promise<void> {
  const client = await adminClient(cluster);
  const { namespace } = cluster;
  const autoscalers = client.resource(verticalPodAutoscalers);
  const untilEvent = (pattern: RegExp) =>
    pollApi(`an event says ${pattern.source}`, async () =>
      (await client.resource(events).list({ namespace })).items.some(({ message = '' }) => pattern.test(message)),
    );
  const change = (name: string, spec: object) =>
    autoscalers
      .patch({ namespace, name }, { type: 'application/merge-patch+json', body: { spec } })
      .then(() => 'accepted', errorMessageOf);
  /**
   * Creates a pod as a dry run, and returns the resources that admission gives its container, or the error message if
   * the pod is rejected.
   */
  const admitted = (resources: Container['resources'], { metadata = {}, spec = {} } = {}) =>
    client
      .resource(pods)
      .create(
        {
          apiVersion: 'v1',
          kind: 'Pod',
          metadata: { ...metadata, namespace, name: 'new' },
          spec: { containers: [{ name: 'main', image: 'none', resources }], ...spec },
        } as Pod,
        { dryRun: true },
      )
      .then((pod) => pod.spec.containers[0]?.resources, errorMessageOf);
  const offers = async () =>
    (await client.resource(nodes).list()).items.map(({ status }) => batchAmountsIn(status?.allocatable).memory);

  const hog = `exec perl -e '$kept = "x" x (48 << 20); sleep 3600'`;
  const budget = { apiVersion: 'policy/v1', kind: 'PodDisruptionBudget', metadata: { name: 'bare' } };
  await apply(
    cluster,
    deployment('web', 1, idle, tiny),
    deployment('bare', 2, idle, {}),
    { ...budget, spec: { minAvailable: 2, selector: { matchLabels: { app: 'bare' } } } },
    { apiVersion: 'scheduling.k8s.io/v1', kind: 'PriorityClass', metadata: { name: 'production' }, value: 9000 },
  );
  const [web] = await untilReady(cluster, 1);
  await untilReady(cluster, 2, 'app=bare');
  t.match(await cluster.flotilla('addons', 'enable', 'capacity'), { code: 0 });
  await apply(cluster, example('VerticalPodAutoscaler'), autoscaler('bare'), deployment('hog', 1, hog, tiny));
  await pollApi('the hog is OOM-killed', async () =>
    JSON.stringify(await listPods(cluster, 'app=hog')).includes('OOMKilled'),
  );
  await apply(cluster, autoscaler('hog', policy({ controlledResources: ['memory'] })));

  await t.test('a VerticalPodAutoscaler resizes a running pod in place, without restarting it', async (t) => {
    const actual = async () => (await listPods(cluster))[0]?.status?.containerStatuses?.[0];
    await pollApi('the pod is resized', async () => (await actual())?.resources?.requests?.['cpu'] === '25m');
    t.match(await actual(), { resources: sized, containerID: web?.status?.containerStatuses?.[0]?.containerID });
    t.match(
      (await cluster.flotilla('top', '-n', namespace)).stdout,
      /^web-\S+ +main +\d+m +25m +25m +\d+Mi +64Mi +64Mi$/m,
    );
  });

  await t.test(
    "a new pod of a VerticalPodAutoscaler's target gets the recommended resources at admission",
    async (t) => {
      const metadata = { labels: web?.metadata.labels, ownerReferences: web?.metadata.ownerReferences };
      t.same(await admitted(tiny, { metadata }), sized);
      t.same(await admitted({ limits: tiny.limits }, { metadata }), {
        requests: sized.requests,
        limits: sized.requests,
      });
      t.same(await admitted(tiny), tiny, 'unless it belongs to no target');
      t.same(await admitted({ limits: batch }, { metadata }), { requests: batch, limits: batch }, 'or is a batch pod');
      await change('web', policy({ controlledValues: 'RequestsOnly', maxAllowed: { cpu: '25m' } }));
      await pollApi('the limits stay, and cap the requests', async () => {
        const resources = await admitted(tiny, { metadata });
        return (
          typeof resources === 'object' &&
          resources.requests?.['memory'] === '32Mi' &&
          resources.limits?.['memory'] === '32Mi'
        );
      });
    },
  );

  await t.test('a VerticalPodAutoscaler gives more memory to a container that was OOM-killed', async (t) => {
    const [pod] = await listPods(cluster, 'app=hog');
    await pollApi(
      'the kill is counted',
      async () => (await autoscalers.get({ namespace, name: 'hog' })).status?.history?.[0]?.oomKilledAtMs !== undefined,
    );
    await pollApi('the pod runs with more', async () => {
      const [now] = await listPods(cluster, 'app=hog');
      return (
        !!now &&
        isReady(now) &&
        /^\d{3,}Mi$/.test(now.status?.containerStatuses?.[0]?.resources?.requests?.['memory'] ?? '')
      );
    });
    t.equal((await listPods(cluster, 'app=hog'))[0]?.metadata.uid, pod?.metadata.uid);
  });

  await t.test(
    "a PodDisruptionBudget blocks a VerticalPodAutoscaler's eviction, and a ResourceQuota blocks its resize",
    async (t) => {
      await untilEvent(/Failed to update pod bare-.*disruption budget/);
      await apply(cluster, {
        apiVersion: 'v1',
        kind: 'ResourceQuota',
        metadata: { name: 'compute' },
        spec: { hard: { 'requests.cpu': '300m' } },
      });
      await pollApi(
        'the quota counts',
        async () => !!(await client.resource(resourceQuotas).get({ namespace, name: 'compute' })).status?.used,
      );
      await change('web', policy({ minAllowed: { cpu: '400m' } }));
      await untilEvent(/Failed to update pod web-.*exceeded quota/);
      t.same((await listPods(cluster))[0]?.spec.containers[0]?.resources, sized);
    },
  );

  await t.test(
    'the API server rejects a VerticalPodAutoscaler with unsupported fields, inconsistent bounds or a changed target',
    async (t) => {
      const updatePolicy = { evictionRequirements: [{ resources: ['cpu'] }] };
      await t.rejects(apply(cluster, autoscaler('more', { updatePolicy })), /evictionRequirements is not supported/);
      t.match(await change('web', policy({ minAllowed: { cpu: 2 }, maxAllowed: { cpu: '1' } })), 'must not exceed');
      t.match(await change('web', { targetRef: { name: 'other' } }), 'create another');
    },
  );

  await t.test(
    'pods that use kubernetes.io/batch-cpu or batch-memory must set limits, count against a ResourceQuota, and cannot have production priority',
    async (t) => {
      t.match(await admitted({ limits: batch }), 'must limit requests.kubernetes.io/batch-cpu');
      await apply(cluster, example('ResourceQuota'));
      await pollApi('the quota counts them', async () => typeof (await admitted({ limits: batch })) === 'object');
      t.match(await admitted({ limits: { ...batch, 'kubernetes.io/batch-cpu': '9000' } }), 'exceeded quota');
      t.match(await admitted({ limits: { ...batch, 'kubernetes.io/batch-cpu': '500m' } }), 'is measured in millicores');
      t.match(await admitted({ requests: batch }), 'must have positive limits');
      t.match(
        await admitted({ limits: batch, requests: { 'kubernetes.io/batch-memory': '1' } }),
        'must have positive limits',
      );
      t.match(await admitted({ limits: batch, requests: { cpu: '1m' } }), 'must not have');
      t.match(await admitted({ limits: batch }, { spec: { priorityClassName: 'production' } }), 'a production pod');
      await apply(cluster, example('Job'));
      await pollApi(
        'the Job has run',
        async () => (await listPods(cluster, 'job-name=report'))[0]?.status?.phase === 'Succeeded',
      );
    },
  );

  await t.test(
    'disabling the capacity add-on stops nodes from offering batch resources, and keeps existing VerticalPodAutoscaler recommendations',
    async (t) => {
      t.ok((await offers()).every((bytes) => bytes > 0));
      await cluster.flotilla('addons', 'disable', 'capacity');
      await pollApi('no node offers batch resources', async () => (await offers()).every((bytes) => bytes === 0));
      t.ok(findRecommendation(await autoscalers.get({ namespace, name: 'hog' }), 'main'));
    },
  );

  // Delete the namespace, because its PodDisruptionBudget would block the node drains of other tests in this cluster.
  await kubectlOutput(cluster, 'delete', 'namespace', namespace);
}
