/** Invariants of the workload controllers, for the randomized history tests. */
import {
  type CronJob,
  type Job,
  type Pod,
  controllerOf,
  cronJobs,
  daemonSets,
  deployments,
  horizontalPodAutoscalers,
  jobs,
  nodes,
  pods,
  replicaSets,
  replicationControllers,
  statefulSets,
} from '@flotilla/api';
import { all, at, deletePod, differences, isReady, livingPods, merge, template, withImage } from './edits.ts';
import type { Subject } from './history.ts';

const selector = { matchLabels: { app: 'web' } };
const scaleTo = (dice: number): unknown => ({ spec: { replicas: dice % 6 } });
const relabel = async (environment: Parameters<typeof deletePod>[0], dice: number): Promise<void> => {
  const living = await all(environment, pods);
  const pod = living[dice % Math.max(1, living.length)];
  const app = dice % 2 === 0 ? 'debug' : 'web';
  if (pod) await merge(environment, pods, { metadata: { labels: { app } } }, pod.metadata);
};

const replicaSet: Subject = {
  name: 'a ReplicaSet has exactly the desired number of pods',
  controllers: ['replicaset-controller'],
  nodes: 2,
  arrange: ({ client }) =>
    client.resource(replicaSets).create({
      apiVersion: 'apps/v1',
      kind: 'ReplicaSet',
      metadata: at,
      spec: { replicas: 3, selector, template },
    }),
  edits: {
    scale: (environment, dice) => merge(environment, replicaSets, scaleTo(dice)),
    'delete a pod': deletePod,
    relabel,
  },
  async problems(environment) {
    const { metadata, spec, status } = await environment.client.resource(replicaSets).get(at);
    const owned = (await livingPods(environment)).filter((pod) => controllerOf(pod)?.uid === metadata.uid);
    const { replicas = 0 } = spec;
    const strays = (await livingPods(environment)).filter(
      (pod) => !controllerOf(pod) && pod.metadata.labels?.['app'] === 'web',
    );
    const counts = {
      pods: owned.length,
      strays: strays.length,
      ready: status?.readyReplicas ?? 0,
      replicas: status?.replicas,
    };
    return differences(counts, { pods: replicas, strays: 0, ready: replicas, replicas });
  },
};

const replicationController: Subject = {
  ...replicaSet,
  name: 'a ReplicationController has exactly the desired number of pods',
  controllers: ['replicationcontroller-controller'],
  arrange: ({ client }) =>
    client.resource(replicationControllers).create({
      apiVersion: 'v1',
      kind: 'ReplicationController',
      metadata: at,
      spec: { replicas: 3, selector: { app: 'web' }, template },
    }),
  edits: {
    scale: (environment, dice) => merge(environment, replicationControllers, scaleTo(dice)),
    'delete a pod': deletePod,
  },
  async problems(environment) {
    const { spec, status } = await environment.client.resource(replicationControllers).get(at);
    const { replicas = 0 } = spec;
    const counts = { pods: (await livingPods(environment)).length, ready: status?.readyReplicas ?? 0 };
    return differences(counts, { pods: replicas, ready: replicas });
  },
};

const deployment: Subject = {
  name: 'a Deployment converges to one active ReplicaSet, which has the latest template',
  controllers: ['deployment-controller', 'replicaset-controller'],
  nodes: 2,
  arrange: ({ client }) =>
    client.resource(deployments).create({
      apiVersion: 'apps/v1',
      kind: 'Deployment',
      metadata: at,
      spec: { replicas: 3, selector, template, strategy: {}, revisionHistoryLimit: 1 },
    }),
  edits: {
    scale: (environment, dice) => merge(environment, deployments, scaleTo(dice)),
    'new image': (environment, dice) => merge(environment, deployments, withImage(dice)),
    'pause or resume': (environment, dice) => merge(environment, deployments, { spec: { paused: dice % 3 === 0 } }),
    'delete a pod': deletePod,
  },
  async problems(environment) {
    await merge(environment, deployments, { spec: { paused: false } });
    await environment.clock.advance(60_000);
    const { spec, status } = await environment.client.resource(deployments).get(at);
    const { replicas = 0 } = spec;
    const image = spec.template.spec.containers[0]?.image;
    const sets = await all(environment, replicaSets);
    const actual = {
      images: (await livingPods(environment)).map((pod) => pod.spec.containers[0]?.image),
      sizes: sets.filter((set) => set.spec.replicas !== 0).length,
      old: Math.max(0, sets.length - 2),
      available: status?.availableReplicas ?? 0,
    };
    const wanted = { images: Array.from({ length: replicas }, () => image), sizes: replicas > 0 ? 1 : 0, old: 0 };
    return differences(actual, { ...wanted, available: replicas });
  },
};

