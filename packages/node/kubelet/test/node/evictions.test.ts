/** Tests what the kubelet frees, evicts, suspends and rejects when the node runs short. */
import { existsSync, readFileSync, readdirSync, statSync } from 'node:fs';
import { cleansClaimAnnotation, type Pod } from '@flotilla/api';
import { parseOptions } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import { DiskGuard, type DiskRelief } from '../../dist/eviction/disk-guard.js';
import { createEvictions } from '../../dist/eviction/evictions.js';
import { GrowthHistory } from '../../dist/eviction/growth.js';
import { findLevels, isSameDisk, type DiskResource } from '../../dist/eviction/levels.js';
import { evictionOrder, type PodUse } from '../../dist/eviction/order.js';
import { Pressure } from '../../dist/eviction/pressure.js';
import { observeEvictionSignals, type StarvedResource } from '../../dist/eviction/signals.js';
import { brokenLimit, hasStorageLimit } from '../../dist/eviction/storage-limits.js';
import { evictionSettings, type EvictionFlags } from '../../dist/eviction/thresholds.js';
import { kubeletOptions } from '../../dist/options.js';
import { podIdentityOf } from '../../dist/pod/pod-identity.js';
import type { DiskUsage } from '../../dist/stats/machine-usage.js';
import { openSuspensions } from '../../dist/volume/suspensions.js';
import { listVolumeDirectories } from '../../dist/volume/volume-files.js';
import { fake, podWith, staticPod, type PodSketch, type Sketch } from '../support/fakes.ts';
import { transcriptTests, type Scene } from '../support/transcript.ts';

const test = transcriptTests(import.meta.url);

const settingsOf = (flags: Partial<EvictionFlags>) =>
  evictionSettings({ ...parseOptions(kubeletOptions, { argv: [], env: {} }), ...flags });
const cleanupPod = {
  name: 'cleanup',
  restartPolicy: 'Never',
  metadata: { annotations: { [cleansClaimAnnotation]: 'true' } },
  volumes: [{ persistentVolumeClaim: { claimName: 'data' } }],
};
const criticalPod = { name: 'critical', priority: 2_000_000_000 };
const emptyDisk = { device: 1, capacity: 1000, used: 0, available: 1000, inodes: 1000, inodesFree: 1000 };

/** Each pod has two containers. Those of the n-th pod use n KiB, n processes and n inodes each. */
function openEvictions(
  s: Scene,
  flags: Partial<EvictionFlags>,
  sketches: readonly PodSketch[] = [{ name: 'small' }, { name: 'large' }, criticalPod],
  diskGuard?: Sketch<DiskGuard>,
) {
  const pods = new Set(sketches.map(podWith));
  const containers = [...pods].flatMap((pod, index) =>
    ['other', 'main'].map((name) => ({
      id: String(index + 1),
      name,
      pod: podIdentityOf(pod),
      workingSetBytes: 1024 * (index + 1),
      processes: index + 1,
    })),
  );
  const totals = {
    machine: { memory: { capacity: 8192, available: 1024 }, processes: { max: 4000, current: 3000 } },
    disk: emptyDisk,
    imageDisk: emptyDisk,
  };
  const evictions = createEvictions(
    fake({
      ...s.context,
      ...s.spies('changed', 'freeDisk', 'onPressureEviction'),
      diskGuard,
      settings: settingsOf({ 'eviction-hard': [], 'eviction-pressure-transition-period': '0s', ...flags }),
      usage: { totals: s.stub('totals', () => totals), read: s.spy('read usage', () => ({ containers })) },
      disk: {
        podsDirectory: s.path(),
        logsDirectory: s.path(),
        stats: {
          processesOf: () => [],
          writableLayer: ({ container_id: id }) => ({ bytes: 1024 * Number(id), inodes: 100 * Number(id) }),
        },
      },
      pods: () => [...pods],
      evict: s.spy('evict', (pod: Pod) => pods.delete(pod)),
    }),
  );
  evictions.start(s.group);
  /** Lets the loop finish its disk reads between the steps of the clock. */
  const pass = async (seconds: number) => {
    for (let second = 0; second <= seconds; second++) {
      await s.clock.advance(second === 0 ? 0 : 1000);
      await until(() => s.clock.pending > 0);
    }
  };
  return { evictions, totals, pass };
}

for (const threshold of [
  'memory.available<25%',
  'pid.available<2000',
  'nodefs.available<2Ki',
  'imagefs.inodesFree<2000',
]) {
  test(`${threshold} evicts the largest pod first, and never a critical pod`, async (s) => {
    const { evictions, pass } = openEvictions(s, { 'eviction-hard': [threshold] });
    await pass(3);
    await s.table((sketch: PodSketch) => evictions.rejectionOf(podWith(sketch)), {
      BestEffort: {},
      Burstable: { main: { resources: { requests: { cpu: '1' } } } },
      tolerant: {
        tolerations: [{ key: 'node.kubernetes.io/memory-pressure', operator: 'Exists', effect: 'NoSchedule' }],
      },
      started: { status: { startTime: 'earlier' } },
      static: staticPod,
      cleanup: cleanupPod,
    });
  });
}

