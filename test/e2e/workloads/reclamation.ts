/**
 * Tests resource reclamation (running batch pods on resources that production pods request but do not use) with real
 * pods on one node with cgroups. The capacity controller runs inside the test. This lets the test skip the hours that
 * it takes for a pod's reservation (its estimated need) to fall toward its usage. The test can also show the controller
 * a small node that one pod can fill cheaply. All other components are the cluster's own.
 */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import {
  type Container,
  type CustomResourceDefinition,
  type KubeObject,
  type Node,
  type Pod,
  type StatsSummary,
  customResourceDefinitions,
  events,
  nodes,
  pods,
} from '@flotilla/api';
import { type Transport, clientOver } from '@flotilla/api-client';
import { type Clock, systemClock } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import { autoscalerDefinition, batchAmountsIn, startCapacityController } from '@flotilla/capacity';
import type { Test } from 'tap';
import type { Cluster } from '../../support/cluster.ts';
import { apply, adminClient, isReady, kubectlOutput, listPods, pollApi, untilReady } from '../../support/objects.ts';

const smallNode = { cpu: '1', memory: '400Mi' };
const roundMs = 15_000;

function withSmallNodes(transport: Transport): Transport {
  const shrunk = (object: KubeObject, resource: string): KubeObject => {
    if (resource !== 'nodes') return object;
    const node = object as Node;
    return { ...node, status: { ...node.status, allocatable: { ...node.status?.allocatable, ...smallNode } } } as Node;
  };
  return {
    ...transport,
    async list(ref, options) {
      const list = await transport.list(ref, options);
      return { ...list, items: list.items.map((item) => shrunk(item, ref.resource)) };
    },
    async *watch(ref, options) {
      for await (const event of transport.watch(ref, options))
        yield event.type === 'BOOKMARK' ? event : { ...event, object: shrunk(event.object, ref.resource) };
    },
  };
}

/**
 * A script for the test pods that uses resources on command. If `/orders/memory-POD` exists, it allocates 200 MiB. If
 * `/orders/cpu-POD` exists, it spins on the first CPU that it may use.
 */
const obey = `cpu=$(sed -n 's/^Cpus_allowed_list:\\s*\\([0-9]*\\).*/\\1/p' /proc/self/status)
exec taskset -c $cpu perl -e 'for (;;) {
  vec($kept, 200 << 20, 8) = 1 if !$kept && -e "/orders/memory-$ENV{HOSTNAME}";
  select undef, undef, undef, 0.1 unless -e "/orders/cpu-$ENV{HOSTNAME}";
}'`;

