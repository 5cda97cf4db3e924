/**
 * V8 settings for the processes of daemons: how early V8 optimizes code, and how often it
 * collects the whole heap. A flag stays only while `bench/v8-flags` shows its gain: docs/decisions/which-v8-flags-we-set.md.
 *
 * **When.** Node ships its own modules precompiled, and V8 refuses compiled code that was made with other flags. A
 * module that is loaded after the flags change takes several times as long. So the flags change only when the process
 * is ready.
 *
 * **Compiling.** V8 optimizes a function after some thousand runs. With one write at a time that takes many seconds.
 * Until then writes run slow code, or compete with the compiler and the other members for processors. Every write runs
 * the same few hundred functions, so more runs teach V8 little.
 *
 * **Collecting.** The bytes that pass through a store (requests, entries, frames, pages) lie outside V8's small heap.
 * V8 still counts them, and collects whenever they add up to a fraction of the heap's size. With large values that is
 * several times a second.
 *
 * **Memory.** V8 sizes a heap for the machine: from Node 24 on, 128 MiB for the young generation, and up to four times the live
 * data for the old one. A cluster has many processes, so each gets what its work needs: docs/decisions/heaps-are-sized-by-process.md.
 *
 * **Threads.** V8 compiles and marks on its own threads, which share the processors with the members and their clients.
 * An answer must not wait for a compiler, so these threads get a lower priority. The process waits for each collection
 * of the young generation, so that collection must then not use these threads.
 */
import { readFileSync, readdirSync } from 'node:fs';
import { getPriority, setPriority } from 'node:os';
import { PerformanceObserver, constants, performance } from 'node:perf_hooks';
import { getHeapSpaceStatistics, getHeapStatistics, setFlagsFromString } from 'node:v8';

const v8Major = Number.parseInt(process.versions.v8, 10);
/** The V8 of Node 26, the newest on which a test checks that V8 knows each of our flags. */
const newestCheckedV8 = 14;
/** Earlier releases of Node than 24 have only TurboFan switched on. */
const hasMaglev = v8Major >= 13;

/**
 * Changes internal flags for the rest of the process's life; V8 reads them at each decision. A V8 that is newer than those we have checked
 * keeps its defaults, because it may have dropped a flag or changed its meaning. A flag that V8 does not know costs two lines on stderr.
 */
function setFlags(...flags: readonly string[]): void {
  if (v8Major <= newestCheckedV8) for (const flag of flags) setFlagsFromString(flag);
}

/** Maglev takes a function after 200 runs, if its types have stayed the same for 50 of them. V8's own numbers are 400 and 500. */
const earlyMaglev = ['--invocation-count-for-maglev=200', '--minimum-invocations-after-ic-update=50'];
/** Node 20 counts the bytes of bytecode that were run, and not the runs. V8's own budget is 67584. */
const earlyTurbofan = ['--interrupt-budget=11264', '--minimum-invocations-after-ic-update=50'];
/** V8's threads free a finished job only when no other waits. In a burst hundreds pile up, and the C library keeps their memory. */
const freesJobsAtOnce = '--no-maglev-destroy-on-background';

/** Set in the `sizedEnvironment`, to the process's `semiSpaceMebibytes`. */
const clusterVariable = 'FLOTILLA_IN_CLUSTER';

/** A `nice` value: about a tenth of the weight of a normal thread. */
const compilerNiceness = 10;

/** The settings that every process which answers requests has. */
function tuneForLatency(): void {
  if (v8Major < 12) setFlags(...earlyTurbofan);
  if (lowerCompilers()) setFlags('--no-parallel-scavenge');
}

/**
 * For an API server or a controller manager. Kubernetes runs through thousands of functions, and TurboFan would cost more than it gains
 * in a burst of some thousand pods. So it waits, and inlines a quarter of what it would. Maglev's code serves meanwhile.
 */
export function tuneForServer(): void {
  const frugalTurbofan = [
    '--invocation-count-for-turbofan=10000',
    '--max-inlined-bytecode-size=100',
    '--max-inlined-bytecode-size-cumulative=200',
  ];
  tuneForLatency();
  if (hasMaglev) setFlags(...earlyMaglev, ...frugalTurbofan, freesJobsAtOnce);
  sizeHeapByLiveData();
}

/** A scheduler's work comes in bursts, so TurboFan waits. It inlines as usual, for the loops over all nodes. */
export function tuneForScheduler(): void {
  tuneForLatency();
  if (hasMaglev) setFlags(...earlyMaglev, '--invocation-count-for-turbofan=20000', freesJobsAtOnce);
  sizeHeapByLiveData();
}

/** A store on its own spends memory for throughput. In a cluster it is one process among many. */
export function tuneForStore(): void {
  if (process.env[clusterVariable] !== undefined) return tuneForServer();
  tuneForLatency();
  setFlags(`--heap-growing-percent=${growthPercent.most}`);
}

/** The supervisor of separate processes only passes connections on and draws the live view. */
export function tuneForSupervisor(): void {
  setFlags('--semi-space-growth-factor=1');
  setFlags(`--heap-growing-percent=${growthPercent.least}`);
}

/**
 * A backup passes gigabytes through Buffers, whose memory is freed only when the young generation is collected. A small young generation
 * is collected often.
 */
export function tuneForBackup(): void {
  setFlags('--optimize-for-size', '--semi-space-growth-factor=1');
}

const mebibyte = 1024 ** 2;
/** A process is busy if its whole heap is collected more often than this. */
const busyPeriodMs = 60_000;
/** The limits of a process in a cluster of some thousand pods, MiB. Beyond either, memory is traded for fewer collections. */
const small = { heap: 56, withBuffers: 160 };
/** The young generation of a large process is this many times as large. */
const largeFactor = 4;
/** A small heap would be collected all the time if it grew only by a share of its size. */
const headroomMebibytes = { small: 24, large: 64 };
const growthPercent = { least: 30, most: 300 };

