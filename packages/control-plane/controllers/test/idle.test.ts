/**
 * Tests that the controllers write nothing in an idle cluster with various workloads, so that heartbeats are the only
 * writes.
 */
import {
  type DaemonSet,
  type Deployment,
  type PodDisruptionBudget,
  type ResourceQuota,
  type Service,
  type StatefulSet,
  type autoscalingV2,
  daemonSets,
  deployments,
  horizontalPodAutoscalers,
  podDisruptionBudgets,
  pods,
  resourceQuotas,
  services,
  statefulSets,
} from '@flotilla/api';
import t from 'tap';
import { createEnvironment } from './support/histories/environment.ts';

const reads = new Set(['get', 'list', 'watch']);

t.test('in an idle cluster with all controllers running, Lease renewals are the only writes', async (t) => {
  const environment = await createEnvironment({ seed: 1, controllers: ['*'], nodes: 10, leaseDurationSeconds: 40 });
  t.teardown(() => environment.close());
  const { client, clock, load, server } = environment;
  const at = (name: string) => ({ namespace: 'default', name });
  const selected = (app: string) => ({
    selector: { matchLabels: { app } },
    template: {
      metadata: { name: '', labels: { app } },
      spec: { containers: [{ name: 'a', image: 'a', resources: { requests: { cpu: '100m' } } }] },
    },
  });
  load.cpuMillis = 50 * 40;
  const apps = { apiVersion: 'apps/v1' };
  const web: Deployment = {
    ...apps,
    kind: 'Deployment',
    metadata: at('web'),
    spec: { ...selected('web'), replicas: 40, strategy: {} },
  };
  const db: StatefulSet = {
    ...apps,
    kind: 'StatefulSet',
    metadata: at('db'),
    spec: { ...selected('db'), replicas: 5, serviceName: 'db', updateStrategy: {} },
  };
  const agent: DaemonSet = {
    ...apps,
    kind: 'DaemonSet',
    metadata: at('agent'),
    spec: { ...selected('agent'), updateStrategy: {} },
  };
  const service: Service = {
    apiVersion: 'v1',
    kind: 'Service',
    metadata: at('web'),
    spec: { selector: { app: 'web' }, ports: [{ port: 80 }] },
  };
  const budget: PodDisruptionBudget = {
    apiVersion: 'policy/v1',
    kind: 'PodDisruptionBudget',
    metadata: at('web'),
    spec: { selector: { matchLabels: { app: 'web' } }, minAvailable: '50%' },
  };
  const autoscaler: autoscalingV2.HorizontalPodAutoscaler = {
    apiVersion: 'autoscaling/v2',
    kind: 'HorizontalPodAutoscaler',
    metadata: at('web'),
    spec: {
      scaleTargetRef: { apiVersion: 'apps/v1', kind: 'Deployment', name: 'web' },
      maxReplicas: 50,
      metrics: [
        { type: 'Resource', resource: { name: 'cpu', target: { type: 'Utilization', averageUtilization: 50 } } },
      ],
    },
  };
  const quota: ResourceQuota = {
    apiVersion: 'v1',
    kind: 'ResourceQuota',
    metadata: at('all'),
    spec: { hard: { pods: '100' } },
  };
  await client.resource(deployments).create(web);
  await client.resource(statefulSets).create(db);
  await client.resource(daemonSets).create(agent);
  await client.resource(services).create(service);
  await client.resource(podDisruptionBudgets).create(budget);
  await client.resource(horizontalPodAutoscalers).create(autoscaler);
  await client.resource(resourceQuotas).create(quota);
  await clock.advance(600_000);
  const { items } = await client.resource(pods).list();
  t.equal(items.filter(({ status }) => status?.phase === 'Running').length, 40 + 5 + 10);

  const written: string[] = [];
  server.intercept = ({ verb, ref }) => {
    if (!reads.has(verb)) written.push([verb, ref.resource, ref.name, ref.subresource].join(' '));
  };
  await clock.advance(600_000);
  const heartbeats = written.filter((write) => / leases /.test(write));
  t.ok(heartbeats.length > 0);
  t.same(
    [...new Set(written)].filter((write) => !/ leases /.test(write)),
    [],
  );
});