export async function testReclamation(t: Test, cluster: Cluster): Promise<void> {
  const client = await adminClient(cluster);
  const orders = join(cluster.directory, 'orders');
  mkdirSync(orders);
  const pod = (name: string, resources: Container['resources'], priorityClassName?: string) => ({
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name, labels: { app: name } },
    spec: {
      priorityClassName,
      terminationGracePeriodSeconds: 0,
      volumes: [{ name: 'orders', hostPath: { path: orders } }],
      containers: [
        {
          name: 'main',
          image: 'none',
          command: ['sh', '-c', obey],
          resources,
          volumeMounts: [{ name: 'orders', mountPath: '/orders' }],
        },
      ],
    },
  });
  const batch = (cpu: string, memory: string) => ({
    limits: { 'kubernetes.io/batch-cpu': cpu, 'kubernetes.io/batch-memory': memory },
  });
  const order = (what: string): void => writeFileSync(join(orders, what), '');
  const cpuSeconds = async () => {
    const summary = JSON.parse(
      await kubectlOutput(cluster, 'get', '--raw', '/api/v1/nodes/node-1/proxy/stats/summary'),
    ) as StatsSummary;
    const of = (name: string) =>
      Number(summary.pods.find(({ podRef }) => podRef.name === name)?.cpu?.usageCoreNanoSeconds) / 1e9;
    return { production: of('production'), steady: of('steady') };
  };
  /**
   * Waits until the pod `name` has used `seconds` more CPU time than in `since`, and returns the total CPU times of the
   * pods `production` and `steady`.
   */
  const untilUsed = async (
    name: 'production' | 'steady',
    seconds: number,
    since?: Awaited<ReturnType<typeof cpuSeconds>>,
  ) => {
    let now = since ?? (await cpuSeconds());
    const wanted = now[name] + seconds;
    await until(`${name} has worked`, async () => (now = await cpuSeconds())[name] >= wanted, { pauseMs: 1000 });
    return now;
  };
  const untilEvicted = async (name: string, resource: string, wait = pollApi) => {
    await wait(`${name} is evicted for ${resource}`, async () => {
      const { items } = await client
        .resource(events)
        .list({ namespace: cluster.namespace, fieldSelector: 'reason=Reclaimed' });
      return items.some(
        ({ involvedObject, message = '' }) => involvedObject.name === name && message.includes(`the ${resource}`),
      );
    });
    await pollApi(`${name} is gone`, async () => !(await get(name)));
  };
  const get = async (name: string): Promise<Pod | undefined> => (await listPods(cluster, `app=${name}`))[0];
  const offer = async () => batchAmountsIn((await client.resource(nodes).list()).items[0]?.status?.allocatable);

  // Delete the pods of earlier tests in this cluster, because their requests would fill the node, which this test
  // presents to the capacity controller as very small.
  for (const { metadata } of (await client.resource(pods).list()).items)
    await client.resource(pods).delete(metadata, { gracePeriodSeconds: 0 });
  const batchClass = {
    apiVersion: 'scheduling.k8s.io/v1',
    kind: 'PriorityClass',
    metadata: { name: 'batch' },
    value: 5000,
  };
  await client.resource(customResourceDefinitions).create(autoscalerDefinition as unknown as CustomResourceDefinition);
  await apply(cluster, batchClass, pod('production', { requests: { cpu: '900m', memory: '350Mi' } }));
  await untilReady(cluster, 1, 'app=production');

  let skippedMs = 0;
  const clock: Clock = {
    ...systemClock,
    wallMs: () => systemClock.wallMs() + skippedMs,
    after: (delayMs, callback, options) => systemClock.after(delayMs === roundMs ? 1_000 : delayMs, callback, options),
  };
  const controller = startCapacityController({
    client: clientOver(withSmallNodes(client.transport), { fieldManager: 'test', fence: undefined }),
    identity: 'test',
    leaseTtlSeconds: 1_000_000,
    clock,
  });
  t.teardown(() => controller.close());
  const skipUntil = (what: string, condition: () => Promise<boolean>) =>
    pollApi(what, () => ((skippedMs += 600_000), condition()));

  const allRun = async () => (await listPods(cluster, '')).every(isReady);
  await apply(cluster, pod('steady', batch('870', '32Mi'), 'batch'));
  await pollApi('the node offers what is not requested', async () => (await offer()).memory > 0);
  t.equal((await get('steady'))?.spec.nodeName, undefined, 'a batch pod waits while production may need its request');
  await skipUntil('a batch pod runs on the CPU that production does not use', allRun);
  await apply(cluster, pod('large', batch('50', '220Mi')));
  await skipUntil('another runs on its memory', allRun);
  const files = 'memory.max cpu.max memory/memory.limit_in_bytes cpu/cpu.cfs_quota_us';
  const limits = await cluster.kubectl('exec', 'steady', '--', 'sh', '-c', `cd /sys/fs/cgroup; cat ${files}`);
  t.match(limits.stdout, /^33554432\n87000\b/, 'batch resources are limits');

  order('memory-production');
  await untilEvicted('large', 'memory');
  await pollApi('the offer has shrunk', async () => (await offer()).memory < 180 * 2 ** 20);

  order('cpu-steady');
  const alone = await untilUsed('steady', 0.1);
  order('cpu-production');
  const before = await untilUsed('production', 0.1, alone);
  const after = await untilUsed('production', 0.5, before);
  t.ok(after.steady - before.steady < (after.production - before.production) / 10, 'a batch pod is throttled', {
    before,
    after,
  });
  t.equal((await get('steady'))?.metadata.deletionTimestamp, undefined);
  await untilEvicted('steady', 'cpu', skipUntil);

  t.match(
    (await get('production'))?.status?.containerStatuses,
    [{ ready: true, restartCount: 0 }],
    'production ran throughout',
  );
  await client.resource(pods).delete({ namespace: cluster.namespace, name: 'production' });
}