/** Adjusts both generations after each collection, and so needs no timer that would wake a process at rest. */
function sizeHeapByLiveData(): void {
  const leastSemiSpace = Number(process.env[clusterVariable] ?? 16);
  let [semiSpace, collectedMs, mayGrow] = [leastSemiSpace, performance.now(), true];
  const afterFullCollection = (): void => {
    const { used_heap_size: used, external_memory: buffers } = getHeapStatistics();
    const live = (used - youngGeneration().used) / mebibyte;
    const isLarge = live > small.heap || live + buffers / mebibyte > small.withBuffers;
    const isBusy = performance.now() - collectedMs < busyPeriodMs;
    collectedMs = performance.now();
    semiSpace = isLarge ? largeFactor * leastSemiSpace : leastSemiSpace;
    // V8 charges the young generation and new buffers to the old generation's limit.
    const headroom = isLarge ? headroomMebibytes.large + 2 * semiSpace : headroomMebibytes.small;
    const percent = Math.min(Math.max(growthPercent.least, isBusy ? (100 * headroom) / live : 0), growthPercent.most);
    setFlags(`--heap-growing-percent=${Math.round(percent)}`);
  };
  afterFullCollection();
  new PerformanceObserver((list) => {
    const kinds = list.getEntries().map((entry) => (entry as { detail?: { kind: number } }).detail?.kind);
    if (kinds.includes(constants.NODE_PERFORMANCE_GC_MAJOR)) afterFullCollection();
    if (mayGrow === youngGeneration().capacity < 0.75 * semiSpace * mebibyte) return;
    mayGrow = !mayGrow;
    setFlags(`--semi-space-growth-factor=${mayGrow ? 2 : 1}`);
  }).observe({ type: 'gc' });
}

/** The active semi-space, bytes. */
function youngGeneration(): { readonly used: number; readonly capacity: number } {
  const { space_used_size: used = 0, space_available_size: free = 0 } =
    getHeapSpaceStatistics().find(({ space_name: name }) => name === 'new_space') ?? {};
  return { used, capacity: used + free };
}

/**
 * A kubelet is mostly idle, like a host's supervisor, on a machine whose memory is meant for pods.
 *
 * A burst of starts would grow the young generation to 32 MiB, and garbage would fill 8 MiB and more of the old one
 * before V8 collects it. Here the young generation keeps its size, and the old one is collected at a quarter of that.
 *
 * The optimizing compiler needs megabytes for a function into which it inlines others, and the C library keeps that
 * memory for each compiler thread. Here it inlines nothing.
 */
export function tuneForKubelet(): void {
  const collecting = ['--optimize-for-size', '--semi-space-growth-factor=1', '--incremental-marking-soft-trigger=25'];
  setFlags(...collecting, '--no-turbo-inlining');
}

/** glibc gives each of V8's threads an arena, and once it has freed a large block, such as a script, each arena keeps twice that size. */
const malloc = { MALLOC_ARENA_MAX: '2', MALLOC_MMAP_THRESHOLD_: '1048576', MALLOC_TRIM_THRESHOLD_: '1048576' };

/** The environment of a host's daemons. */
export function hostEnvironment(env: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  return { ...malloc, ...env };
}

/** Kind of daemon → the size of each half of its young generation while it is small, MiB. What a request allocates should die there. */
const semiSpaceMebibytes: Readonly<Record<string, number>> = {
  apiserver: 16,
  'control-plane': 16,
  controllers: 8,
  brain: 4,
  scheduler: 4,
  ingress: 4,
};

/** The ingress controller allocates and frees half a megabyte for each read of a download. glibc must not return it to the kernel each time. */
const ingressMalloc = { MALLOC_TRIM_THRESHOLD_: String(16 * mebibyte) };

/** Adds the settings that a process of the control plane, or the ingress controller, reads only at its start. The user's own settings win. */
export function sizedEnvironment(kind: string, env: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  const size = semiSpaceMebibytes[kind];
  if (size === undefined) return env;
  const sized = { ...malloc, ...env, [clusterVariable]: String(size) };
  if (kind === 'ingress' && sized.MALLOC_TRIM_THRESHOLD_ === malloc.MALLOC_TRIM_THRESHOLD_)
    Object.assign(sized, ingressMalloc);
  // Before V8 13 the default is 16 MiB, and the flag would invalidate the compiled code of Node's own modules.
  // Node would refuse to start with an option that it no longer has.
  if (v8Major < 13 || !process.allowedNodeEnvironmentFlags.has('--max-semi-space-size')) return sized;
  return { ...sized, NODE_OPTIONS: `--max-semi-space-size=${largeFactor * size} ${env['NODE_OPTIONS'] ?? ''}`.trim() };
}

/**
 * Lowers the priority of V8's own threads. Linux accepts a thread id as a process id for this. Returns false when the
 * threads' names don't identify them (before Node 24), or the system refuses.
 */
function lowerCompilers(): boolean {
  const tasks = '/proc/self/task';
  try {
    const isCompiler = (id: string): boolean => readFileSync(`${tasks}/${id}/comm`, 'latin1') === 'V8Worker\n';
    const compilers = readdirSync(tasks).filter(isCompiler).map(Number);
    for (const thread of compilers) {
      // Raising a priority needs a privilege, so a thread whose priority is already lower keeps it.
      if (getPriority(thread) < compilerNiceness) setPriority(thread, compilerNiceness);
    }
    return compilers.length > 0;
  } catch {
    // The system is not Linux, shows no threads, or refuses.
    return false;
  }
}
