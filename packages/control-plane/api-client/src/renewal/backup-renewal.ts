/**
 * Renews a leader's or a node's lease from a worker thread while the main thread is too busy to do so (see
 * `renewal-thread.ts`). All leases of a process share one thread, which exists only while the process has a lease that
 * needs it.
 */
import { Worker } from 'node:worker_threads';
import {
  type Logger,
  type Timer,
  answerProgressProbes,
  errorMessageOf,
  hungAfterMs,
  systemClock,
} from '@flotilla/base';
import type { GrpcAccess } from '../transport/election-service.ts';
import {
  type RenewalOrder,
  type RenewedLease,
  createRenewalTimes,
  msSinceRenewal,
  recordRenewal,
} from './renewal-order.ts';

export type { GrpcAccess };
export {
  type ProcessorReport,
  formatStarvation,
  isStarved,
  parseStarvation,
  startProcessorMeter,
} from './processor-time.ts';

/**
 * The minimum duration of a lease that needs no backup renewal thread. That thread only covers stalls of the main
 * thread that are shorter than `hungAfterMs`. A lease this long survives such a stall by itself, because it is renewed
 * after a third of its duration.
 */
export const longLeaseSeconds = (1.5 * hungAfterMs) / 1000;

export interface BackupRenewal {
  /**
   * Notifies the worker thread that the main thread has renewed the lease, with a request that was sent `ageMs`
   * milliseconds ago.
   */
  renewed(ageMs: number): void;
  /**
   * Returns the milliseconds since the last successful renewal was sent, by either the main thread or the worker
   * thread.
   */
  ageMs(): number;
  close(): void;
}

export interface BackupRenewalOptions {
  readonly lease: RenewedLease;
  readonly ttlMs: number;
  /** Milliseconds since the last successful renewal was sent. */
  readonly ageMs: number;
  /** Returns the API servers to try. It is called again at each renewal, because credentials and servers change. */
  readonly servers: () => readonly GrpcAccess[];
  readonly logger: Logger;
}

interface RenewalThread {
  readonly worker: Worker;
  /** The logger of each lease that the worker thread is responsible for, by lease key. */
  readonly loggers: Map<number, Logger>;
  idleTimer?: Timer;
}

/**
 * How long the renewal thread keeps running after its last lease is closed. A leader that loses its lease on a slow
 * machine needs the thread again immediately, and starting a thread is expensive on such a machine.
 */
const idleMs = 30_000;

let shared: RenewalThread | undefined;
let lastKey = 0;

/**
 * Registers a lease with the backup renewal thread, and starts the thread if necessary. Returns undefined for a long
 * lease, which needs no backup. Also returns undefined, and logs a warning, if the thread cannot be started.
 */
export function startBackupRenewal(options: BackupRenewalOptions): BackupRenewal | undefined {
  const { lease, ttlMs, servers, logger } = options;
  if (ttlMs >= longLeaseSeconds * 1000) return undefined;
  let thread: RenewalThread;
  try {
    thread = shared ??= startThread();
  } catch (error) {
    warnOfMissingThread(logger, error);
    return undefined;
  }
  thread.idleTimer?.cancel();
  const key = ++lastKey;
  thread.loggers.set(key, logger);
  const times = createRenewalTimes();
  const post = (order: RenewalOrder): void => thread.worker.postMessage(order);
  let postedServers = '';
  const renewed = (ageMs: number): void => {
    recordRenewal(times, 'main', ageMs);
    const current = servers();
    const summary = JSON.stringify(current.map(({ target, metadata, tls }) => [target, metadata, String(tls?.cert)]));
    if (summary !== postedServers) post({ type: 'renew', key, lease, ttlMs, times, servers: current });
    postedServers = summary;
  };
  renewed(options.ageMs);
  return {
    renewed,
    ageMs: () => msSinceRenewal(times),
    close() {
      post({ type: 'forget', key });
      thread.loggers.delete(key);
      if (thread.loggers.size === 0) thread.idleTimer = systemClock.after(idleMs, () => stop(thread), { unref: true });
    },
  };
}

function startThread(): RenewalThread {
  const probes = answerProgressProbes();
  const worker = new Worker(new URL('./renewal-thread.js', import.meta.url), {
    workerData: probes,
    transferList: [probes],
    execArgv: [],
    resourceLimits: { maxYoungGenerationSizeMb: 2 },
  });
  const thread: RenewalThread = { worker, loggers: new Map() };
  worker.on('message', ({ key, reason }: { readonly key: number; readonly reason: string }) =>
    thread.loggers.get(key)?.debug('the renewal thread failed to renew the lease', { reason }),
  );
  worker.on('error', (error) => {
    for (const logger of thread.loggers.values()) warnOfMissingThread(logger, error);
    stop(thread);
  });
  worker.unref();
  return thread;
}

function stop(thread: RenewalThread): void {
  if (shared === thread) shared = undefined;
  void thread.worker.terminate();
}

function warnOfMissingThread(logger: Logger, error: unknown): void {
  logger.warn('the renewal thread is not running, so the lease expires if this process is busy for its duration', {
    reason: errorMessageOf(error),
  });
}