test('a soft threshold evicts after its period, and a stuck pod blocks the loop for only 30 s', async (s) => {
  const { evictions, totals, pass } = openEvictions(s, {
    'eviction-soft': ['memory.available<2Ki'],
    'eviction-soft-grace-period': ['memory.available=10s'],
    'eviction-max-pod-grace-period': 7,
  });
  s.holdNext('evict', 1e6);
  await pass(10);
  totals.machine.memory.available = 2048;
  s.failNext('totals');
  await pass(75);
  s.note('conditions', evictions.conditions);
});

test('a pod that exceeds its own storage limit is evicted without pressure', async (s) => {
  const limit = (amount: string) => ({ main: { resources: { limits: { 'ephemeral-storage': amount } } } });
  await openEvictions(s, {}, [
    { name: 'exact', ...limit('2Ki') },
    { name: 'over', ...limit('2Ki') },
    { ...criticalPod, ...limit('1') },
    { name: 'done', status: { phase: 'Failed' }, ...limit('1') },
    { name: 'free' },
  ]).pass(1);
  await s.table(
    (sizeLimit?: string) => {
      const pod = podWith({ volumes: [{}, { name: 'v', emptyDir: { sizeLimit } }] });
      return [
        hasStorageLimit(pod),
        brokenLimit(
          pod,
          fake({ total: {}, containers: new Map(), emptyDirs: new Map([['v', { bytes: 1001, inodes: 1 }]]) }),
        ),
      ];
    },
    [undefined, '0', '1000'],
  );
});

test('eviction leaves a disk to the disk guard, and serves the guard', async (s) => {
  let relief = fake<DiskRelief>({});
  const { evictions, pass } = openEvictions(
    s,
    { 'eviction-hard': ['nodefs.available<2Ki', 'imagefs.available<2Ki'] },
    undefined,
    { handles: () => true, run: async (given) => (relief = given), ...s.spies('releaseReserve') },
  );
  await pass(0);
  await s.table(
    (resource: DiskResource) => relief.findLargestPod(resource).then((use) => [use?.pod, use?.used]),
    ['bytes', 'inodes'],
  );
  s.failNext('freeDisk');
  await s.show('remove images', relief.removeUnusedImages);
  await s.show('image disk', relief.readImageDisk);
  await s.show('evict', () => relief.evict(podWith(), 'full'));
  await s.show('admit a cleanup pod', () => evictions.rejectionOf(podWith(cleanupPod)));
});

test('signals and levels leave out what a disk does not report', async (s) => {
  const { thresholds } = settingsOf({});
  await s.variants(
    (disk: Partial<DiskUsage>) => {
      const usage = { ...emptyDisk, ...disk };
      return {
        signals: Object.keys(observeEvictionSignals(fake({ machine: {}, disk: usage, imageDisk: usage }))).join(),
        levels: [false, true].map((hasImages) => findLevels(usage, thresholds, { hasImages })),
      };
    },
    { usual: {}, 'no size': { capacity: 0 }, 'no inodes': { inodes: 0 } },
  );
  await s.table(
    ([device, own, other]: number[]) =>
      isSameDisk(fake({ device: 1, available: own }), fake<DiskUsage>({ device, available: other })),
    { 'same device': [1, 5, 6], 'same free space': [2, 5, 5], 'both full': [2, 0, 0], different: [2, 5, 6] },
  );
});

test('a threshold is parsed, disabled or rejected', async (s) => {
  await s.table(
    (amount: string) => settingsOf({ 'eviction-hard': [`pid.available<${amount}`] }).thresholds,
    ['0', '-1', '%', '-1%', '0%', '99%', '100%', '101%'],
  );
  await s.show('bad period', () => settingsOf({ 'eviction-soft-grace-period': ['pid.available=x', 'x=1s'] }));
});

test('memory is reclaimed before other resources', (s) => {
  const all = settingsOf({ 'eviction-hard': ['pid.available<9', 'memory.available<9'] });
  const low = { available: 0, capacity: 10 };
  s.note(
    'most urgent first',
    new Pressure(all).observe({ 'pid.available': low, 'memory.available': low }, 0).due.map(({ signal }) => signal),
  );
});

test('batch pods go first only under memory pressure', (s) => {
  const uses = [
    { pod: podWith({ name: 'idle' }), used: 0 },
    {
      pod: podWith({
        name: 'batch',
        priority: 2,
        main: { resources: { requests: { 'kubernetes.io/batch-cpu': '1' } } },
      }),
      used: 1,
    },
    { pod: podWith({ priority: 1 }), used: 9 },
  ];
  return s.table(
    (resource: StarvedResource) => evictionOrder(uses, resource).map(({ pod }) => pod),
    ['memory', 'inodes', 'pids'],
  );
});

