/** Tests what the kubelet frees, evicts, suspends and rejects when the node runs short. */
import { existsSync, readFileSync, readdirSync, statSync } from 'node:fs';
import { cleansClaimAnnotation, type Pod } from '@flotilla/api';
import { parseOptions } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { DiskGuard, type DiskRelief } from '../../dist/eviction/disk-guard.js';
import { createEvictions } from '../../dist/eviction/evictions.js';
import { GrowthHistory } from '../../dist/eviction/growth.js';
import { findLevels, isSameDisk } from '../../dist/eviction/levels.js';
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
import {
  call,
  callAt,
  checkCases,
  checkFields,
  fails,
  named,
  normalEvent,
  warningEvent,
} from '../support/expectations.ts';
import { fake, podWith, staticPod, type PodSketch, type Sketch } from '../support/fakes.ts';
import { Fixture } from '../support/fixture.ts';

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
  f: Fixture,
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
      ...f.context,
      ...f.spies('changed', 'freeDisk', 'onPressureEviction'),
      diskGuard,
      settings: settingsOf({ 'eviction-hard': [], 'eviction-pressure-transition-period': '0s', ...flags }),
      usage: { totals: f.stub('totals', () => totals), read: f.spy('read usage', () => ({ containers })) },
      disk: {
        podsDirectory: f.path(),
        logsDirectory: f.path(),
        stats: {
          processesOf: () => [],
          writableLayer: ({ container_id: id }) => ({ bytes: 1024 * Number(id), inodes: 100 * Number(id) }),
        },
      },
      pods: () => [...pods],
      evict: f.spy('evict', (pod: Pod) => pods.delete(pod)),
    }),
  );
  evictions.start(f.group);
  /** Lets the loop finish its disk reads between the steps of the clock. */
  const pass = async (seconds: number) => {
    for (let second = 0; second <= seconds; second++) {
      await f.clock.advance(second === 0 ? 0 : 1000);
      await until(() => f.clock.pending > 0);
    }
  };
  return { evictions, totals, pass };
}

const evictionOf = (name: string, graceSeconds: number, failure: object) =>
  call('evict', named(name), { graceSeconds, failure: { reason: 'Evicted', ...failure } });

for (const [signal, amount, resource, condition, rejected] of [
  ['memory.available', '25%', 'memory', 'MemoryPressure', ['best-effort', 'cleanup']],
  ['pid.available', '2000', 'pids', 'PIDPressure', ['best-effort', 'burstable', 'tolerant', 'cleanup']],
  ['nodefs.available', '2Ki', 'ephemeral-storage', 'DiskPressure', ['best-effort', 'burstable', 'tolerant']],
  ['imagefs.inodesFree', '2000', 'inodes', 'DiskPressure', ['best-effort', 'burstable', 'tolerant']],
] as const) {
  t.test(`low ${signal} evicts the largest pod first, never a critical pod, and rejects new pods`, async (t) => {
    const f = new Fixture(t);
    const { evictions, pass } = openEvictions(f, { 'eviction-hard': [`${signal}<${amount}`] });
    await pass(3);
    const failure = { message: new RegExp(`^The node was low on resource: ${resource}\\. `), isDisruption: true };
    checkFields(t, f.takeCalls('changed', 'freeDisk', 'onPressureEviction', 'evict'), [
      call('changed'),
      ...(condition === 'DiskPressure' ? [call('freeDisk')] : []),
      ...['large', 'small'].flatMap((name) => [call('onPressureEviction', signal), evictionOf(name, 1, failure)]),
    ]);
    checkFields(t, f.takeEvents()[0], warningEvent('EvictionThresholdMet', `Attempting to reclaim ${resource}`));
    t.strictSame([...evictions.conditions], [condition]);

    const newPods = [
      { name: 'best-effort' },
      { name: 'burstable', main: { resources: { requests: { cpu: '1' } } } },
      {
        name: 'tolerant',
        tolerations: [{ key: 'node.kubernetes.io/memory-pressure', operator: 'Exists', effect: 'NoSchedule' }],
      },
      { name: 'started', status: { startTime: 'earlier' } },
      { name: 'static', ...staticPod },
      cleanupPod,
    ];
    t.strictSame(
      newPods.filter((one) => evictions.rejectionOf(podWith(one))).map(({ name }) => name),
      rejected,
    );
    t.strictSame(evictions.rejectionOf(podWith()), {
      reason: 'Evicted',
      message: `The node had condition: [${condition}]. `,
    });
  });
}

