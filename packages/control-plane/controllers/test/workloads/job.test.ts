/** Tests the Job controller: Indexed Jobs, backoff, failure and success policies, suspension and TTL. */
import { type Job, type Pod, isFinished, isTerminating, jobs, namespaces, pods, timestamp } from '@flotilla/api';
import t, { type Test } from 'tap';
import { type Cluster, clusterWith } from '../support/cluster.ts';

const at = { namespace: 'work', name: 'job' };
const indexKey = 'batch.kubernetes.io/job-completion-index';
const indexed = { completionMode: 'Indexed', completions: 3, parallelism: 3 };
const perIndex = { completionMode: 'Indexed', completions: 1, backoffLimitPerIndex: 2 };
const onExit = (action: string, code: number) => ({ action, onExitCodes: { operator: 'In', values: [code] } });

async function startJob(t: Test, spec: Partial<Job['spec']>, others: readonly string[] = []): Promise<Cluster> {
  const cluster = await clusterWith(t, ['job-controller', ...others]);
  const { client, clock } = cluster;
  await client
    .resource(namespaces)
    .create({ apiVersion: 'v1', kind: 'Namespace', metadata: { name: at.namespace }, spec: {} });
  const template = { spec: { restartPolicy: 'Never', containers: [{ name: 'a', image: 'a' }] } };
  await client
    .resource(jobs)
    .create({ apiVersion: 'batch/v1', kind: 'Job', metadata: at, spec: { template, ...spec } } as Job);
  await clock.advance(2000);
  return cluster;
}

async function change({ client, clock }: Cluster, spec: Partial<Job['spec']>): Promise<void> {
  await client.resource(jobs).patch(at, { type: 'application/merge-patch+json', body: { spec } });
  await clock.advance(2000);
}

const indexOf = ({ metadata }: Pod): number => Number(metadata.annotations?.[indexKey] ?? 0);

/** Returns the sorted completion indexes of the unfinished pods. A pod without an index is reported as 0. */
async function running(cluster: Cluster): Promise<readonly number[]> {
  return (await cluster.pods())
    .filter((pod) => !isFinished(pod))
    .map(indexOf)
    .sort((a, b) => a - b);
}

async function podOf(cluster: Cluster, index: number): Promise<Pod> {
  const pod = (await cluster.pods()).find((one) => !isFinished(one) && indexOf(one) === index);
  if (!pod) throw new Error(`no pod of index ${index} runs`);
  return pod;
}

/**
 * Marks the pod with the given completion index as finished, as a kubelet would, and then advances the clock by two
 * seconds.
 */
async function end(cluster: Cluster, { index = 0, exitCode = 0, conditions = [] as readonly object[] }): Promise<Pod> {
  const { client, clock } = cluster;
  const pod = await podOf(cluster, index);
  const state = { terminated: { exitCode, finishedAt: timestamp(clock.wallMs()) } };
  const containerStatuses = [{ name: 'a', image: 'a', imageID: '', ready: false, restartCount: 0, state }];
  const status = { phase: exitCode === 0 ? 'Succeeded' : 'Failed', containerStatuses, conditions };
  await client.resource(pods).updateStatus({ ...pod, status } as Pod);
  await clock.advance(2000);
  return pod;
}

async function remove({ client, clock }: Cluster, { metadata }: Pod): Promise<void> {
  await client.resource(pods).delete(metadata);
  await clock.advance(1000);
}

async function statusOf({ client }: Cluster): Promise<Job['status']> {
  return (await client.resource(jobs).get(at)).status;
}

/** Returns the Job's conditions whose status is True, each as `type reason`. */
async function conditionsOf(cluster: Cluster): Promise<readonly string[]> {
  const conditions = (await statusOf(cluster))?.conditions ?? [];
  return conditions.filter(({ status }) => status === 'True').map(({ type, reason }) => `${type} ${reason}`);
}

const failedFor = (reason: string): readonly string[] => [`FailureTarget ${reason}`, `Failed ${reason}`];

t.test('an Indexed Job runs the lowest indexes first, and retries each index until it succeeds', async (t) => {
  const cluster = await startJob(t, { ...indexed, parallelism: 2 });
  t.same(await running(cluster), [0, 1]);
  t.match((await podOf(cluster, 1)).spec, {
    hostname: 'job-1',
    containers: [{ env: [{ name: 'JOB_COMPLETION_INDEX' }] }],
  });
  await end(cluster, { index: 1 });
  await end(cluster, { index: 0, exitCode: 1 });
  t.same(await running(cluster), [2]);
  await cluster.clock.advance(10_000);
  t.same(await running(cluster), [0, 2]);
  await end(cluster, { index: 0 });
  await end(cluster, { index: 2 });
  t.match(await statusOf(cluster), { completedIndexes: '0-2', succeeded: 3, failed: 1 });
  t.same(await conditionsOf(cluster), ['SuccessCriteriaMet CompletionsReached', 'Complete CompletionsReached']);
});