const statefulSet: Subject = {
  name: 'a StatefulSet has one pod per ordinal, each with the latest template',
  controllers: ['statefulset-controller'],
  nodes: 2,
  arrange: ({ client }) =>
    client.resource(statefulSets).create({
      apiVersion: 'apps/v1',
      kind: 'StatefulSet',
      metadata: at,
      spec: { replicas: 3, selector, template, serviceName: 'web', updateStrategy: {}, revisionHistoryLimit: 1 },
    }),
  edits: {
    scale: (environment, dice) => merge(environment, statefulSets, scaleTo(dice)),
    'new image': (environment, dice) => merge(environment, statefulSets, withImage(dice)),
    'delete a pod': deletePod,
  },
  async problems(environment) {
    const { spec, status } = await environment.client.resource(statefulSets).get(at);
    const { replicas = 0 } = spec;
    const image = spec.template.spec.containers[0]?.image;
    const living = await livingPods(environment);
    const members = living.map(({ metadata, spec: pod }) => `${metadata.name} ${pod.containers[0]?.image}`).sort();
    const wanted = Array.from({ length: replicas }, (_, i) => `web-${i} ${image}`);
    const revisions = status?.currentRevision === status?.updateRevision;
    const actual = { members, ready: living.filter(isReady).length, updated: status?.updatedReplicas ?? 0, revisions };
    return differences(actual, { members: wanted, ready: replicas, updated: replicas, revisions: true });
  },
};

const daemonSet: Subject = {
  name: 'a DaemonSet has exactly one pod on each eligible node',
  controllers: ['daemonset-controller'],
  nodes: 4,
  arrange: ({ client }) =>
    client.resource(daemonSets).create({
      apiVersion: 'apps/v1',
      kind: 'DaemonSet',
      metadata: at,
      spec: { selector, template, updateStrategy: { type: 'RollingUpdate', rollingUpdate: { maxUnavailable: 2 } } },
    }),
  edits: {
    'new image': (environment, dice) => merge(environment, daemonSets, withImage(dice)),
    surge: (environment, dice) =>
      merge(environment, daemonSets, {
        spec: {
          updateStrategy: {
            rollingUpdate: dice % 2 === 0 ? { maxSurge: 1, maxUnavailable: 0 } : { maxSurge: 0, maxUnavailable: 1 },
          },
        },
      }),
    taint: (environment, dice) => {
      const taints = dice % 2 === 0 ? [{ key: 'own', effect: 'NoExecute' }] : [];
      return merge(environment, nodes, { spec: { taints } }, { name: `node-${dice % 4}` });
    },
    'delete a pod': deletePod,
  },
  async problems(environment) {
    const { spec, status } = await environment.client.resource(daemonSets).get(at);
    const image = spec.template.spec.containers[0]?.image;
    const eligible = (await all(environment, nodes)).filter((node) => (node.spec.taints ?? []).length === 0);
    const places = (await livingPods(environment)).map(
      (pod) => `${pod.spec.nodeName} ${pod.spec.containers[0]?.image}`,
    );
    const wanted = eligible.map(({ metadata }) => `${metadata.name} ${image}`).sort();
    const actual = { places: places.sort(), available: status?.numberAvailable ?? 0 };
    return differences(actual, { places: wanted, available: wanted.length });
  },
};

/**
 * For each API server, the uids of all pods that succeeded while they had the Job's tracking finalizer, recorded from
 * the server's writes. Surplus pods are excluded: their finalizer is removed before they are deleted, and they can
 * still succeed if the leader crashes between those two writes.
 */
const successes = new WeakMap<object, Set<string>>();

const job: Subject = {
  name: 'a Job runs exactly as many successful pods as it needs, and counts each of them once',
  controllers: ['job-controller'],
  nodes: 2,
  async arrange({ client, server }) {
    const seen = new Set<string>();
    successes.set(server, seen);
    const put = server.history.put.bind(server.history);
    server.history.put = (collection, key, object) => {
      const { status, metadata } = (object ?? {}) as Partial<Pod>;
      const isTracked = (metadata?.finalizers ?? []).length > 0;
      if (collection === '/pods' && status?.phase === 'Succeeded' && isTracked) seen.add(metadata?.uid ?? '');
      return put(collection, key, object);
    };
    await client.resource(jobs).create({
      apiVersion: 'batch/v1',
      kind: 'Job',
      metadata: at,
      spec: {
        completions: 5,
        parallelism: 2,
        backoffLimit: 100,
        template: { ...template, spec: { ...template.spec, restartPolicy: 'Never' } },
      },
    } as Job);
  },
  edits: {
    parallelism: (environment, dice) => merge(environment, jobs, { spec: { parallelism: 1 + (dice % 4) } }),
    suspend: (environment, dice) => merge(environment, jobs, { spec: { suspend: dice % 3 === 0 } }),
    'delete a pod': deletePod,
  },
  restMs: 1_500_000,
  async problems(environment) {
    await merge(environment, jobs, { spec: { suspend: false } });
    await environment.clock.advance(60_000);
    const { status } = await environment.client.resource(jobs).get(at);
    const held = (await all(environment, pods)).filter(({ metadata }) => (metadata.finalizers ?? []).length > 0).length;
    const complete = status?.conditions?.some((one) => one.type === 'Complete' && one.status === 'True');
    const actual = {
      complete,
      succeeded: status?.succeeded,
      uncounted: status?.uncountedTerminatedPods,
      held,
      active: status?.active ?? 0,
    };
    const ended = successes.get(environment.server)?.size ?? 0;
    return differences(
      { ...actual, ended },
      { complete: true, succeeded: 5, ended: 5, uncounted: {}, held: 0, active: 0 },
    );
  },
  known: [
    // Regression case: the pod cache shows that the finalizers of the succeeded pods were removed, while the Job cache
    // does not yet show the status that counts those pods.
    [
      { act: 'parallelism', dice: 3, thenMs: 100 },
      { act: 'delay a watch', dice: 2, thenMs: 4000 },
    ],
  ],
};

