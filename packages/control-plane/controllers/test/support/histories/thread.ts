/** The thread in which histories run: it checks each subject whose name it gets, and answers with the failure, if there is one. */
import { parentPort, workerData } from 'node:worker_threads';
import { assert, errorMessageOf } from '@flotilla/base';
import { type Extent, checkHistories } from './history.ts';
import { subjects } from './subjects.ts';

// Each history aborts dozens of signals, and each abort makes an error. A failure is told by its steps, not by a stack.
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
