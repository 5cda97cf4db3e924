/**
 * Tunes V8 for each kind of daemon process: how early V8 optimizes code, and how often it runs a full garbage
 * collection. A flag is kept only if it gains 10 % in a repeated measurement, or if it bounds memory. See
 * docs/internals/decisions/which-v8-flags-we-set.md.
 *
 * **Timing.** Node ships its built-in modules precompiled, and V8 rejects code that was compiled with other flags. A
 * module that is loaded after the flags have changed takes several times as long to load. So the flags are changed only
 * once the process is ready.
 *
 * **Compilation.** V8 optimizes a function after a few thousand calls. With one write at a time, that takes many
 * seconds. Until then, writes run slow code, or compete for CPU with the compiler and the other store members. Every
 * write runs the same few hundred functions, so waiting for more calls gives V8 little extra type feedback.
 *
 * **Garbage collection.** The bytes that pass through a store (requests, entries, frames, pages) are allocated outside
 * V8's small heap. V8 still counts them, and collects whenever they add up to a fraction of the heap size. With large
 * values that happens several times a second.
 *
 * **Memory.** V8 sizes its heap according to the machine: since Node 24, 128 MiB for the young generation, and up to
 * four times the live data for the old generation. A cluster has many processes, so each one is sized for its own
 * workload. See docs/internals/decisions/which-v8-flags-we-set.md.
 *
 * **Threads.** V8 compiles and marks on background threads, which share the CPUs with the store members and their
 * clients. A response must not wait for a compiler, so these threads get a lower priority. The process is paused during
 * each young generation collection, so that collection must then not use the low-priority threads.
 */
import { readFileSync, readdirSync } from 'node:fs';
import { getPriority, setPriority } from 'node:os';
import { PerformanceObserver, constants, performance } from 'node:perf_hooks';
import { getHeapSpaceStatistics, getHeapStatistics, setFlagsFromString } from 'node:v8';
import { readResourceLimits } from '../limits/cgroup-limits.ts';
import { freeSpentBuffers } from '../net/spent-buffers.ts';
import { type Clock, type Timer, systemClock } from '../time/clock.ts';

const v8Major = Number.parseInt(process.versions.v8, 10);
/**
 * The newest major version of V8 (that of Node 26) for which a test verifies that V8 recognizes all the flags in this
 * file.
 */
const newestCheckedV8 = 14;
/**
 * Whether V8's Maglev compiler is enabled. Before Node 24, TurboFan is the only optimizing compiler that is enabled.
 */
const hasMaglev = v8Major >= 13;

/**
 * Sets V8 flags for the rest of the process's life. This works because V8 rereads them whenever it needs them. Does
 * nothing on a V8 newer than `newestCheckedV8`, which may have removed a flag or changed its meaning. V8 would then
 * print two lines to stderr for each unknown flag.
 */
function setFlags(...flags: readonly string[]): void {
  if (v8Major <= newestCheckedV8) for (const flag of flags) setFlagsFromString(flag);
}

/**
 * Flags that make TurboFan optimize earlier on Node 20, which counts executed bytes of bytecode instead of calls. V8's
 * default budget is 67584.
 */
const earlyTurbofan = ['--interrupt-budget=11264', '--minimum-invocations-after-ic-update=50'];
/**
 * A flag that makes V8 free finished Maglev compilation jobs immediately. Background threads free them only when no
 * other job is queued, so hundreds pile up in a burst, and the C library never returns their memory.
 */
const freesJobsAtOnce = '--no-maglev-destroy-on-background';

/**
 * The environment variable that marks a process as part of a cluster. Its value, set by `sizedEnvironment`, is the
 * process's base V8 semi-space size in MiB, from `semiSpaceMebibytes`.
 */
const clusterVariable = 'FLOTILLA_IN_CLUSTER';

/** The `nice` value for V8's background threads. It gives them about a tenth of the CPU weight of a normal thread. */
const compilerNiceness = 10;

/**
 * Makes TurboFan wait about 15 times as long as usual if `FLOTILLA_OPTIMIZE_LATE` is set. The test
 * runner sets it, because a daemon that lives for seconds spends more on the compiler than optimized code saves.
 */