/** Simulates a disk of 1,000 MB with a threshold of 100 MB. */
function openGuard(s: Scene, largest?: PodUse) {
  const root = s.path();
  const sizeOf = (path: string) =>
    existsSync(`${path}/size`) ? Number(readFileSync(`${path}/size`, 'utf8')) * 1e6 : 0;
  const readDisk = () => ({
    ...emptyDisk,
    capacity: 1e9,
    available: readdirSync(root).reduce((rest, name) => rest - sizeOf(s.path(name)), 1e9),
  });
  const suspensions = openSuspensions(root);
  const guard = new DiskGuard(
    fake({
      ...s.context,
      root,
      readDisk,
      suspensions,
      trashMs: 60_000,
      reserveFile: s.path('reserve'),
      thresholds: settingsOf({ 'eviction-hard': ['nodefs.available<10%'] }).thresholds,
      listDirectories: () => listVolumeDirectories(root).toSorted(),
      measure: s.stub('measure', async (path: string) => sizeOf(path)),
      podsUsing: () => [{}, cleanupPod, criticalPod].map(podWith),
    }),
  );
  const relief = fake<DiskRelief>({
    ...s.spies('removeUnusedImages'),
    evict: (pod) => s.note('  evict', pod),
    readImageDisk: s.spy('sample', readDisk),
    findLargestPod: s.spy('findLargestPod', () => largest),
  });
  const state = () => ({
    handles: guard.handles(readDisk()),
    spare: guard.readSpare().bytes / 1e6,
    files: readdirSync(root)
      .filter((name) => name !== '.trash-ages')
      .sort()
      .join(' '),
  });
  const resize = (sizes: Record<string, number>) =>
    Object.entries(sizes).forEach(([name, size]) => s.write(`${name}/size`, String(size)));
  const check = (sizes: Record<string, number>) => {
    resize(sizes);
    return guard.check(relief, s.signal).then(state);
  };
  return {
    guard,
    relief,
    suspensions,
    state,
    resize,
    check,
    trashed: (name: string, ageMs: number) => `.trash_${s.clock.wallMs() - ageMs}_${name}`,
  };
}

test('the claim that fills the disk is suspended until the disk has recovered', async (s) => {
  const { check, guard, suspensions } = openGuard(s);
  await s.table(check, [{}, { pv_a_db: 100, pv_b_log: 0 }, { pv_b_log: 800 }, { pv_b_log: 850 }, {}]);
  s.note('handles another disk', guard.handles({ ...emptyDisk, device: 2, available: 50 }));
  await s.step('resume', () => suspensions.set('pv_b_log', 'resumed'));
  await s.step('release the reserve', () => guard.releaseReserve());
  await s.table(check, [{}, { pv_b_log: 890 }, { pv_b_log: 795 }, { pv_b_log: 700 }]);
  s.note('reserve', statSync(s.path('reserve')).size);
});

for (const used of [1, 900e6]) {
  test(`the trash is purged by age, or first for the namespace of a pod that fills the disk (${used} bytes)`, async (s) => {
    const { check, trashed } = openGuard(s, { pod: podWith(), used });
    s.write('.trash-ages', JSON.stringify({ [trashed('pv_a_expired', 60_000)]: 60_000 }));
    await s.table(check, [
      { [trashed('pv_a_expired', 60_000)]: 1, [trashed('pv_a_old', 2)]: 50, [trashed('pv_shop_new', 1)]: 50 },
      { layers: 820 },
      { layers: 950 },
    ]);
  });
}

test('the disk guard leaves a shortage to eviction while its own checks fail', async (s) => {
  const { guard, relief, resize, state } = openGuard(s);
  resize({ pv_a_db: 1, layers: 950 });
  s.note('unchecked', state());
  s.failNext('sample');
  s.failNext('measure');
  await s.step('start', () => s.group.run('guard', (signal) => guard.run(relief, signal)));
  s.note('failed', state());
  await s.clock.advance(13_000);
  s.note('nobody to blame', state());
  await s.step('more is written', () => resize({ layers: 990 }), 1000);
});

test('samples get denser as the threshold comes closer', (s) =>
  s.table(
    ([before = 0, available = 0]: number[]) => {
      const history = new GrowthHistory();
      history.add({ available: before, threshold: 100 }, new Map());
      return {
        isDue: history.isSampleDue({ available, threshold: 100 }),
        ...history.add({ available, threshold: 100 }, new Map([['a', { namespace: 'a', size: 12 }]])),
      };
    },
    [
      [1100, 900],
      [1099, 900],
      [125, 100],
      [124, 100],
      [75, 100],
    ],
  ));