t.test('a soft threshold evicts after its period, and a stuck pod blocks the loop for only 30 s', async (t) => {
  const f = new Fixture(t);
  const { evictions, totals, pass } = openEvictions(f, {
    'eviction-soft': ['memory.available<2Ki'],
    'eviction-soft-grace-period': ['memory.available=10s'],
    'eviction-max-pod-grace-period': 7,
  });
  f.holdNext('evict', 1e6);
  await pass(10);
  const message = /Threshold quantity: 2Ki, available: 1Ki\. Container main was using 2Ki, request is 0/;
  checkFields(t, f.takeCalls('changed', 'evict'), [
    callAt(0, 'changed'),
    { ...evictionOf('large', 7, { message }), atMs: 10_000 },
  ]);
  totals.machine.memory.available = 2048;
  f.failNext('totals');
  await pass(45);
  // The check at 41 s fails, and the next one follows after the usual 10 s.
  checkFields(t, f.takeCalls('changed', 'evict'), [callAt(51_000, 'changed')]);
  t.strictSame([...evictions.conditions], []);
});

t.test('without pressure, the usage of the containers is read only every 30 s', async (t) => {
  const f = new Fixture(t);
  await openEvictions(f, {}).pass(35);
  checkFields(t, f.takeCalls(), [callAt(0, 'read usage'), callAt(30_000, 'read usage')]);
});

t.test('a pod that exceeds its own storage limit is evicted without pressure, unless it is critical', async (t) => {
  const f = new Fixture(t);
  const limit = (amount: string) => ({ main: { resources: { limits: { 'ephemeral-storage': amount } } } });
  await openEvictions(f, {}, [
    { name: 'exact', ...limit('2Ki') },
    { name: 'over', ...limit('2Ki') },
    { ...criticalPod, ...limit('1') },
    { name: 'done', status: { phase: 'Failed' }, ...limit('1') },
    { name: 'free' },
  ]).pass(1);
  const message = 'Pod ephemeral local storage usage exceeds the total limit of containers 2Ki. ';
  checkFields(t, f.takeCalls('evict'), [evictionOf('over', 1, { message, isDisruption: false })]);
});

t.test("an emptyDir's sizeLimit applies unless it is 0", async (t) => {
  const usage = { total: {}, containers: new Map(), emptyDirs: new Map([['v', { bytes: 1001, inodes: 1 }]]) };
  const podOf = (sizeLimit?: string) => podWith({ volumes: [{}, { name: 'v', emptyDir: { sizeLimit } }] });
  t.strictSame([podOf(), podOf('1000')].map(hasStorageLimit), [false, true]);
  await checkCases(t, (sizeLimit?: string) => brokenLimit(podOf(sizeLimit), fake(usage)), [
    [undefined, undefined],
    ['0', undefined],
    ['1001', undefined],
    ['1000', 'Usage of EmptyDir volume "v" exceeds the limit "1k". '],
  ]);
});

t.test('eviction leaves a disk to the disk guard, and serves the guard', async (t) => {
  const f = new Fixture(t);
  let relief = fake<DiskRelief>({});
  const { evictions, pass } = openEvictions(
    f,
    { 'eviction-hard': ['nodefs.available<2Ki', 'imagefs.available<2Ki'] },
    [{ name: 'small' }, { name: 'large' }],
    { handles: () => true, run: async (given) => (relief = given), ...f.spies('releaseReserve') },
  );
  await pass(0);
  t.strictSame([f.takeCallNames('freeDisk', 'evict'), [...evictions.conditions]], [[], []]);
  checkFields(t, await relief.findLargestPod('bytes'), { pod: named('large'), used: 4096 });
  checkFields(t, await relief.findLargestPod('inodes'), { pod: named('large'), used: 400 });
  t.strictSame(await relief.readImageDisk(), emptyDisk);
  f.failNext('freeDisk');
  await relief.removeUnusedImages();
  await relief.evict(podWith(), 'full');
  t.equal(evictions.rejectionOf(podWith(cleanupPod)), undefined);
  checkFields(t, f.takeCalls('freeDisk', 'evict', 'releaseReserve'), [
    call('freeDisk'),
    evictionOf('web', 10, { message: 'full', isDisruption: true }),
    call('releaseReserve'),
  ]);
});

t.test('signals and levels leave out what a disk does not report', (t) => {
  const { thresholds } = settingsOf({});
  const observe = ({ hasImages = false, ...disk }: Partial<DiskUsage> & { hasImages?: boolean }) => {
    const usage = { ...emptyDisk, ...disk };
    const signals = Object.keys(observeEvictionSignals(fake({ machine: {}, disk: usage, imageDisk: usage })));
    return { signals: signals.filter((name) => name.includes('fs.')), ...findLevels(usage, thresholds, { hasImages }) };
  };
  return checkCases(t, observe, [
    [{}, { bytes: { available: 1000, threshold: 100 }, inodes: { available: 1000, threshold: 50 } }],
    [{ hasImages: true }, { bytes: { threshold: 150 } }],
    [{ capacity: 0 }, { signals: ['nodefs.inodesFree', 'imagefs.inodesFree'], bytes: { available: Infinity } }],
    [{ inodes: 0 }, { signals: ['nodefs.available', 'imagefs.available'], inodes: { available: Infinity } }],
  ]);
});

