/** Tests which V8 flags and environment variables each kind of process chooses. No flag reaches the real V8. */
import { syncBuiltinESMExports } from 'node:module';
import os from 'node:os';
import hooks from 'node:perf_hooks';
import v8 from 'node:v8';
import { createManualClock } from '@flotilla/base';
import { override } from '../support/bench.ts';
import t, { type Test } from 'tap';
import type * as V8Flags from '../../dist/daemon/v8-flags.js';

let loads = 0;
const mebibyte = 1024 ** 2;
const { NODE_PERFORMANCE_GC_MAJOR: major, NODE_PERFORMANCE_GC_MINOR: minor } = hooks.constants;

/** Loads the module on a simulated V8, whose `heap` the test sets in MiB. */
async function simulateV8(t: Test, version: number, env: NodeJS.ProcessEnv = {}) {
  const [flags, heap] = [[] as string[], { live: 12, buffers: 0, young: 2, nowMs: 0 }];
  const observers: ((list: object) => void)[] = [];
  t.teardown(syncBuiltinESMExports);
  override(t, process, 'versions', { ...process.versions, v8: `${version}.0` });
  override(t, process, 'env', env);
  override(t, os, 'setPriority', () => undefined);
  override(t, v8, 'setFlagsFromString', (flag: string) => flags.push(flag));
  override(t, v8, 'getHeapStatistics', () => ({
    used_heap_size: (heap.live + 1) * mebibyte,
    external_memory: heap.buffers * mebibyte,
  }));
  override(t, v8, 'getHeapSpaceStatistics', () => [
    { space_name: 'old_space' },
    { space_name: 'new_space', space_used_size: mebibyte, space_available_size: (heap.young - 1) * mebibyte },
  ]);
  override(t, hooks, 'performance', { now: () => heap.nowMs });
  override(t, hooks, 'PerformanceObserver', function observer(callback: (list: object) => void) {
    return { observe: () => observers.push(callback) };
  });
  syncBuiltinESMExports();
  const url = new URL(`../../dist/daemon/v8-flags.js?${loads++}`, import.meta.url);
  return {
    tuning: (await import(url.href)) as typeof V8Flags,
    heap,
    collect: (kind: number) => observers.forEach((notify) => notify({ getEntries: () => [{}, { detail: { kind } }] })),
    // Parallel scavenging depends on whether the real Node names its threads.
    takeFlags: () =>
      flags
        .splice(0)
        .filter((flag) => flag !== '--no-parallel-scavenge')
        .join(' '),
  };
}

const growth = (percent: number): string => `--heap-growing-percent=${percent}`;
const [fixedYoung, growingYoung] = ['--semi-space-growth-factor=1', '--semi-space-growth-factor=2'];

for (const [tune, version, env, expected] of [
  ['tuneForScheduler', 11, {}, `--interrupt-budget=11264 --minimum-invocations-after-ic-update=50 ${growth(200)}`],
  ['tuneForScheduler', 12, {}, growth(200)],
  [
    'tuneForScheduler',
    13,
    {},
    `--no-maglev-destroy-on-background ${growth(200)} --invocation-count-for-turbofan=20000`,
  ],
  ['tuneForStore', 13, {}, growth(300)],
  ['optimizeLateIfAsked', 11, {}, ''],
  ['optimizeLateIfAsked', 11, { FLOTILLA_OPTIMIZE_LATE: '1' }, '--interrupt-budget=1000000'],
  ['tuneForStore', 12, { FLOTILLA_IN_CLUSTER: '4' }, growth(200)],
  ['tuneForSupervisor', 14, {}, `${fixedYoung} ${growth(30)}`],
  ['tuneForBackup', 14, {}, `--optimize-for-size ${fixedYoung}`],
  ['tuneForKubelet', 14, {}, `--optimize-for-size ${fixedYoung} --incremental-marking-soft-trigger=25`],
] as const)
  void t.test(`${tune} sets the flags that suit V8 ${version}`, async (t) => {
    const { tuning, takeFlags } = await simulateV8(t, version, env);
    tuning[tune]();
    t.equal(takeFlags(), expected);
  });

