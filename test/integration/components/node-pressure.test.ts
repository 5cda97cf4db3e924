/**
 * Tests node-pressure eviction for memory, disk space and process ids. The tests use real pods, a small real disk, and
 * thresholds that this machine is already past.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Container, type Node, type Pod, events, nodes } from '@flotilla/api';
import { until } from '@flotilla/base/test/support/until';
import { type EvictionSettings, evictionSettings } from '@flotilla/kubelet';
import { type KubeletBench, isReady, main, openKubelet, sh } from '@flotilla/kubelet/test/support/kubelet-bench';
import t from 'tap';
import { mountSmallDisk, needsMount } from '../../chaos/testbed/small-disk.ts';

t.jobs = 4;
const linux = { skip: process.platform !== 'linux' && 'needs Linux', buffered: true };

function below(threshold: string): EvictionSettings {
  return evictionSettings({
    'eviction-hard': [threshold],
    'eviction-soft': [],
    'eviction-soft-grace-period': [],
    'eviction-minimum-reclaim': [],
    'eviction-max-pod-grace-period': 0,
    'eviction-pressure-transition-period': '0s',
  });
}

const isEvicted = ({ status }: Pod): boolean => status?.phase === 'Failed' && status.reason === 'Evicted';

async function nodeUntil(bench: KubeletBench, type: string, status: string): Promise<Node> {
  return until(async () => {
    const node = await bench.client.resource(nodes).get({ name: 'node-1' });
    return node.status?.conditions?.some((one) => one.type === type && one.status === status) && node;
  });
}

/**
 * Starts the given pods, and then restarts the kubelet with an eviction threshold that this machine is already past.
 * The restart is needed so that the pods are running before the pressure begins.
 */
async function startsToLack(t: Parameters<typeof openKubelet>[0], threshold: string, pods: readonly Container[]) {
  const bench = await openKubelet(t, { stopPodsOnClose: false });
  await bench.createPod('needed', { containers: [main(sh('exec sleep 3600'))], ...critical });
  await bench.podUntil('needed', isReady);
  for (const container of pods) await bench.createPod(container.name, { containers: [container] });
  for (const { name } of pods) await bench.podUntil(name, isReady);
  await bench.kubelet.close();
  await bench.start({ stopPodsOnClose: true, eviction: below(threshold) });
  return bench;
}

/**
 * The priority of a critical pod. Such a pod is never evicted, so the node stays under the pressure that the test has
 * set up.
 */
const critical = { priority: 2_000_000_000 };

t.test(
  'under memory pressure, the kubelet first evicts pods that use kubernetes.io/batch-memory, then a pod that exceeds its memory request',
  linux,
  async (t) => {
    const greedy = { ...main(sh('sleep 3600 & sleep 3600')), name: 'greedy' };
    const lent = {
      ...main(sh('exec sleep 3600')),
      name: 'lent',
      resources: { limits: { 'kubernetes.io/batch-memory': '64Mi' } },
    };
    const bench = await startsToLack(t, 'memory.available<99%', [greedy, lent]);
    const [pod, batch] = [await bench.podUntil('greedy', isEvicted), await bench.podUntil('lent', isEvicted)];
    t.ok(Number(batch.metadata.resourceVersion) < Number(pod.metadata.resourceVersion), 'a batch pod goes first');
    t.match(
      pod.status?.message,
      /^The node was low on resource: memory\. Threshold quantity: \w+, available: \w+\. Container greedy was using \w+, request is 0, has larger consumption of memory\. $/,
    );
    t.match(
      pod.status?.conditions?.find(({ type }) => type === 'DisruptionTarget'),
      { status: 'True', reason: 'TerminationByKubelet' },
    );
    await nodeUntil(bench, 'MemoryPressure', 'True');
    await bench.createPod('late', { containers: [main(sh('exec sleep 3600'))] });
    const late = await bench.podUntil('late', isEvicted);
    t.equal(late.status?.message, 'The node had condition: [MemoryPressure]. ');
    const needed = await bench.pod('needed');
    t.ok(needed && isReady(needed), 'a critical pod stays');
    const told = (await bench.client.resource(events).list({ namespace: 'default' })).items.map(({ reason }) => reason);
    t.ok(told.includes('EvictionThresholdMet'));
  },
);