export function optimizeLateIfAsked(): void {
  if (!process.env['FLOTILLA_OPTIMIZE_LATE']) return;
  setFlags(v8Major < 12 ? '--interrupt-budget=1000000' : '--invocation-count-for-turbofan=45000');
}

/** The CPU time after which a starved process optimizes again. Optimizing a member's code takes about a third of it. */
const unoptimizedCpuMs = 10_000;
const starvation: { isStarved: boolean; mayPause: boolean; pause?: Timer | undefined } = {
  isStarved: false,
  mayPause: false,
};

/**
 * Pauses V8's optimizing compilers while a store member is starved of CPU time. They would take half of its share, and
 * repay that only after minutes. If the starvation lasts that long, they resume. It takes effect after `tuneForStore`.
 */
export function pauseOptimizerIfStarved(isStarved: boolean, clock: Clock = systemClock): void {
  starvation.isStarved = isStarved;
  if (!starvation.mayPause || isStarved === (starvation.pause !== undefined)) return;
  const compilers = hasMaglev ? ['turbofan', 'maglev'] : ['turbofan'];
  setFlags(...compilers.map((name) => (isStarved ? `--no-${name}` : `--${name}`)));
  starvation.pause?.cancel();
  const before = process.cpuUsage();
  const resumeIfDue = (): void => {
    const { user, system } = process.cpuUsage(before);
    if ((user + system) / 1000 >= unoptimizedCpuMs) pauseOptimizerIfStarved(false);
  };
  starvation.pause = isStarved ? clock.every(unoptimizedCpuMs, resumeIfDue, { unref: true }) : undefined;
}

/** Returns true if the user has turned off a compiler, which the end of a pause would turn on again. */
function hasDisabledCompiler(): boolean {
  const options = [...process.execArgv, process.env['NODE_OPTIONS']].join(' ');
  return /--(jitless|lite.mode|no.?(opt|turbofan|maglev))\b/.test(options);
}

/** Applies the V8 settings shared by all processes that serve requests. */
function tuneForLatency(): void {
  if (v8Major < 12) setFlags(...earlyTurbofan);
  if (lowerV8ThreadPriority()) setFlags('--no-parallel-scavenge');
}

/** Tunes V8 for an API server, a controller manager or an ingress controller. */
export function tuneForServer(): void {
  tuneForLatency();
  if (hasMaglev) setFlags(freesJobsAtOnce);
  sizeHeapByLiveData();
}

/**
 * Tunes V8 for a scheduler. It makes the optimizing compiler TurboFan start later than usual, because a scheduler's
 * work comes in bursts.
 */
export function tuneForScheduler(): void {
  tuneForServer();
  if (hasMaglev) setFlags('--invocation-count-for-turbofan=20000');
}

/**
 * Tunes V8 for a store member. A standalone store collects its old generation rarely, which trades memory for
 * throughput. In a cluster it shares the machine with many processes, and is tuned like an API server.
 */
export function tuneForStore(): void {
  limitSpentBuffers(freeSpentBuffers, readResourceLimits().memoryLimitBytes);
  starvation.mayPause = !hasDisabledCompiler();
  pauseOptimizerIfStarved(starvation.isStarved);
  if (process.env[clusterVariable] !== undefined) return tuneForServer();
  tuneForLatency();
  setFlags(`--heap-growing-percent=${growthPercent.most}`);
  limitYoungGeneration(() => usualSemiSpaceMebibytes);
}

/**
 * Under a cgroup's memory limit, frees unreachable Buffers whenever they may have grown to a sixteenth of that limit. V8
 * sizes only its heap by the limit, and lets 150 MiB of such Buffers pile up in a busy member.
 */
export function limitSpentBuffers(free: () => void, limitBytes: number): void {
  if (limitBytes === Infinity) return;
  let leastBytes = Infinity;
  new PerformanceObserver(() => {
    const bytes = getHeapStatistics().external_memory;
    leastBytes = Math.min(leastBytes, bytes);
    if (bytes - leastBytes < limitBytes / 16) return;
    free();
    leastBytes = getHeapStatistics().external_memory;
  }).observe({ type: 'gc' });
}

