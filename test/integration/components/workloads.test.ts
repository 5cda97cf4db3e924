/**
 * Runs workloads on a real API server, to check that the controllers have the permissions that they need and that the
 * objects they write pass validation.
 */
import {
  type CronJob,
  type DaemonSet,
  type Job,
  type KubeObject,
  type StatefulSet,
  cronJobs,
  daemonSets,
  jobs,
  namedNodes,
  persistentVolumeClaims,
  persistentVolumes,
  podDisruptionBudgets,
  pods,
  statefulSets,
} from '@flotilla/api';
import { bindPod, createInformer, evictPod, isConflict, isNotFound, isTooManyRequests } from '@flotilla/api-client';
import { createTaskGroup } from '@flotilla/base';
import { startControllers } from '@flotilla/controllers';
import { startSimulatedNodes } from '@flotilla/simulated-nodes';
import t from 'tap';
import { startTestApiServer } from './api-server.ts';

t.test(
  'on a real API server, the controllers run a StatefulSet with volumes, a DaemonSet and a Job, and enforce a disruption budget',
  async (t) => {
    const server = await startTestApiServer();
    const admin = server.client('grpc');
    const group = createTaskGroup();
    const simulated = startSimulatedNodes({ client: admin, count: 2 });
    const controllers = await startControllers({
      client: server.client('grpc', 'system:kube-controller-manager'),
      identity: 'one',
      leaderElection: { ttlSeconds: 120 },
    });
    const waiting = createInformer(admin, pods, { fieldSelector: 'spec.nodeName=' });
    waiting.onChange({
      added(pod) {
        const [node = 'node-0'] = namedNodes(pod.spec) ?? [];
        bindPod(admin, { pod, node }).catch((error: unknown) => {
          if (!isConflict(error) && !isNotFound(error) && !group.signal.aborted) throw error;
        });
      },
    });
    waiting.start(group);
    /** Watches the named object, and resolves with it as soon as it satisfies `isSo`. */
    const until = <T extends KubeObject>(
      type: Parameters<typeof admin.resource<T>>[0],
      name: string,
      isSo: (object: T) => boolean,
    ): Promise<T> =>
      new Promise((resolve) => {
        const informer = createInformer<T>(admin, type);
        const check = (object: T): void => {
          if (object.metadata.name === name && isSo(object)) resolve(object);
        };
        informer.onChange({ added: check, updated: (_, object) => check(object) });
        informer.start(group);
      });

    const metadata = { name: 'web', namespace: 'default' };
    const selector = { matchLabels: { app: 'web' } };
    const template = {
      metadata: { name: '', labels: { app: 'web' } },
      spec: { containers: [{ name: 'a', image: 'a' }] },
    };
    const claim = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } }, storageClassName: '' };
    for (const name of ['one', 'two']) {
      const spec = {
        accessModes: ['ReadWriteOnce'],
        capacity: { storage: '1Gi' },
        hostPath: { path: `/data/${name}` },
      };
      await admin
        .resource(persistentVolumes)
        .create({ apiVersion: 'v1', kind: 'PersistentVolume', metadata: { name }, spec });
    }
    await admin.resource(statefulSets).create({
      apiVersion: 'apps/v1',
      kind: 'StatefulSet',
      metadata,
      spec: {
        replicas: 2,
        serviceName: 'web',
        selector,
        template,
        volumeClaimTemplates: [{ metadata: { name: 'data' }, spec: claim }],
      },
    } as unknown as StatefulSet);
    const budget = {
      apiVersion: 'policy/v1',
      kind: 'PodDisruptionBudget',
      metadata,
      spec: { selector, maxUnavailable: 1 },
    };
    await admin.resource(podDisruptionBudgets).create(budget);
    await until(statefulSets, 'web', ({ status }) => status?.readyReplicas === 2);
    await until(persistentVolumeClaims, 'data-web-1', ({ status }) => status?.phase === 'Bound');

    await until(podDisruptionBudgets, 'web', ({ status }) => status?.disruptionsAllowed === 1);
    // A finalizer keeps the first pod from disappearing. Otherwise its replacement might exist before the second
    // eviction, and before the PodDisruptionBudget has observed the deletion.
    const first = { namespace: 'default', name: 'web-0' };
    const hold = (finalizers: readonly string[]) =>
      admin.resource(pods).patch(first, { type: 'application/merge-patch+json', body: { metadata: { finalizers } } });
    await hold(['example.com/hold']);
    await evictPod(admin, first);
    const isRejected = await evictPod(admin, { namespace: 'default', name: 'web-1' }).then(
      () => false,
      isTooManyRequests,
    );
    t.ok(isRejected, 'one at a time');
    await until(podDisruptionBudgets, 'web', ({ status }) => status?.disruptedPods?.['web-0'] === undefined);
    await hold([]);
    await until(podDisruptionBudgets, 'web', ({ status }) => status?.disruptionsAllowed === 1);

    const other = { name: 'agent', namespace: 'default' };
    const agent = { metadata: { name: '', labels: { app: 'agent' } }, spec: template.spec };
    const daemonSpec = { selector: { matchLabels: { app: 'agent' } }, template: agent };
    await admin
      .resource(daemonSets)
      .create({ apiVersion: 'apps/v1', kind: 'DaemonSet', metadata: other, spec: daemonSpec } as unknown as DaemonSet);
    await until(daemonSets, 'agent', ({ status }) => status?.currentNumberScheduled === 2);

    const once = { ...template, metadata: { name: '' }, spec: { ...template.spec, restartPolicy: 'Never' } };
    await admin.resource(jobs).create({
      apiVersion: 'batch/v1',
      kind: 'Job',
      metadata,
      spec: { completions: 2, template: once },
    } as unknown as Job);
    const done = await until(
      jobs,
      'web',
      ({ status }) => status?.conditions?.some(({ type }) => type === 'Complete') === true,
    );
    t.equal(done.status?.succeeded, 2);
    const cron = { schedule: '* * * * *', suspend: true, jobTemplate: { spec: { template: once } } };
    await admin
      .resource(cronJobs)
      .create({ apiVersion: 'batch/v1', kind: 'CronJob', metadata, spec: cron } as unknown as CronJob);

    await controllers.close();
    await simulated.close();
    await group.close();
    await server.stop();
  },
);