const cronJob: Subject = {
  name: 'a CronJob keeps creating Jobs on schedule, and limits its Job history',
  controllers: ['cronjob-controller', 'job-controller'],
  nodes: 2,
  arrange: ({ client }) =>
    client.resource(cronJobs).create({
      apiVersion: 'batch/v1',
      kind: 'CronJob',
      metadata: at,
      spec: {
        schedule: '* * * * *',
        jobTemplate: {
          metadata: { name: '' },
          spec: { template: { ...template, spec: { ...template.spec, restartPolicy: 'Never' } } },
        },
      },
    } as CronJob),
  edits: {
    'time passes': ({ clock }, dice) => clock.advance((dice % 100) * 1000),
    policy: (environment, dice) =>
      merge(environment, cronJobs, { spec: { concurrencyPolicy: ['Allow', 'Forbid', 'Replace'][dice % 3] } }),
    suspend: (environment, dice) => merge(environment, cronJobs, { spec: { suspend: dice % 2 === 0 } }),
  },
  async problems(environment) {
    await merge(environment, cronJobs, { spec: { suspend: false } });
    await environment.clock.advance(90_000);
    const { status } = await environment.client.resource(cronJobs).get(at);
    const children = await all(environment, jobs);
    const lateMs = environment.clock.wallMs() - Date.parse(status?.lastScheduleTime ?? '');
    const running = children.filter((child) => !child.status?.conditions?.some(({ type }) => type === 'Complete'));
    const actual = {
      late: lateMs >= 62_000,
      tooMany: children.length > 4,
      running: running.length,
      active: status?.active?.length ?? 0,
    };
    return differences(actual, { late: false, tooMany: false, active: running.length });
  },
};

const autoscaler: Subject = {
  name: 'a HorizontalPodAutoscaler converges to the replica count that the load requires',
  controllers: ['horizontal-pod-autoscaler-controller', 'replicaset-controller'],
  nodes: 2,
  async arrange({ client, load }) {
    load.cpuMillis = 100;
    const containers = [{ name: 'web', image: 'web:1', resources: { requests: { cpu: '100m' } } }];
    const spec = { replicas: 2, selector, template: { ...template, spec: { ...template.spec, containers } } };
    await client.resource(replicaSets).create({ apiVersion: 'apps/v1', kind: 'ReplicaSet', metadata: at, spec });
    const cpu = { name: 'cpu', target: { type: 'Utilization', averageUtilization: 50 } };
    await client.resource(horizontalPodAutoscalers).create({
      apiVersion: 'autoscaling/v2',
      kind: 'HorizontalPodAutoscaler',
      metadata: at,
      spec: {
        scaleTargetRef: { apiVersion: 'apps/v1', kind: 'ReplicaSet', name: 'web' },
        maxReplicas: 8,
        behavior: { scaleDown: { stabilizationWindowSeconds: 45 } },
        metrics: [{ type: 'Resource', resource: cpu }],
      },
    });
  },
  edits: {
    load: (environment, dice) => Promise.resolve((environment.load.cpuMillis = dice % 500)),
    scale: (environment, dice) => merge(environment, replicaSets, { spec: { replicas: 1 + (dice % 8) } }),
    'delete a pod': deletePod,
    'time passes': ({ clock }, dice) => clock.advance((dice % 90) * 1000),
  },
  restMs: 240_000,
  async problems(environment) {
    const { replicas = 0 } = (await environment.client.resource(replicaSets).get(at)).spec;
    const { status } = await environment.client.resource(horizontalPodAutoscalers).get(at);
    const ratio = Math.ceil(environment.load.cpuMillis / replicas) / 50;
    const wanted = Math.min(8, Math.max(1, Math.ceil(ratio * replicas)));
    const isNear = ratio >= 0.9 && ratio <= 1.1;
    const actual = { replicas, current: status?.currentReplicas, desired: status?.desiredReplicas };
    return differences(actual, { replicas: isNear ? replicas : wanted, current: replicas, desired: replicas });
  },
};

export const workloads: readonly Subject[] = [
  replicaSet,
  replicationController,
  deployment,
  statefulSet,
  daemonSet,
  job,
  cronJob,
  autoscaler,
];