/**
 * Tunes V8 for low memory use in the supervisor of a multi-process cluster. That supervisor only passes connections to
 * the other processes and draws the cluster's status in the terminal.
 */
export function tuneForSupervisor(): void {
  setFlags('--semi-space-growth-factor=1');
  setFlags(`--heap-growing-percent=${growthPercent.least}`);
}

/**
 * Tunes V8 for a backup by keeping the young generation small, so that it is collected often. A backup passes gigabytes
 * through Buffers, whose memory is freed only by such a collection.
 */
export function tuneForBackup(): void {
  setFlags('--optimize-for-size', '--semi-space-growth-factor=1');
}

const mebibyte = 1024 ** 2;
/** The semi-space size of a process that is not part of a cluster. It was V8's own limit before Node 24. */
const usualSemiSpaceMebibytes = 16;
/** A process counts as busy if two full garbage collections are less than this many milliseconds apart. */
const busyPeriodMs = 60_000;
/**
 * The limits in MiB up to which a process counts as small, which is enough for a cluster of a few thousand pods. Above
 * either limit, the process uses more memory so that it collects garbage less often.
 */
const small = { heap: 56, withBuffers: 160 };
/** How many times larger the young generation of a large process is than that of a small process. */
const largeFactor = 4;
/**
 * How many MiB the heap of a busy process may grow between full collections. If a small heap grew only by a fixed
 * percentage, it would be collected constantly.
 */
const headroomMebibytes = { small: 24, large: 64 };
const growthPercent = { least: 30, most: 300 };

/**
 * Resizes the young and old generations according to the amount of live data. It runs after each garbage collection, so
 * it needs no timer that would wake an idle process.
 */
function sizeHeapByLiveData(): void {
  const leastSemiSpace = Number(process.env[clusterVariable] ?? usualSemiSpaceMebibytes);
  let [semiSpace, collectedMs] = [leastSemiSpace, performance.now()];
  const afterFullCollection = (): void => {
    const { used_heap_size: used, external_memory: buffers } = getHeapStatistics();
    const live = (used - youngGeneration().used) / mebibyte;
    const isLarge = live > small.heap || live + buffers / mebibyte > small.withBuffers;
    const isBusy = performance.now() - collectedMs < busyPeriodMs;
    collectedMs = performance.now();
    semiSpace = isLarge ? largeFactor * leastSemiSpace : leastSemiSpace;
    // `headroom` is how much the heap may grow between full collections. For a large process it includes both
    // semi-spaces, because V8 counts the young generation and new buffers against the old generation's limit.
    const headroom = isLarge ? headroomMebibytes.large + 2 * semiSpace : headroomMebibytes.small;
    const percent = Math.min(Math.max(growthPercent.least, isBusy ? (100 * headroom) / live : 0), growthPercent.most);
    setFlags(`--heap-growing-percent=${Math.round(percent)}`);
  };
  afterFullCollection();
  limitYoungGeneration(() => semiSpace, afterFullCollection);
}

/** Stops the young generation from growing whenever its semi-spaces have reached `semiSpace()` MiB. */
function limitYoungGeneration(semiSpace: () => number, afterFullCollection?: () => void): void {
  let mayGrow = true;
  new PerformanceObserver((list) => {
    const kinds = list.getEntries().map((entry) => (entry as { detail?: { kind: number } }).detail?.kind);
    if (kinds.includes(constants.NODE_PERFORMANCE_GC_MAJOR)) afterFullCollection?.();
    if (mayGrow === youngGeneration().capacity < 0.75 * semiSpace() * mebibyte) return;
    mayGrow = !mayGrow;
    setFlags(`--semi-space-growth-factor=${mayGrow ? 2 : 1}`);
  }).observe({ type: 'gc' });
}

