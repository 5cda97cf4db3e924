/** The entry point of a worker thread of `runSeeds`. It runs each seed that it receives and posts the report back. */
import { parentPort } from 'node:worker_threads';
import type { Operator } from '../plan/run-report.ts';
import { runSeed } from '../run/run-seed.ts';

const port = parentPort;
if (!port) throw new Error('this module is the entry point of a worker thread');

// Stack traces are turned off, because they are slow to capture and most errors in a run are ordinary error responses.
// To see the stack of a failed seed, replay it on the main thread (`make sim SEEDS=1`).
Error.stackTraceLimit = 0;

port.on('message', ({ seed, operator }: { readonly seed: number; readonly operator: Operator }) => {
  runSeed(seed, { operator }).then(
    (report) => port.postMessage(report),
    // A run returns violations in its report, so an exception here is a bug in the simulator itself.
    (error: unknown) => {
      throw error;
    },
  );
});
