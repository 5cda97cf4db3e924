/**
 * Runs h2load once. It sends unary gRPC calls over several connections, either with a fixed number in flight or at a
 * fixed rate, and takes the request body from a file. h2load rereads that file for each request, so `key-rotation.ts`
 * can vary the key by rewriting the file during the run.
 *
 * h2load checks only the HTTP status. The caller verifies that the calls took effect, using the counts returned here
 * and the store's revision.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import type { Teardown } from '#support/cluster.js';
import { cpuSecondsOfEnded } from '../../proc.ts';

export interface LoadShape {
  readonly connections: number;
  /** The maximum number of concurrent requests on each connection. */
  readonly inFlight: number;
}

export interface Load extends LoadShape {
  readonly endpoint: string;
  readonly path: string;
  readonly bodyFile: string;
  readonly seconds: number;
  /** The total number of requests per second over all connections. Default: as fast as responses arrive. */
  readonly rate?: number;
  /** If set, h2load logs one line per request to this file, from which the latencies are read. */
  readonly logFile?: string;
}

export interface LoadResult {
  readonly perSecond: number;
  /** The number of requests that received an HTTP 200 response before the run ended. */
  readonly answered: number;
  /** The total bytes of response bodies received, including responses that were incomplete when the run ended. */
  readonly dataBytes: number;
  /** The latency of each call in milliseconds, in ascending order. Empty unless `logFile` was set. */
  readonly latenciesMs: readonly number[];
  /** The CPU seconds that h2load itself used. */
  readonly generatorCpuSeconds: number;
}

/**
 * Tolerances for how much longer than requested an h2load run may take: a factor on its duration, a fixed time for the
 * process to start and exit, and a time for opening each connection.
 */
const lateShare = 1.05;
const startSeconds = 0.5;
const connectSeconds = 0.001;

/**
 * Runs h2load with the given load and returns its results.
 * @throws Error if any request failed or got a non-2xx status; the message includes h2load's output
 */
export async function runH2load(scope: Teardown, load: Load): Promise<LoadResult> {
  const { connections, inFlight, seconds, rate, logFile, endpoint, path, bodyFile } = load;
  const duration = `${Math.round(seconds * 1000)}ms`;
  const shape = ['-D', duration, '-c', String(connections), '-m', String(inFlight)];
  const headers = ['-H', 'content-type: application/grpc', '-H', 'te: trailers'];
  const pace = rate === undefined ? [] : [`--rps=${(rate / connections).toFixed(3)}`];
  const log = logFile === undefined ? [] : [`--log-file=${logFile}`];
  const args = [...shape, '-d', bodyFile, ...headers, ...pace, ...log, `http://${endpoint}${path}`];
  const cpuBefore = cpuSecondsOfEnded();
  const startMs = performance.now();
  const printed = await outputOf(scope, args, seconds);
  const tookSeconds = (performance.now() - startMs) / 1000;
  // Reject a run that took too long. h2load computes its rate from the requested duration, not the actual one, so the
  // rate would be too high.
  const longestSeconds = seconds * lateShare + startSeconds + connections * connectSeconds;
  if (tookSeconds > longestSeconds) throw new Error(`h2load took ${tookSeconds.toFixed(1)} s instead of ${seconds} s`);
  return {
    ...parse(printed),
    latenciesMs: logFile === undefined ? [] : latenciesIn(logFile),
    generatorCpuSeconds: cpuSecondsOfEnded() - cpuBefore,
  };
}

/**
 * h2load is killed if it runs this much longer than its requested duration. It would otherwise wait forever on a
 * connection that gets no response.
 */
const timeoutMs = 20_000;

async function outputOf(scope: Teardown, args: readonly string[], seconds: number): Promise<string> {
  const child = spawn('h2load', args, { stdio: ['ignore', 'pipe', 'pipe'] });
  const late = setTimeout(() => child.kill('SIGKILL'), seconds * 1000 + timeoutMs);
  scope.teardown(() => void child.kill('SIGKILL'));
  let printed = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (text) => (printed += String(text)));
  const code = await closed(child);
  clearTimeout(late);
  if (code === null) throw new Error(`h2load did not exit in time and was killed:\n${printed}`);
  if (code !== 0) throw new Error(`h2load ended with ${code}:\n${printed}`);
  return printed;
}

/**
 * Waits until a child process has exited and its output streams have closed.
 * @returns the exit code, or null if a signal killed the process
 */
async function closed(child: ChildProcess): Promise<number | null> {
  await once(child, 'close');
  return child.exitCode;
}

function parse(printed: string): Pick<LoadResult, 'perSecond' | 'answered' | 'dataBytes'> {
  const numbers = (pattern: RegExp): readonly number[] => {
    const found = pattern.exec(printed);
    if (!found) throw new Error(`h2load printed no ${pattern}:\n${printed}`);
    return found.slice(1).map(Number);
  };
  const [perSecond = 0] = numbers(/^finished in [\d.]+[a-z]+, ([\d.]+) req\/s/m);
  const [done = 0, answered = 0, ...faults] = numbers(
    /^requests: .* (\d+) done, (\d+) succeeded, (\d+) failed, (\d+) errored, (\d+) timeout$/m,
  );
  const statuses = numbers(/^status codes: \d+ 2xx, (\d+) 3xx, (\d+) 4xx, (\d+) 5xx$/m);
  if (done !== answered || [...faults, ...statuses].some((count) => count > 0))
    throw new Error(`h2load saw requests fail:\n${printed}`);
  if (answered === 0) throw new Error(`h2load got no answer:\n${printed}`);
  const [dataBytes = 0] = numbers(/^traffic: .* \((\d+)\) data$/m);
  return { perSecond, answered, dataBytes };
}

/**
 * Reads an h2load log and returns the latencies in milliseconds, in ascending order. Each line has three tab-separated
 * fields: start time, HTTP status and duration, with times in microseconds.
 */
function latenciesIn(logFile: string): readonly number[] {
  const lines = readFileSync(logFile, 'latin1').trimEnd().split('\n');
  const latencies = lines.map((line) => Number(line.slice(line.lastIndexOf('\t') + 1)) / 1000);
  return latencies.sort((a, b) => a - b);
}
