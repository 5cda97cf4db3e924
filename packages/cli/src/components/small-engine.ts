/**
 * How V8 runs a kubelet, which waits most of the time on a machine whose memory is meant for pods. V8's own settings
 * are for a program that works all the time. As in `engine.ts`, they are changed when the component is ready.
 *
 * **Collecting.** A burst of starts makes the young generation grow to 32 MiB, and garbage fills 8 MiB and more of the
 * old one before V8 collects it. Here the young generation keeps its size, and the old one is collected when a quarter
 * of that room is filled.
 *
 * **Compiling.** The optimising compiler needs megabytes for a function into which it inlines others, and the C library
 * keeps that memory for each of the compiler's threads. Here the compiler inlines nothing, and optimises only code that
 * runs a lot, as for a flood of logs.
 */
import { setFlagsFromString } from 'node:v8';
import { countsRuns } from './engine.ts';

const collecting = ['--optimize-for-size', '--semi-space-growth-factor=1', '--incremental-marking-soft-trigger=25'];
/** About thirty times V8's defaults. */
const lateOptimising = countsRuns
  ? ['--invocation-count-for-maglev=12000', '--invocation-count-for-turbofan=90000']
  : ['--interrupt-budget=2000000'];

/** Changes the flags for the rest of the process's life. */
export function runSmall(): void {
  for (const flag of [...collecting, ...lateOptimising, '--no-turbo-inlining']) setFlagsFromString(flag);
}
