/** Tests the HorizontalPodAutoscaler controller against fake metrics APIs. */
import { type autoscalingV2, deployments, events, horizontalPodAutoscalers } from '@flotilla/api';
import t, { type Test } from 'tap';
import { type Cluster, startCluster, webDeployment } from '../support/cluster.ts';
import { type Load, clientUnderLoad, noLoad } from '../support/load.ts';

type Spec = autoscalingV2.HorizontalPodAutoscalerSpec;
const at = { namespace: 'default', name: 'web' };

interface Environment extends Cluster {
  readonly load: Load;
  replicas(): Promise<number | undefined>;
  autoscaler(): Promise<autoscalingV2.HorizontalPodAutoscaler>;
  /** Returns the status and reason of one of the autoscaler's conditions, e.g. `True ValidMetricFound`. */
  condition(type: string): Promise<string>;
}

/**
 * Starts a cluster with a Deployment of `replicas` pods that each request 100m of CPU, and a HorizontalPodAutoscaler
 * for it.
 */
async function environment(t: Test, spec: Partial<Spec>, replicas = 2): Promise<Environment> {
  const cluster = await startCluster();
  t.teardown(() => cluster.close());
  const { server, client, clock } = cluster;
  const load = noLoad();
  const controllers = ['deployment-controller', 'replicaset-controller', 'horizontal-pod-autoscaler-controller'];
  await cluster.startControllers({ client: clientUnderLoad(server, load, { clock }), controllers });
  const { spec: web, ...rest } = webDeployment({ replicas });
  const containers = [{ name: 'web', image: 'web:1', resources: { requests: { cpu: '100m' } } }];
  const template = { ...web.template, spec: { containers } };
  await client.resource(deployments).create({ ...rest, spec: { ...web, template } });
  // Let the pods run for a while before creating the autoscaler, because it ignores the CPU usage of pods that have
  // just started.
  load.cpuMillis = 50 * replicas;
  await cluster.run(20_000, 1_000);
  await client.resource(horizontalPodAutoscalers).create({
    apiVersion: 'autoscaling/v2',
    kind: 'HorizontalPodAutoscaler',
    metadata: at,
    spec: {
      scaleTargetRef: { apiVersion: 'apps/v1', kind: 'Deployment', name: 'web' },
      maxReplicas: 10,
      metrics: [cpu(50)],
      ...spec,
    },
  } as autoscalingV2.HorizontalPodAutoscaler);
  const autoscaler = () => client.resource(horizontalPodAutoscalers).get(at);
  return {
    ...cluster,
    load,
    autoscaler,
    replicas: async () => (await cluster.deployment()).spec.replicas,
    async condition(type) {
      const { status } = await autoscaler();
      const found = status?.conditions?.find((one) => one.type === type);
      return `${found?.status} ${found?.reason}`;
    },
  };
}

const cpu = (averageUtilization: number): autoscalingV2.MetricSpec => ({
  type: 'Resource',
  resource: { name: 'cpu', target: { type: 'Utilization', averageUtilization } },
});

t.test(
  'the HPA scales up immediately under load, and scales down only after the five-minute stabilization window',
  async (t) => {
    const { load, replicas, run, condition, autoscaler, client } = await environment(t, {});
    await run(1_000);
    t.equal(await replicas(), 2, 'a load as it should be changes nothing');
    t.equal(await condition('ScalingLimited'), 'False DesiredWithinRange');
    load.cpuMillis = 105;
    await run(15_000, 1_000);
    t.equal(await replicas(), 2, 'nor does one that is nearly so');
    load.cpuMillis = 300;
    await run(15_000, 1_000);
    t.equal(await replicas(), 6);
    t.equal(await condition('AbleToScale'), 'True SucceededRescale');
    await run(45_000, 1_000);
    const { status } = await autoscaler();
    t.match(status, { currentReplicas: 6, desiredReplicas: 6 });
    t.strictSame(status?.currentMetrics, [
      { type: 'Resource', resource: { name: 'cpu', current: { averageUtilization: 50, averageValue: '50m' } } },
    ]);
    load.cpuMillis = 60;
    await run(240_000, 1_000);
    t.equal(await replicas(), 6);
    t.equal(await condition('AbleToScale'), 'True ScaleDownStabilized');
    await run(120_000, 1_000);
    t.equal(await replicas(), 2);
    const told = (await client.resource(events).list()).items.filter(({ reason }) => reason === 'SuccessfulRescale');
    t.strictSame(told.map(({ message = '' }) => message).sort(), [
      'New size: 2; reason: All metrics below target',
      'New size: 6; reason: cpu resource utilization (percentage of request) above target',
    ]);
  },
);

