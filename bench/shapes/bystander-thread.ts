/**
 * The bystander's thread. It sends one small request after another, and reports the most CPU time that any one server
 * spent while a request was waiting. Unlike elapsed time, that hardly depends on what else the machine does.
 */
import { setPriority } from 'node:os';
import { setTimeout as delay } from 'node:timers/promises';
import { parentPort, workerData } from 'node:worker_threads';
import { readCpuMs } from '../proc.ts';
import type { Bystander, ConnectBystander } from './target.ts';

const pauseMs = 10;

// On Linux this affects only this thread. Time in which it waits for a processor would be blamed on the server.
if (process.getuid?.() === 0) setPriority(-10);

const { module, options, pids } = workerData as Bystander & { readonly pids: readonly number[] };
const { connect } = (await import(module)) as { readonly connect: ConnectBystander<unknown> };
const ask = await connect(options);
await ask();

const load = { isOver: false };
parentPort?.once('message', () => (load.isOver = true));
parentPort?.postMessage('connected');
let waitMs = 0;
while (!load.isOver) {
  const before = pids.map(readCpuMs);
  await ask();
  waitMs = Math.max(waitMs, ...pids.map((pid, index) => readCpuMs(pid) - (before[index] ?? 0)));
  await delay(pauseMs);
}
parentPort?.postMessage(waitMs);
