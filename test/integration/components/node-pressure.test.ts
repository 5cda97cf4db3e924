/**
 * Tests node-pressure eviction for memory, disk space and process ids. The tests use real pods, a small real disk, and
 * thresholds that this machine is already past.
 */
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  type Container,
  type Node,
  type Pod,
  cleansClaimAnnotation,
  events,
  localProvisioner,
  nodes,
  persistentVolumeClaims,
  persistentVolumes,
  provisionedByAnnotation,
  resumeClaimAnnotation,
} from '@flotilla/api';
import { until } from '@flotilla/base/test/support/until';
import { type EvictionSettings, evictionSettings } from '@flotilla/kubelet';
import { type KubeletBench, isReady, main, openKubelet, sh } from '@flotilla/kubelet/test/support/kubelet-bench';
import t, { type Test } from 'tap';
import { mergePatch, patchStatus } from '@flotilla/api-client/test/support/objects';
import { listTrash, moveToTrash } from '@flotilla/linux';
import { mountSmallDisk, needsMount } from '../../chaos/testbed/small-disk.ts';

t.jobs = 7;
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
  const bench = await startsToLack(t, 'pid.available<9999999', [
    { ...main(sh('exec sleep 3600')), name: 'few' },
    crowd,
  ]);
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

const mebibytes = (count: number): Buffer => Buffer.alloc(count * 2 ** 20);
const needsDisk = { ...linux, skip: needsMount() };

/**
 * Starts a kubelet on a disk of 128 MiB with a threshold of 64 MiB. The claim `hog` is empty, `db` has 30 MiB, and each
 * has a running pod.
 * @param trash maps the `NAMESPACE_CLAIM` of each entry, which has 5 MiB, to its age in hours
 */
async function openVolumeDisk(t: Test, trash: Readonly<Record<string, number>> = {}) {
  const dataDirectory = mkdtempSync(join(tmpdir(), 'flotilla-node-pressure-'));
  const disk = mountSmallDisk(dataDirectory, 128);
  t.teardown(() => {
    disk.unmount();
    rmSync(dataDirectory, { recursive: true, force: true });
  });
  const root = join(dataDirectory, 'volumes');
  const write = (directory: string, size: number, file = 'file'): string => {
    mkdirSync(join(root, directory), { recursive: true });
    writeFileSync(join(root, directory, file), mebibytes(size));
    return join(root, directory);
  };
  for (const [claim, hours] of Object.entries(trash))
    await moveToTrash(write(`pv_${claim}`, 5), '{}', Date.now() - hours * 3_600_000);
  const ages = listTrash(root).map(({ directory, trashedAtMs }) => [directory, Date.now() - trashedAtMs]);
  if (ages.length > 0) writeFileSync(join(root, '.trash-ages'), JSON.stringify(Object.fromEntries(ages)));
  const paths = { db: write('db_default_db', 30), hog: write('hog_default_hog', 0) };
  const bench = await openKubelet(t, {
    dataDirectory,
    sharedVolumeDirectory: root,
    eviction: below('nodefs.available<50%'),
  });
  const using = (claimName: string, script = 'exec sleep 3600') => ({
    volumes: [{ name: 'data', persistentVolumeClaim: { claimName } }],
    containers: [main(sh(script), { volumeMounts: [{ name: 'data', mountPath: '/data' }] })],
  });
  for (const [name, path] of Object.entries(paths)) {
    const [accessModes, capacity, metadata] = [['ReadWriteOnce'], { storage: '1Mi' }, { namespace: 'default', name }];
    await bench.client.resource(persistentVolumes).create({
      apiVersion: 'v1',
      kind: 'PersistentVolume',
      metadata: { name, annotations: { [provisionedByAnnotation]: localProvisioner } },
      spec: { accessModes, capacity, hostPath: { path } },
    });
    await bench.client.resource(persistentVolumeClaims).create({
      apiVersion: 'v1',
      kind: 'PersistentVolumeClaim',
      metadata,
      spec: { accessModes, resources: { requests: capacity }, volumeName: name },
    });
    await patchStatus(bench.client, persistentVolumeClaims, metadata, { phase: 'Bound' });
    await bench.createPod(name, using(name));
    await bench.podUntil(name, isReady);
  }
  // The kubelet writes its reserve of 4 MiB after it has measured the volumes for the first time.
  await until(() => existsSync(join(dataDirectory, 'cleanup-reserve')));
  return { bench, root, write, using };
}

t.test(
  'a short disk costs only as much trash as is needed: first that of the filling namespace, then the oldest',
  needsDisk,
  async (t) => {
    const { bench, root, write } = await openVolumeDisk(t, {
      shop_expired: 73,
      shop_old: 71,
      shop_new: 2,
      default_own: 1,
    });
    const unreferenced = write('pv_default_unreferenced', 0);
    write('hog_default_hog', 22);
    const purged = await until(async () => {
      const { items } = await bench.client.resource(events).list({ namespace: 'default' });
      const purges = items
        .filter(({ reason }) => reason === 'TrashPurged')
        .sort((a, b) => Number(a.metadata.resourceVersion) - Number(b.metadata.resourceVersion));
      return purges.length >= 3 && purges.map(({ message = '' }) => /claim (\S+)/.exec(message)?.[1]);
    });
    t.strictSame(purged, ['shop/expired', 'default/own', 'shop/old']);
    t.match(listTrash(root), [{ directory: /shop_new$/ }]);
    t.ok(existsSync(unreferenced));
    await t.resolves(bench.podUntil('hog', isReady));
  },
);

t.test('a claim that fills the disk stops only its own pods, until it is resumed', needsDisk, async (t) => {
  const { bench, write, using } = await openVolumeDisk(t);
  const path = write('hog_default_hog', 40);
  t.match((await bench.podUntil('hog', isEvicted)).status?.message, /^Claim default\/hog has filled the disk/);
  await bench.createPod('next', using('hog'));
  await bench.podUntil('next', ({ status }) =>
    status?.containerStatuses?.[0]?.state?.waiting?.message?.includes('volume resume hog'),
  );
  const resume = mergePatch({ metadata: { annotations: { [resumeClaimAnnotation]: '1' } } });
  await bench.client.resource(persistentVolumeClaims).patch({ namespace: 'default', name: 'hog' }, resume);
  for (const name of ['next', 'db']) await bench.podUntil(name, isReady);
  await nodeUntil(bench, 'DiskPressure', 'False');
  t.ok(existsSync(join(path, 'file')));
});

t.test(
  'a cleanup pod can delete the files of a claim that has taken the last byte of the disk',
  needsDisk,
  async (t) => {
    const { bench, root, write, using } = await openVolumeDisk(t);
    t.throws(() => write('hog_default_hog', 100), { code: 'ENOSPC' });
    await bench.podUntil('hog', isEvicted);
    await nodeUntil(bench, 'DiskPressure', 'True');
    t.throws(() => write('hog_default_hog', 1, 'rest'), { code: 'ENOSPC' });
    await bench.createPod(
      'clean',
      { ...using('hog', 'rm data/file'), restartPolicy: 'Never' },
      { annotations: { [cleansClaimAnnotation]: 'true' } },
    );
    await bench.podUntil('clean', ({ status }) => status?.phase === 'Succeeded');
    await until(() => !existsSync(join(root, '.suspended_hog_default_hog')));
    await t.resolves(bench.podUntil('db', isReady));
  },
);
