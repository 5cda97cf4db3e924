/**
 * Measures how long a single request within the size limit can block the API server's event loop. The result is the
 * longest event loop iteration, in CPU time of the main thread, as a multiple of the time that `JSON.parse` takes for 3
 * MB of pods. Both times are measured in this process.
 *
 *     node bench/dist/api/longest-turn.js [WORD…]      runs only the requests whose names contain one of the words
 */
import { readFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { startTrial } from '#integration/growth/apiserver/operations.js';
import { type Call, type GrowthServer, startGrowthServer } from '#integration/growth/apiserver/server.js';
import { limitRanges, resourceQuotas } from '@flotilla/api';
import { type CostlyRequest, costlyRequests, ordinaryPod } from './costly-requests.ts';

const bodyMaxBytes = 3 * 1024 * 1024;
const ratioMax = 50;

/**
 * Returns the CPU time of the current thread in milliseconds. The result of `process.cpuUsage()` is not used because it
 * includes V8's garbage collector and compiler threads. It is called only to make the kernel update this thread's
 * `schedstat`.
 */
function threadCpuMs(): number {
  process.cpuUsage();
  return Number(readFileSync('/proc/thread-self/schedstat', 'utf8').split(' ')[0]) / 1e6;
}

const pod = JSON.stringify(ordinaryPod);
const reference = Buffer.from(
  `[${Array.from({ length: bodyMaxBytes / (pod.length + 1) }, () => pod).join()}]`,
).toString();

function parseMs(): number {
  const startMs = threadCpuMs();
  JSON.parse(reference);
  return threadCpuMs() - startMs;
}

/**
 * Sends a request and returns its status code, its total CPU time, and the CPU time of the longest event loop
 * iteration. Timers fire only between iterations, so the CPU time between two timer callbacks is an upper bound for the
 * iteration between them.
 */
async function measure(server: GrowthServer, call: Call) {
  const startMs = threadCpuMs();
  let [lastMs, longestMs] = [startMs, 0];
  const timer = setInterval(() => {
    const nowMs = threadCpuMs();
    longestMs = Math.max(longestMs, nowMs - lastMs);
    lastMs = nowMs;
  }, 1);
  const { code } = await server.send(call);
  await delay(5);
  clearInterval(timer);
  return { code, longestMs, totalMs: lastMs - startMs };
}

/** Prepares the request with about as many items as fit within the body size limit. `end` cleans up afterwards. */
async function largestCall(
  server: GrowthServer,
  request: CostlyRequest,
): Promise<{ call: Call; end(): Promise<void> }> {
  const probeSize = 2_000;
  const bytesAt = (size: number): number => JSON.stringify(request.objectAt(size)).length;
  // This estimate is slightly too high, because later items have longer names. The loop below reduces it until the body
  // fits.
  let size = request.maxSize ?? Math.floor((probeSize * bodyMaxBytes) / bytesAt(probeSize));
  for (let bytes = bytesAt(size); bytes > bodyMaxBytes - 1024; bytes = bytesAt(size))
    size = Math.floor((0.995 * size * bodyMaxBytes) / bytes);
  const trial = startTrial(server, request);
  return { call: await trial.prepare(request.operation, size), end: () => trial.end() };
}

const words = process.argv.slice(2);
const chosen = costlyRequests.filter(({ name }) => words.length === 0 || words.some((word) => name.includes(word)));
const server = await startGrowthServer();
const referenceMs = Array.from({ length: 15 }, parseMs).sort((a, b) => a - b)[7] ?? 0;
console.log(
  `Node ${process.version}. JSON.parse of 3 MB of pods: ${referenceMs.toFixed(1)} ms (median of 15). Goal: at most ${ratioMax} times that.`,
);
console.log('ratio  longest turn   all turns   body  answer  request');
let worst = 0;
for (const request of chosen) {
  if (request.hasNoLimits === true)
    await Promise.all([server.erase(limitRanges, 'limits'), server.erase(resourceQuotas, 'quota')]);
  const { call, end } = await largestCall(server, request);
  const { code, longestMs, totalMs } = await measure(server, call);
  await end();
  const ratio = longestMs / referenceMs;
  worst = Math.max(worst, ratio);
  const megabytes = ((call.body?.length ?? 0) / 2 ** 20).toFixed(1);
  const cells = [
    ratio.toFixed(1).padStart(5),
    `${longestMs.toFixed(0).padStart(9)} ms`,
    `${totalMs.toFixed(0).padStart(7)} ms`,
    `${megabytes} MB`,
    code,
  ];
  console.log(`${cells.join('  ')}    ${request.operation}: ${request.name}`);
}
await server.stop();
console.log(`worst ratio: ${worst.toFixed(1)}: ${worst <= ratioMax ? 'PASS' : 'short'}`);
process.exitCode = worst <= ratioMax ? 0 : 1;