t.test(
  'the HPA keeps the replica count between minReplicas and maxReplicas, and does not scale a target that is at zero',
  async (t) => {
    const { load, client, replicas, run, condition } = await environment(t, { minReplicas: 3, maxReplicas: 4 });
    await run(1_000);
    t.equal(await replicas(), 3);
    load.cpuMillis = 900;
    await run(45_000, 1_000);
    t.equal(await replicas(), 4);
    t.equal(await condition('ScalingLimited'), 'True TooManyReplicas');
    const patch = { type: 'application/merge-patch+json', body: { spec: { replicas: 0 } } } as const;
    await client.resource(deployments).patch(at, patch);
    await run(20_000, 1_000);
    t.equal(await replicas(), 0);
    t.equal(await condition('ScalingActive'), 'False ScalingDisabled');
  },
);

t.test(
  "the HPA's scaling policies limit the replica change per period, and selectPolicy Disabled prevents scaling down",
  async (t) => {
    const { load, replicas, run, condition } = await environment(t, {
      behavior: {
        scaleUp: { policies: [{ type: 'Pods', value: 1, periodSeconds: 60 }] },
        scaleDown: { selectPolicy: 'Disabled', stabilizationWindowSeconds: 0 },
      },
    });
    load.cpuMillis = 1_000;
    await run(50_000, 1_000);
    t.equal(await replicas(), 3);
    t.equal(await condition('ScalingLimited'), 'True ScaleUpLimit');
    await run(60_000, 1_000);
    t.equal(await replicas(), 4);
    load.cpuMillis = 10;
    await run(60_000, 1_000);
    t.equal(await replicas(), 4);
    t.equal(await condition('ScalingLimited'), 'True ScaleDownLimit');
  },
);

t.test('while a metric is unavailable, the HPA can scale up but not down, and reports the failure', async (t) => {
  const metric = { name: 'queue' };
  const queue = { type: 'External', external: { metric, target: { type: 'AverageValue', averageValue: '10' } } };
  const { load, client, replicas, run, condition } = await environment(t, { metrics: [cpu(50), queue] }, 4);
  load.cpuMillis = 50;
  await run(400_000, 1_000);
  t.equal(await replicas(), 4, 'the queue might be long');
  t.equal(await condition('ScalingActive'), 'False FailedGetExternalMetric');
  const { items } = await client.resource(events).list();
  t.match(
    items.find(({ reason }) => reason === 'FailedComputeMetricsReplicas')?.message,
    'invalid metrics (1 invalid out of 2), first error is: failed to get queue external metric value: unable to get metric queue',
  );
  load.cpuMillis = 300;
  await run(15_000, 1_000);
  t.equal(await replicas(), 6, 'more is never wrong');
  load.numbers.set('queue', [
    { of: '', value: '60' },
    { of: '', value: '20' },
  ]);
  await run(15_000, 1_000);
  t.equal(await replicas(), 8);
  t.equal(await condition('ScalingActive'), 'True ValidMetricFound');
});

t.test(
  'the HPA assumes conservative values for pods without metrics, which reduces the change in replicas',
  async (t) => {
    const { load, pods, replicas, run } = await environment(t, {}, 4);
    const [first, second] = await pods();
    load.silent.add(first?.metadata.name ?? '');
    load.cpuMillis = 280;
    await run(16_000, 1_000);
    t.equal(await replicas(), 4, 'three use 70 of 50; if the fourth uses nothing, all is well');
    load.cpuMillis = 360;
    await run(15_000, 1_000);
    t.equal(await replicas(), 6, 'three use 90: more are needed in any case');
    load.silent.add(second?.metadata.name ?? '');
    load.cpuMillis = 60;
    await run(400_000, 1_000);
    t.equal(await replicas(), 5, 'two may use all that they ask for');
  },
);

