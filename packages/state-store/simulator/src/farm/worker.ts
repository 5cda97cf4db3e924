/** Runs the seeds that it is handed, one after the other: one thread of the farm. */
import { parentPort } from 'node:worker_threads';
import { runSeed } from '../run/run-seed.ts';

const port = parentPort;
if (!port) throw new Error('this module is the entry point of a worker thread');

// Most errors of a run are ordinary answers, and their stack traces are slow to collect. To see the stack of a failed
// seed, replay it outside the farm (`make sim SEEDS=1`).
Error.stackTraceLimit = 0;

port.on('message', (seed: number) => {
  runSeed(seed).then(
    (report) => port.postMessage(report),
    // A run reports its own violations, so an exception here is a bug of the simulator.
    (error: unknown) => {
      throw error;
    },
  );
});
