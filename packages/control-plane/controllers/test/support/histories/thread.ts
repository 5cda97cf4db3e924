/**
 * The worker thread that runs randomized sequences of operations against the controllers. It receives the name of an
 * entry in `subjects`, tests that entry, and replies with the failure message, if there is one.
 */
import { parentPort, workerData } from 'node:worker_threads';
import { assert, errorMessageOf } from '@flotilla/base';
import { type Extent, checkHistories } from './history.ts';
import { subjects } from './subjects.ts';

// Disable stack traces for speed: each history aborts dozens of signals, and each abort creates an error. A failure is
// reported as a list of steps, so no stack trace is needed.
Error.stackTraceLimit = 0;

async function failureOf(name: string): Promise<string | undefined> {
  const subject = subjects.find((one) => one.name === name);
  assert(subject !== undefined, `no subject is called "${name}"`);
  try {
    await checkHistories(subject, workerData as Extent);
    return undefined;
  } catch (error) {
    return `${errorMessageOf(error)}\n${error instanceof Error ? errorMessageOf(error.cause) : ''}`;
  }
}

parentPort?.on('message', (name: string) => void failureOf(name).then((failure) => parentPort?.postMessage(failure)));
