/**
 * Decides when the ingress controller adds a process to its pool of workers: one at a time, while its main process is
 * busy. A worker reads the routes from the API server itself.
 */
import type { Socket } from 'node:net';
import { type Clock, type Logger, errorMessageOf } from '@flotilla/base';
import { type PoolProcess, WorkerPool } from '@flotilla/base/daemon';

export interface IngressWorkerOptions {
  readonly maxWorkers: number;
  /** Starts a worker, which is restarted whenever it exits. */
  readonly startWorker: (name: string) => PoolProcess;
  /** Returns the CPU time that this process has used, in milliseconds. */
  readonly cpuMs: () => number;
  /** Called after each load check (every 2 s) that finds this process's CPU usage above `busyShare`. */
  readonly onBusy: () => void;
  readonly clock: Clock;
  readonly logger: Logger;
}

export interface IngressWorkers {
  /** Resolves to true if a worker has taken the connection. Otherwise the connection is untouched, and this process serves it. */
  handOver(socket: Socket, scheme: 'http' | 'https'): Promise<boolean>;
  close(): Promise<void>;
}

const loadPeriodMs = 2_000;
/** This process counts as busy if it has used more than this fraction of a CPU core during the last `loadPeriodMs`. */
const busyShare = 0.6;

export function createIngressWorkers(options: IngressWorkerOptions): IngressWorkers {
  const { maxWorkers, startWorker, cpuMs, onBusy, clock, logger } = options;
  const nameOf = (number: number): string => `ingress-worker-${number}`;
  const measure = () => ({ cpuMs: cpuMs(), atMs: clock.monotonicMs(), connections: pool.connections });
  const addWorker = (): void => {
    const name = nameOf(pool.workers.size + 1);
    try {
      pool.add();
      logger.info('the ingress controller is busy; starting a worker', { name });
    } catch (error) {
      logger.warn('failed to start a worker', { name, reason: errorMessageOf(error) });
    }
  };
  const checkLoad = (): true => {
    const before = last;
    last = measure();
    // High CPU usage before the first connection comes from the process's startup.
    if ((last.cpuMs - before.cpuMs) / (last.atMs - before.atMs) > busyShare && before.connections > 0) {
      onBusy();
      if (pool.workers.size < maxWorkers && [...pool.workers].every(({ process }) => process.acceptor)) addWorker();
    }
    return true;
  };
  const pool: WorkerPool<PoolProcess> = new WorkerPool({
    startWorker: (number) => startWorker(nameOf(number)),
    checkLoad,
    loadPeriodMs,
    maxUnconfirmed: 128,
    stopGraceMs: 1_000,
    clock,
  });
  let last = measure();
  pool.watchLoad();
  return {
    handOver: async (socket, scheme) => await pool.handOver(socket, { isTls: scheme === 'https' }),
    close: () => pool.close(),
  };
}