t.test('two filesystems are one disk if they share their device or their free space', (t) =>
  checkCases(
    t,
    ([device, own, other]: number[]) =>
      isSameDisk(fake({ device: 1, available: own }), fake<DiskUsage>({ device, available: other })),
    [
      [[1, 5, 6], true, 'same device'],
      [[2, 5, 5], true, 'same free space'],
      [[2, 0, 0], false, 'both are full'],
      [[2, 5, 6], false, 'nothing in common'],
    ],
  ),
);

t.test('a threshold is parsed, disabled or rejected', async (t) => {
  const badPercentage = fails('INVALID_OPTIONS', /a percentage must be between 0% and 100%/);
  await checkCases(t, (amount: string) => settingsOf({ 'eviction-hard': [`pid.available<${amount}`] }).thresholds, [
    ['99%', [{ signal: 'pid.available', below: { fraction: 0.99 }, graceMs: 0 }]],
    ['0', []],
    ['0%', []],
    ['100%', []],
    ['-1', fails('INVALID_OPTIONS', /must not be negative/)],
    ['%', badPercentage],
    ['-1%', badPercentage],
    ['101%', badPercentage],
  ]);
  t.throws(
    () => settingsOf({ 'eviction-soft-grace-period': ['pid.available=x', 'x=1s'] }),
    /"x" is not a duration[^]*"x" is not one of/,
  );
});

t.test('memory is reclaimed before other resources', async (t) => {
  const pressure = new Pressure(settingsOf({ 'eviction-hard': ['pid.available<9', 'memory.available<9'] }));
  const low = { available: 0, capacity: 10 };
  const { due } = pressure.observe({ 'pid.available': low, 'memory.available': low }, 0);
  t.strictSame(
    due.map(({ signal }) => signal),
    ['memory.available', 'pid.available'],
  );
});

t.test('batch pods go first only under memory pressure, and priority decides first under PID pressure', (t) => {
  const main = { resources: { requests: { 'kubernetes.io/batch-cpu': '1' } } };
  const uses = [
    { pod: podWith({ name: 'idle' }), used: 0 },
    { pod: podWith({ name: 'batch', priority: 2, main }), used: 1 },
    { pod: podWith({ priority: 1 }), used: 9 },
  ];
  return checkCases(
    t,
    (resource: StarvedResource) => evictionOrder(uses, resource).map(({ pod }) => pod.metadata.name),
    [
      ['memory', ['batch', 'web', 'idle']],
      ['inodes', ['web', 'batch', 'idle']],
      ['pids', ['idle', 'web', 'batch']],
    ],
  );
});

/** Simulates a disk of 1,000 MB with a threshold of 100 MB. */
function openGuard(f: Fixture, largest?: PodUse) {
  const root = f.path();
  const sizeOf = (path: string) =>
    existsSync(`${path}/size`) ? Number(readFileSync(`${path}/size`, 'utf8')) * 1e6 : 0;
  const readDisk = () => ({
    ...emptyDisk,
    capacity: 1e9,
    available: readdirSync(root).reduce((rest, name) => rest - sizeOf(f.path(name)), 1e9),
  });
  const suspensions = openSuspensions(root);
  const guard = new DiskGuard(
    fake({
      ...f.context,
      root,
      readDisk,
      suspensions,
      trashMs: 60_000,
      reserveFile: f.path('reserve'),
      thresholds: settingsOf({ 'eviction-hard': ['nodefs.available<10%'] }).thresholds,
      listDirectories: () => listVolumeDirectories(root).toSorted(),
      measure: f.stub('measure', async (path: string) => sizeOf(path)),
      podsUsing: () => [{}, cleanupPod, criticalPod].map(podWith),
    }),
  );
  const relief = fake<DiskRelief>({
    ...f.spies('removeUnusedImages', 'evict'),
    readImageDisk: f.stub('readImageDisk', readDisk),
    findLargestPod: () => largest,
  });
  const handles = () => guard.handles(readDisk());
  const resize = (sizes: Record<string, number>) =>
    Object.entries(sizes).forEach(([name, size]) => f.write(`${name}/size`, String(size)));
  /** Sets the sizes of directories in MB, and runs one check. */
  const check = async (sizes: Record<string, number>) => {
    resize(sizes);
    await guard.check(relief, f.signal);
    return {
      handles: handles(),
      spare: guard.readSpare().bytes / 1e6,
      suspension: suspensions.get('pv_b_log'),
      hasReserve: existsSync(f.path('reserve')),
      trash: readdirSync(root).filter((name) => name.startsWith('.trash_')),
      calls: f.takeCalls(),
      events: f.takeEvents(),
    };
  };
  return { guard, relief, suspensions, handles, resize, check };
}