t.test(
  'the HPA scales on metrics of type Pods and Object, and its status reports the current value of each configured metric',
  async (t) => {
    const ingress = { apiVersion: 'networking.k8s.io/v1', kind: 'Ingress', name: 'front' };
    const { load, pods, replicas, run, autoscaler } = await environment(t, {
      metrics: [
        { type: 'Pods', pods: { metric: { name: 'packets' }, target: { type: 'AverageValue', averageValue: '1k' } } },
        {
          type: 'Object',
          object: { metric: { name: 'requests' }, describedObject: ingress, target: { type: 'Value', value: '100' } },
        },
        {
          type: 'ContainerResource',
          containerResource: { name: 'cpu', container: 'web', target: { type: 'AverageValue', averageValue: '500m' } },
        },
      ],
    });
    const packets = async (value: string): Promise<void> => {
      const names = (await pods()).map(({ metadata }) => metadata.name);
      load.numbers.set(
        'pods/*/packets',
        names.map((of) => ({ of, value })),
      );
    };
    const requests = 'ingresses.networking.k8s.io/front/requests';
    await packets('1k');
    load.numbers.set(requests, [{ of: 'front', value: '100' }]);
    await run(16_000, 1_000);
    t.equal(await replicas(), 2);
    await packets('1500');
    await run(15_000, 1_000);
    t.equal(await replicas(), 3);
    await run(10_000);
    await packets('1k');
    load.numbers.set(requests, [{ of: 'front', value: '200' }]);
    await run(15_000, 1_000);
    t.equal(await replicas(), 6);
    t.strictSame(
      (await autoscaler()).status?.currentMetrics.map(({ pods: one, object, containerResource }) =>
        one ? one.current : (object?.current ?? containerResource?.current),
      ),
      [{ averageValue: '1k' }, { value: '200' }, { averageValue: '34m' }],
    );
  },
);

t.test('an HPA stops scaling with AmbiguousSelector while another HPA selects the same pods', async (t) => {
  const { load, client, replicas, run, condition, autoscaler } = await environment(t, {});
  const { spec } = await autoscaler();
  await client.resource(horizontalPodAutoscalers).create({
    apiVersion: 'autoscaling/v2',
    kind: 'HorizontalPodAutoscaler',
    metadata: { namespace: 'default', name: 'second' },
    spec,
  });
  load.cpuMillis = 500;
  await run(16_000, 1_000);
  t.equal(await condition('ScalingActive'), 'False AmbiguousSelector');
  await client.resource(horizontalPodAutoscalers).delete({ namespace: 'default', name: 'second' });
  await run(16_000, 1_000);
  t.ok(((await replicas()) ?? 0) > 2);
});

t.test(
  'with minReplicas 0 the HPA scales to zero and back, but leaves a target that a person scaled to zero',
  async (t) => {
    const external = { metric: { name: 'queue' }, target: { type: 'AverageValue', averageValue: '10' } };
    const behavior = { scaleDown: { stabilizationWindowSeconds: 0 } };
    const spec = { minReplicas: 0, metrics: [{ type: 'External', external }], behavior };
    const { load, client, replicas, run, condition } = await environment(t, spec);
    const stateWith = async (value: string): Promise<string> => {
      load.numbers.set('queue', [{ of: '', value }]);
      await run(35_000, 1_000);
      return `${await replicas()} ${await condition('ScaledToZero')}`;
    };
    t.equal(await stateWith('0'), '0 True ScaledToZero');
    t.equal(await stateWith('30'), '3 False NotScaledToZero');
    await client
      .resource(deployments)
      .patch(at, { type: 'application/merge-patch+json', body: { spec: { replicas: 0 } } });
    t.equal(await stateWith('30'), '0 False NotScaledToZero');
  },
);