t.test(
  'under disk pressure, the kubelet evicts the pod that filled the disk, and the node recovers',
  { ...linux, skip: needsMount() },
  async (t) => {
    const dataDirectory = mkdtempSync(join(tmpdir(), 'flotilla-node-pressure-'));
    const disk = mountSmallDisk(dataDirectory, 64);
    t.teardown(() => {
      disk.unmount();
      rmSync(dataDirectory, { recursive: true, force: true });
    });
    const bench = await openKubelet(t, { dataDirectory, eviction: below('nodefs.available<50%') });
    const volume = { volumes: [{ name: 'data', emptyDir: {} }] };
    const volumeMounts = [{ name: 'data', mountPath: '/data' }];
    const fill = (megabytes: number) => sh(`head -c ${megabytes}000000 /dev/zero > data/file; exec sleep 3600`);
    await bench.createPod('modest', { ...volume, containers: [main(fill(1), { volumeMounts })] });
    await bench.podUntil('modest', isReady);
    await bench.createPod('hoarder', { ...volume, containers: [main(fill(45), { volumeMounts })] });
    const pod = await bench.podUntil('hoarder', isEvicted);
    t.match(pod.status?.message, /^The node was low on resource: ephemeral-storage\. Threshold quantity: 32Mi, /);
    await nodeUntil(bench, 'DiskPressure', 'False');
    const modest = await bench.pod('modest');
    t.ok(modest && isReady(modest));
  },
);

t.test('under PID pressure, the kubelet first evicts the pod with the most processes', linux, async (t) => {
  const crowd = { ...main(sh('for i in 1 2 3 4 5; do sleep 3600 & done; wait')), name: 'crowd' };
  const bench = await startsToLack(t, 'pid.available<100%', [{ ...main(sh('exec sleep 3600')), name: 'few' }, crowd]);
  const pod = await bench.podUntil('crowd', isEvicted);
  t.match(pod.status?.message, /^The node was low on resource: pids\. Threshold quantity: \d+, available: \d+\. $/);
  const few = await bench.podUntil('few', isEvicted);
  const endOf = ({ status }: Pod): string => status?.containerStatuses?.[0]?.state?.terminated?.finishedAt ?? '';
  t.ok(endOf(pod) <= endOf(few), 'and then the others');
  await nodeUntil(bench, 'PIDPressure', 'True');
});

t.test(
  'the kubelet evicts pods that exceed an emptyDir sizeLimit or their ephemeral-storage limit',
  linux,
  async (t) => {
    const bench = await openKubelet(t);
    const volumeMounts = [{ name: 'data', mountPath: '/data' }];
    const write = (path: string) => sh(`head -c 3000000 /dev/zero > ${path}; exec sleep 3600`);
    await bench.createPod('volume', {
      volumes: [{ name: 'data', emptyDir: { sizeLimit: '1Mi' } }],
      containers: [main(write('data/file'), { volumeMounts })],
    });
    const resources = { limits: { 'ephemeral-storage': '2Mi' } };
    await bench.createPod('container', { containers: [main(write('file'), { resources })] });
    await bench.createPod('frugal', { containers: [main(sh('exec sleep 3600'), { resources })] });
    const volume = await bench.podUntil('volume', isEvicted);
    t.equal(volume.status?.message, 'Usage of EmptyDir volume "data" exceeds the limit "1Mi". ');
    const container = await bench.podUntil('container', isEvicted);
    t.equal(container.status?.message, 'Pod ephemeral local storage usage exceeds the total limit of containers 2Mi. ');
    const frugal = await bench.pod('frugal');
    t.ok(frugal && isReady(frugal));
  },
);
