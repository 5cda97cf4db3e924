/** Opens TCP connections and closes them without sending a byte, on a node or where the checks run. */
import { type Clock, dialTcp, errorCodeOf, errorMessageOf, isRecord, poll, sleep } from '@flotilla/base';
import type { ProbeFailure } from '@flotilla/network';
import { addressAndPort, hasFields, isListOf, parseReportRequest } from './node-report.ts';

export interface PortReport {
  readonly failures: readonly ProbeFailure[];
  /** The targets at whose port a program of the node listens. */
  readonly bound: readonly string[];
}

interface Limits {
  readonly clock: Clock;
  readonly probesEndMs: number;
}

export const maxPortsPerNode = 300;
export const noAnswer = 'no answer';
/** A failure counts only if it lasts this long, because routes follow a change with some delay. */
const lastingMs = 3_000;
const pauseMs = 500;

/**
 * Repeats an attempt until it succeeds or has failed for a while. A slow attempt gets all the time that is left.
 * @param attempt rejects or resolves to a reason if it fails
 * @returns the reason for the last failure, or undefined after a success
 * @throws if too little time was left to tell a failure from a loaded machine
 */
export async function findLastingFailure(
  attempt: (signal: AbortSignal) => Promise<string | undefined>,
  { clock, probesEndMs }: Limits,
): Promise<string | undefined> {
  const [startMs, late] = [clock.monotonicMs(), new AbortController()];
  // The second timer lets the event loop first process an answer that arrived while this process was stalled.
  const timer = clock.after(Math.max(1, probesEndMs - startMs), () => clock.after(1, () => late.abort()));
  const explain = (error: unknown): string =>
    late.signal.aborted ? noAnswer : (errorCodeOf(error) ?? errorMessageOf(error));
  try {
    const verdict = await poll(
      async () => {
        const reason = await attempt(late.signal).catch(explain);
        return (reason === undefined || clock.monotonicMs() - startMs >= lastingMs) && { reason };
      },
      { clock, signal: late.signal, interval: pauseMs },
    );
    return verdict.reason;
  } catch (error) {
    throw late.signal.aborted ? new Error('too little time was left for the probes') : error;
  } finally {
    timer.cancel();
  }
}

/**
 * Connects to `address:port`, and returns the reason if that keeps failing. Throws like `findLastingFailure`.
 * @param lingerMs how long to wait for the reset with which a userspace proxy says that it has reached no backend
 */
export function probePort(target: string, limits: Limits, lingerMs = 0): Promise<string | undefined> {
  const [host = '', port] = target.split(':');
  return findLastingFailure(async (signal) => {
    const socket = await dialTcp({ host, port: Number(port) }, { signal });
    let reason: string | undefined;
    socket.on('error', (error) => (reason = errorCodeOf(error)));
    if (lingerMs > 0) await sleep(limits.clock, lingerMs, signal);
    const hasBackendSpoken = socket.bytesRead > 0;
    socket.destroy();
    return hasBackendSpoken ? undefined : reason;
  }, limits);
}

/**
 * Answers `/flotilla/report?connect=ADDRESS:PORT,…`.
 * @param boundPorts the addresses at which the node's programs listen, by TCP port
 */
export async function reportPorts(
  query: URLSearchParams,
  boundPorts: ReadonlyMap<number, readonly string[]>,
  clock: Clock,
): Promise<PortReport> {
  const targets = (query.get('connect') ?? '').split(',', maxPortsPerNode).filter((one) => addressAndPort.test(one));
  const limits = { clock, probesEndMs: clock.monotonicMs() + parseReportRequest(query).timeoutMs };
  const failures = await Promise.all(
    targets.map(async (target) => {
      const reason = await probePort(target, limits);
      return reason === undefined ? [] : { target, reason };
    }),
  );
  const bound = targets.filter((target) => {
    const [host, port] = target.split(':');
    return boundPorts.get(Number(port))?.some((address) => [host, '0.0.0.0', '::'].includes(address));
  });
  return { failures: failures.flat(), bound };
}

export function isPortReport(value: unknown): value is PortReport {
  return (
    isRecord(value) &&
    Array.isArray(value['bound']) &&
    isListOf(value['failures'], (one) => hasFields(one, 'string', ['target', 'reason']))
  );
}
