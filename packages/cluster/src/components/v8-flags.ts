/**
 * V8 settings for the processes of daemons: how early V8 optimizes code, and how often it
 * collects the whole heap.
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
 * **Threads.** V8 compiles and marks on its own threads, which share the processors with the members and their clients.
 * An answer must not wait for a compiler, so these threads get a lower priority. The process waits for each collection
 * of the young generation, so that collection must then not use these threads.
 */
import { readFileSync, readdirSync } from 'node:fs';
import { getPriority, setPriority } from 'node:os';
import { performance } from 'node:perf_hooks';
import { setFlagsFromString } from 'node:v8';

/** Whether V8 decides by a function's runs when to optimize it. */
const countsRuns = Number.parseInt(process.versions.v8, 10) >= 12;

/**
 * From V8 12 on (Node 22): runs of a function before each of the two optimizing compilers takes it; V8's own are 400
 * and 3000. The second compiler takes ten times as long for a function. If it started sooner, it would take the
 * processors from the first hundreds of writes.
 */
const runsUntilOptimized = ['--invocation-count-for-maglev=200', '--invocation-count-for-turbofan=2000'];
const runsOfLongBurst = '--invocation-count-for-turbofan=20000';
/** Older versions of V8 count the bytes of bytecode that were run. V8's default is 67584. */
const bytesUntilOptimized = ['--interrupt-budget=11264'];
/** The number of runs for which a function's types must have stayed the same. V8's default is 500. */
const runsOfSameTypes = '--minimum-invocations-after-ic-update=50';
/** Memory may grow by this share of the heap between two collections, percent. */
const heapGrowth = '--heap-growing-percent=300';

/** Set in the `hostEnvironment`. */
const hostVariable = 'FLOTILLA_ON_HOST';

/** A `nice` value: about a tenth of the weight of a normal thread. */
const compilerNiceness = 10;
const collectsAlone = '--no-parallel-scavenge';

/** Changes the flags for the rest of the process's life. V8 reads them at each decision. */
export function tuneForServer(): void {
  const optimizing = countsRuns ? runsUntilOptimized : bytesUntilOptimized;
  for (const flag of [...optimizing, runsOfSameTypes]) setFlagsFromString(flag);
  if (lowerCompilers()) setFlagsFromString(collectsAlone);
}

/**
 * Like `tuneForServer`, for a scheduler. Its work comes in bursts, and the second compiler would cost more than it gains in a burst of some
 * thousand pods. So that compiler waits, from V8 13 on (Node 24): earlier releases of Node have no other optimizing compiler switched on.
 */
export function tuneForScheduler(): void {
  tuneForServer();
  if (Number.parseInt(process.versions.v8, 10) >= 13) setFlagsFromString(runsOfLongBurst);
}

/**
 * Like `tuneForServer`, for a process that holds a store. An API server gains nothing by rarer collections, and
 * on a host the memory is meant for pods.
 */
export function tuneForStore(): void {
  tuneForServer();
  if (process.env[hostVariable] === undefined) setFlagsFromString(heapGrowth);
}

/**
 * A kubelet is mostly idle, like a host's supervisor, on a machine whose memory is meant for pods.
 *
 * A burst of starts would grow the young generation to 32 MiB, and garbage would fill 8 MiB and more of the old one
 * before V8 collects it. Here the young generation keeps its size, and the old one is collected at a quarter of that.
 *
 * The optimizing compiler needs megabytes for a function into which it inlines others, and the C library keeps that
 * memory for each compiler thread. Here it inlines nothing, and waits about thirty times longer than by default.
 */
export function tuneForKubelet(): void {
  const collecting = ['--optimize-for-size', '--semi-space-growth-factor=1', '--incremental-marking-soft-trigger=25'];
  const optimizing = countsRuns
    ? ['--invocation-count-for-maglev=12000', '--invocation-count-for-turbofan=90000']
    : ['--interrupt-budget=2000000'];
  for (const flag of [...collecting, ...optimizing, '--no-turbo-inlining']) setFlagsFromString(flag);
}

const loadCheckMs = 2_000;
/** The event loop's utilization below which a process is at rest. */
const restingUtilization = 0.15;

/**
 * A host's control plane rests most of its life. Lease renewals make hundreds of its functions warm, and V8 would spend the
 * first hour compiling them, for little gain. So the optimizing compiler runs only while the process is busy; its code stays in use.
 */
export function tuneForControlPlane(): void {
  // Later versions have Maglev, whose code is never optimized further if it was made while TurboFan was off.
  if (countsRuns) return;
  let before = performance.eventLoopUtilization();
  let wasBusy = true;
  setInterval(() => {
    const isBusy = performance.eventLoopUtilization(before).utilization > restingUtilization;
    before = performance.eventLoopUtilization();
    if (isBusy !== wasBusy) setFlagsFromString(isBusy ? '--turbofan' : '--no-turbofan');
    wasBusy = isBusy;
  }, loadCheckMs).unref();
}

/**
 * The environment of a host's daemons. By default glibc gives each of V8's threads an arena, and once it has freed a large block,
 * such as a script, each arena keeps twice that size.
 */
export function hostEnvironment(env: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  const malloc = { MALLOC_ARENA_MAX: '2', MALLOC_MMAP_THRESHOLD_: '1048576', MALLOC_TRIM_THRESHOLD_: '1048576' };
  return { ...malloc, ...env, [hostVariable]: '1' };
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