void t.test("a server's heap limits follow its live data and the time between its full collections", async (t) => {
  const { tuning, heap, collect, takeFlags } = await simulateV8(t, 12, { FLOTILLA_IN_CLUSTER: '8' });
  tuning.tuneForServer();
  takeFlags();
  for (const [title, kind, change, expected] of [
    ['a small young generation keeps growing', minor, { young: 5 }, ''],
    ['the young generation stops near its size', minor, { young: 6 }, fixedYoung],
    ['a tiny heap at most quadruples', major, { live: 4 }, growth(300)],
    ['a small heap grows by 24 MiB', major, { live: 56, buffers: 104 }, growth(43)],
    ['buffers make a process large', major, { buffers: 105 }, `${growth(229)} ${growingYoung}`],
    ['a large heap grows by 128 MiB', major, { live: 64, buffers: 0, young: 24 }, `${growth(200)} ${fixedYoung}`],
    ['an idle heap grows least', major, { nowMs: 60_000 }, growth(30)],
    ['a heap that is busy again gets its room back', major, { nowMs: 119_999 }, growth(200)],
  ] as const) {
    Object.assign(heap, change);
    collect(kind);
    t.equal(takeFlags(), expected, title);
  }
});

void t.test("a standalone store's semi-spaces stop growing at 16 MiB, however much data it has", async (t) => {
  const { tuning, heap, collect, takeFlags } = await simulateV8(t, 13);
  tuning.tuneForStore();
  takeFlags();
  Object.assign(heap, { young: 16, live: 100, buffers: 1000 });
  collect(major);
  t.equal(takeFlags(), fixedYoung);
});

void t.test('under a memory limit, a store collects garbage when its Buffers grow by a sixteenth of it', async (t) => {
  const { tuning, heap, collect } = await simulateV8(t, 13);
  const collectedAt: number[] = [];
  tuning.limitSpentBuffers(() => void collectedAt.push(heap.buffers), 512 * mebibyte);
  for (const buffers of [100, 131, 132, 163, 50, 82]) {
    heap.buffers = buffers;
    collect(minor);
  }
  t.strictSame(collectedAt, [132, 82]);
});

for (const version of [12, 13])
  void t.test(`on V8 ${version}, a daemon's environment sizes its memory, and the user's settings win`, async (t) => {
    const { hostEnvironment, sizedEnvironment } = (await simulateV8(t, version)).tuning;
    const malloc = { MALLOC_ARENA_MAX: '2', MALLOC_MMAP_THRESHOLD_: '1048576', MALLOC_TRIM_THRESHOLD_: '1048576' };
    const own = { MALLOC_TRIM_THRESHOLD_: '1', NODE_OPTIONS: '--own' };
    t.strictSame(hostEnvironment(own), { ...malloc, ...own });
    t.strictSame(sizedEnvironment('kubelet', own), own);
    for (const [kind, env, size, more, options] of [
      ['apiserver', {}, '16', {}, '--max-semi-space-size=64'],
      ['ingress', malloc, '4', { MALLOC_TRIM_THRESHOLD_: '16777216' }, '--max-semi-space-size=16'],
      ['ingress', own, '4', own, '--max-semi-space-size=16 --own'],
    ] as const)
      t.strictSame(sizedEnvironment(kind, env), {
        ...malloc,
        ...more,
        FLOTILLA_IN_CLUSTER: size,
        ...(version > 12 && { NODE_OPTIONS: options }),
      });
  });

for (const [version, off, on] of [
  [11, '--no-turbofan', '--turbofan'],
  [13, '--no-turbofan --no-maglev', '--turbofan --maglev'],
] as const)
  void t.test(`a starved process pauses the optimizers of V8 ${version} for 10 s of CPU time at most`, async (t) => {
    const { tuning, takeFlags } = await simulateV8(t, version);
    const clock = createManualClock();
    const used = { user: 9_000_000, system: 999_000 };
    override(t, process, 'cpuUsage', () => used);
    const tune = (isStarved: boolean): string => {
      tuning.pauseOptimizerIfStarved(isStarved, clock);
      return takeFlags();
    };
    t.strictSame([true, false].map(tune), ['', ''], 'flags would invalidate the code cache of a starting process');
    tuning.tuneForStore();
    takeFlags();
    t.strictSame([false, true, true, false, true].map(tune), ['', off, '', on, off]);
    await clock.advance(60_000);
    t.equal(takeFlags(), '');
    used.system += 1000;
    await clock.advance(10_000);
    t.strictSame([takeFlags(), clock.pending], [on, 0]);
  });

void t.test('starvation leaves the compilers alone if the user has turned one off', async (t) => {
  const { tuning, takeFlags } = await simulateV8(t, 13, { NODE_OPTIONS: '--jitless' });
  tuning.tuneForStore();
  takeFlags();
  for (const isStarved of [true, false]) tuning.pauseOptimizerIfStarved(isStarved);
  t.equal(takeFlags(), '');
});