t.test('the claim that fills the disk is suspended until the disk has recovered', async (t) => {
  const f = new Fixture(t);
  const { check, guard, suspensions } = openGuard(f);
  const calm = { handles: false, suspension: undefined, calls: [], events: [] };
  const evictWeb = call('evict', named('web'));
  const suspended = {
    suspension: 'suspended',
    calls: [call('removeUnusedImages'), evictWeb, call('evict', named('cleanup'))],
    events: [warningEvent('ClaimSuspended', /^Claim b\/log has filled the disk/)],
  };
  await checkCases(t, check, [
    [{}, { ...calm, spare: 900, hasReserve: false }],
    [
      { pv_a_db: 100, pv_b_log: 0 },
      { ...calm, spare: 800, hasReserve: true },
    ],
    [{ pv_b_log: 800 }, { ...calm, spare: 0 }],
    [{ pv_b_log: 850 }, { ...suspended, handles: true, spare: -50 }],
    [{}, { handles: true, calls: [evictWeb], events: [] }, 'a cleanup pod may run while the claim does not grow'],
  ]);
  t.equal(statSync(f.path('reserve')).size, 4 * 2 ** 20);
  t.equal(guard.handles({ ...emptyDisk, device: 2, available: 50 }), false, 'another disk is left to eviction');
  suspensions.set('pv_b_log', 'resumed');
  guard.releaseReserve();
  await checkCases(t, check, [
    [{}, { handles: true, suspension: 'resumed', hasReserve: false, calls: [] }],
    [{ pv_b_log: 890 }, { ...suspended, handles: false }, 'below a fifth of the threshold, eviction takes over'],
    [{ pv_b_log: 795 }, { suspension: 'suspended', spare: 5 }, 'just above the threshold is not enough'],
    [{ pv_b_log: 700 }, { ...calm, hasReserve: true }],
  ]);
});

for (const [title, used, first, second] of [
  ['a shortage purges the oldest trash first, and no more than needed', 1, 'a/old', 'shop/new'],
  ['a shortage first purges the trash of the namespace whose pod fills the disk', 900e6, 'shop/new', 'a/old'],
] as const) {
  t.test(title, async (t) => {
    const f = new Fixture(t);
    const { check } = openGuard(f, { pod: podWith(), used });
    const trashed = (name: string, ageMs: number) => `.trash_${f.clock.wallMs() - ageMs}_${name}`;
    const expired = trashed('pv_a_expired', 60_000);
    const purged = (claim: string) => [warningEvent('TrashPurged', new RegExp(`claim ${claim} .* short of space`))];
    f.write('.trash-ages', JSON.stringify({ [expired]: 60_000 }));
    await checkCases(t, check, [
      [
        { [expired]: 1, [trashed('pv_a_old', 2)]: 50, [trashed('pv_shop_new', 1)]: 50 },
        { spare: 800, events: [normalEvent('TrashPurged', /claim a\/expired .* have expired/)] },
      ],
      [{ layers: 820 }, { spare: 30, calls: [call('removeUnusedImages')], events: purged(first) }],
      [{ layers: 950 }, { handles: false, trash: [], events: purged(second) }],
    ]);
  });
}

t.test('the disk guard leaves a shortage to eviction if its check fails or finds no claim to blame', async (t) => {
  const f = new Fixture(t);
  const { guard, relief, resize, handles } = openGuard(f);
  resize({ pv_a_db: 1, layers: 950 });
  t.equal(handles(), true, 'eviction waits for the first check');
  f.failNext('readImageDisk');
  f.failNext('measure');
  const readImageDisk = f.spy('check', relief.readImageDisk);
  f.group.run('guard', (signal) => guard.run(fake({ ...relief, readImageDisk }), signal));
  await f.clock.advance(0);
  t.equal(handles(), false);
  await f.clock.advance(13_000);
  t.equal(handles(), false);
  checkFields(t, f.takeCalls(), [callAt(0, 'check'), callAt(10_000, 'check')], 'the guard tries again');
});

t.test('samples get denser as the threshold comes closer, and blame a directory for half of the loss', (t) => {
  const sample = ([before, available]: [number, number]) => {
    const history = new GrowthHistory();
    history.add({ available: before, threshold: 100 }, new Map());
    const level = { available, threshold: 100 };
    return { isDue: history.isSampleDue(level), ...history.add(level, new Map([['a', { namespace: 'a', size: 12 }]])) };
  };
  return checkCases(t, sample, [
    [[1100, 900], { isDue: true }],
    [[1099, 900], { isDue: false }],
    [[125, 100], { isDue: true, loss: 25, id: undefined }],
    [[124, 100], { isDue: false, loss: 24, id: 'a' }],
    [[75, 100], { isDue: true }],
  ]);
});