t.test(
  'with podReplacementPolicy Failed, a Job replaces a terminating pod only after that pod has finished',
  async (t) => {
    const cluster = await startJob(t, { ...indexed, parallelism: 2, podReplacementPolicy: 'Failed' });
    await remove(cluster, await podOf(cluster, 0));
    await end(cluster, { index: 1 });
    t.same(await running(cluster), [0, 2]);
    t.match(await statusOf(cluster), { active: 1, terminating: 1 });
    await end(cluster, { index: 0, exitCode: 137 });
    await cluster.clock.advance(10_000);
    t.same(await running(cluster), [0, 2]);
    t.match(await statusOf(cluster), { active: 2, terminating: 0, failed: 1 });
  },
);

t.test('by default, a Job counts a terminating pod as failed and replaces it', async (t) => {
  const cluster = await startJob(t, {});
  await remove(cluster, await podOf(cluster, 0));
  await cluster.clock.advance(11_000);
  t.match(await statusOf(cluster), { active: 1, failed: 1 });
});

t.test(
  'with backoffLimitPerIndex, a Job marks an index as failed at its limit and keeps running the other indexes',
  async (t) => {
    const cluster = await startJob(t, { ...indexed, backoffLimitPerIndex: 0 });
    await end(cluster, { index: 1, exitCode: 1 });
    await cluster.clock.advance(60_000);
    t.same(await running(cluster), [0, 2]);
    await end(cluster, { index: 0 });
    await end(cluster, { index: 2 });
    t.match(await statusOf(cluster), { completedIndexes: '0,2', failedIndexes: '1', failed: 1 });
    t.same(await conditionsOf(cluster), failedFor('FailedIndexes'));
  },
);

t.test('a Job fails when its number of failed indexes exceeds maxFailedIndexes', async (t) => {
  const podFailurePolicy = { rules: [onExit('FailIndex', 3)] };
  const cluster = await startJob(t, { ...indexed, backoffLimitPerIndex: 5, maxFailedIndexes: 1, podFailurePolicy });
  await end(cluster, { index: 0, exitCode: 3 });
  t.same(await conditionsOf(cluster), []);
  await end(cluster, { index: 1, exitCode: 3 });
  t.ok(isTerminating(await podOf(cluster, 2)));
  await end(cluster, { index: 2, exitCode: 137 });
  t.same(await conditionsOf(cluster), failedFor('MaxFailedIndexesExceeded'));
});

t.test('the pods that a failing Job deletes do not add to its failedIndexes', async (t) => {
  const cluster = await startJob(t, { ...indexed, backoffLimitPerIndex: 0, maxFailedIndexes: 0 });
  await end(cluster, { index: 0, exitCode: 1 });
  for (const index of await running(cluster)) await end(cluster, { index, exitCode: 137 });
  t.match((await cluster.client.resource(jobs).get(at)).status, { failed: 3, failedIndexes: /^0$/ });
});

t.test("a Job keeps the failure count of an index even if that index's failed pods are deleted", async (t) => {
  const cluster = await startJob(t, perIndex);
  await remove(cluster, await end(cluster, { exitCode: 1 }));
  await cluster.clock.advance(10_000);
  t.equal((await cluster.pods()).length, 1, 'the failed pod is gone once it is replaced');
  await remove(cluster, await end(cluster, { exitCode: 1 }));
  await cluster.clock.advance(10_000);
  t.same(await running(cluster), [], 'the second pause is longer');
  await cluster.clock.advance(10_000);
  await remove(cluster, await end(cluster, { exitCode: 1 }));
  t.match(await statusOf(cluster), { failedIndexes: '0', failed: 3 });
  t.same(await cluster.pods(), []);
});

t.test(
  "a pod failure that podFailurePolicy ignores leaves the failure count of the pod's Job index unchanged",
  async (t) => {
    const cluster = await startJob(t, { ...perIndex, podFailurePolicy: { rules: [onExit('Ignore', 2)] } });
    for (const exitCode of [1, 2]) {
      await remove(cluster, await end(cluster, { exitCode }));
      await cluster.clock.advance(30_000);
    }
    t.match((await podOf(cluster, 0)).metadata.annotations, { 'batch.kubernetes.io/job-index-failure-count': '1' });
  },
);