/** Returns the used size and the capacity of the young generation's active semi-space, in bytes. */
function youngGeneration(): { readonly used: number; readonly capacity: number } {
  const { space_used_size: used = 0, space_available_size: free = 0 } =
    getHeapSpaceStatistics().find(({ space_name: name }) => name === 'new_space') ?? {};
  return { used, capacity: used + free };
}

/**
 * Tunes V8 for low memory use in a kubelet or in a machine's supervisor. Both are mostly idle, and the machine's memory
 * is meant for pods.
 *
 * By default, a burst of pod starts grows the young generation to 32 MiB, and at least 8 MiB of garbage accumulates in
 * the old generation before V8 collects it. With these flags the young generation keeps its size, and the old
 * generation is collected at a quarter of that amount.
 */
export function tuneForKubelet(): void {
  setFlags('--optimize-for-size', '--semi-space-growth-factor=1', '--incremental-marking-soft-trigger=25');
}

/**
 * Environment variables that limit how much freed memory glibc retains. By default each V8 thread gets an arena, and
 * after a large block such as a script has been freed, each arena retains twice that size.
 */
const malloc = { MALLOC_ARENA_MAX: '2', MALLOC_MMAP_THRESHOLD_: '1048576', MALLOC_TRIM_THRESHOLD_: '1048576' };

/** Returns the environment for the daemons of a machine: `env` plus the glibc malloc settings. */
export function hostEnvironment(env: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  return { ...malloc, ...env };
}

/**
 * The semi-space size (half of the young generation) in MiB for each kind of daemon, while its heap is small. It should
 * be large enough that the objects allocated for a request are never promoted.
 */
const semiSpaceMebibytes: Readonly<Record<string, number>> = {
  apiserver: 16,
  'control-plane': 16,
  controllers: 8,
  store: 4,
  scheduler: 4,
  ingress: 4,
};

/**
 * The ingress controller allocates and frees half a megabyte for each read of a download. This higher trim threshold
 * keeps glibc from returning that memory to the kernel each time.
 */
const ingressMalloc = { MALLOC_TRIM_THRESHOLD_: String(16 * mebibyte) };

/**
 * Returns `env` with malloc and V8 heap settings added for a control plane process or the ingress controller. These
 * settings are read only when a process starts. Values that the user has set take precedence.
 */
export function sizedEnvironment(kind: string, env: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  const size = semiSpaceMebibytes[kind];
  if (size === undefined) return env;
  const sized = { ...malloc, ...env, [clusterVariable]: String(size) };
  if (kind === 'ingress' && sized.MALLOC_TRIM_THRESHOLD_ === malloc.MALLOC_TRIM_THRESHOLD_)
    Object.assign(sized, ingressMalloc);
  // Skip `--max-semi-space-size` before V8 13, where the default is 16 MiB and the flag would invalidate the
  // precompiled code of Node's built-in modules. Also skip it if Node no longer supports it, because Node would refuse
  // to start.
  if (v8Major < 13 || !process.allowedNodeEnvironmentFlags.has('--max-semi-space-size')) return sized;
  return { ...sized, NODE_OPTIONS: `--max-semi-space-size=${largeFactor * size} ${env['NODE_OPTIONS'] ?? ''}`.trim() };
}

/**
 * Lowers the scheduling priority of V8's background threads. On Linux, `setPriority` accepts a thread ID in place of a
 * process ID. Returns false if the threads cannot be identified by name (before Node 24), or if the system denies the
 * change.
 */
function lowerV8ThreadPriority(): boolean {
  const tasks = '/proc/self/task';
  try {
    const isCompiler = (id: string): boolean => readFileSync(`${tasks}/${id}/comm`, 'latin1') === 'V8Worker\n';
    const compilers = readdirSync(tasks).filter(isCompiler).map(Number);
    for (const thread of compilers) {
      // Leave a thread alone if its priority is already lower, because raising a priority requires privileges.
      if (getPriority(thread) < compilerNiceness) setPriority(thread, compilerNiceness);
    }
    return compilers.length > 0;
  } catch {
    // This is not Linux, /proc does not list the threads, or changing the priority was denied.
    return false;
  }
}