const deletions: Readonly<Record<string, (cluster: Cluster) => Promise<unknown>>> = {
  job: ({ client }) => client.resource(jobs).delete(at, { propagationPolicy: 'Foreground' }),
  namespace: ({ client }) => client.resource(namespaces).delete({ name: at.namespace }),
};
for (const [what, deletion] of Object.entries(deletions)) {
  t.test(
    `a failed Job pod that is waiting for its replacement does not block the deletion of its ${what}`,
    async (t) => {
      const cluster = await startJob(t, perIndex, ['garbage-collector-controller', 'namespace-controller']);
      await end(cluster, { exitCode: 1 });
      await deletion(cluster);
      await cluster.clock.advance(3000);
      t.same([await cluster.pods(), (await cluster.client.resource(jobs).list()).items], [[], []]);
    },
  );
}

t.test('a Job applies the first podFailurePolicy rule that matches a failed pod', async (t) => {
  const disrupted = { type: 'DisruptionTarget', status: 'True' };
  const rules = [{ action: 'Ignore', onPodConditions: [disrupted] }, onExit('FailJob', 42)];
  const cluster = await startJob(t, { backoffLimit: 1, podFailurePolicy: { rules } });
  await end(cluster, { exitCode: 42, conditions: [disrupted] });
  await cluster.clock.advance(10_000);
  await end(cluster, { exitCode: 1 });
  await cluster.clock.advance(20_000);
  t.match(await statusOf(cluster), { active: 1, failed: 1 });
  await end(cluster, { exitCode: 42 });
  t.same(await conditionsOf(cluster), failedFor('PodFailurePolicy'));
});

t.test('a Job completes early when its successPolicy is met, after its remaining pods have terminated', async (t) => {
  const successPolicy = { rules: [{ succeededIndexes: '1-2', succeededCount: 1 }] };
  const cluster = await startJob(t, { ...indexed, successPolicy });
  await end(cluster, { index: 0 });
  t.same(await conditionsOf(cluster), []);
  await end(cluster, { index: 2 });
  await cluster.clock.advance(2000);
  t.same(await running(cluster), []);
  t.same(await conditionsOf(cluster), ['SuccessCriteriaMet SuccessPolicy', 'Complete SuccessPolicy']);
  t.match(await statusOf(cluster), { completedIndexes: '0,2' });
  t.notOk((await statusOf(cluster))?.failed, 'the pods that were no longer needed have not failed');
});

t.test(
  'a finished Job and its pods are deleted after ttlSecondsAfterFinished, and extending the TTL delays the deletion',
  async (t) => {
    const others = ['ttl-after-finished-controller', 'garbage-collector-controller'];
    const cluster = await startJob(t, { ttlSecondsAfterFinished: 10 }, others);
    const { client, clock } = cluster;
    const counts = async () => [(await client.resource(jobs).list()).items.length, (await cluster.pods()).length];
    await clock.advance(15_000);
    await end(cluster, {});
    const body = { spec: { ttlSecondsAfterFinished: 20 } };
    await client.resource(jobs).patch(at, { type: 'application/merge-patch+json', body });
    await clock.advance(15_000);
    t.same(await counts(), [1, 1]);
    await clock.advance(6000);
    t.same(await counts(), [0, 0]);
  },
);

t.test(
  'suspending a Job deletes its active pods without counting them as failed, and resuming it recreates them',
  async (t) => {
    const cluster = await startJob(t, { ...indexed, backoffLimit: 0 });
    await end(cluster, { index: 0 });
    await change(cluster, { suspend: true });
    t.same(await running(cluster), []);
    t.same(await conditionsOf(cluster), ['Suspended JobSuspended']);
    await change(cluster, { suspend: false });
    t.same(await running(cluster), [1, 2]);
    t.same(await conditionsOf(cluster), []);
  },
);

t.test(
  'suspending a Job that has no spec.completions marks it Complete if one of its pods has already succeeded',
  async (t) => {
    const cluster = await startJob(t, { parallelism: 2 });
    await end(cluster, {});
    await change(cluster, { suspend: true });
    t.same(await conditionsOf(cluster), ['SuccessCriteriaMet CompletionsReached', 'Complete CompletionsReached']);
  },
);

t.test('a Job that completes while it is suspended gets the startTime that the API server requires', async (t) => {
  const cluster = await startJob(t, indexed);
  await end(cluster, { index: 0 });
  await change(cluster, { suspend: true });
  await change(cluster, { completions: 1, parallelism: 1 });
  t.match((await cluster.client.resource(jobs).get(at)).status, { startTime: String, completionTime: String });
});
