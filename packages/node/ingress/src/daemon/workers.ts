/**
 * Spreads the ingress controller's connections over several processes. The controller's main process listens on the
 * ports. While it is busy, it starts worker processes one at a time, and distributes new connections among them
 * and itself round-robin. A worker reads the routes from the API server itself.
 */
import type { Socket } from 'node:net';
import { type Clock, type Logger, type Timer, allEnded, errorMessageOf } from '@flotilla/base';
import type { SupervisedProcess } from '@flotilla/base/daemon';

export interface IngressWorkerOptions {
  readonly maxWorkers: number;
  /** Starts a worker, which is restarted whenever it exits. */
  readonly startWorker: (name: string) => Pick<SupervisedProcess, 'acceptor' | 'close'>;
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
/**
 * The maximum number of connections that may be passed to a worker without being acknowledged. A worker at this limit
 * is considered stuck, and gets no more connections until it acknowledges some.
 */
const maxUnconfirmed = 128;
const stopGraceMs = 1_000;

export function createIngressWorkers(options: IngressWorkerOptions): IngressWorkers {
  const { maxWorkers, startWorker, cpuMs, onBusy, clock, logger } = options;
  const workers: { readonly process: ReturnType<typeof startWorker>; unconfirmed: number }[] = [];
  let connections = 0;
  let timer: Timer | undefined;

  const watchLoad = (): void => {
    const before = { cpuMs: cpuMs(), atMs: clock.monotonicMs(), connections };
    const check = (): void => {
      const share = (cpuMs() - before.cpuMs) / (clock.monotonicMs() - before.atMs);
      // Ignore high CPU usage before the first connection, because it comes from the process's startup.
      if (share > busyShare && before.connections > 0) {
        onBusy();
        if (workers.length < maxWorkers && workers.every(({ process }) => process.acceptor)) addWorker();
      }
      watchLoad();
    };
    timer = clock.after(loadPeriodMs, check, { unref: true });
  };
  const addWorker = (): void => {
    const name = `ingress-worker-${workers.length + 1}`;
    try {
      workers.push({ process: startWorker(name), unconfirmed: 0 });
      logger.info('the ingress controller is busy; starting a worker', { name });
    } catch (error) {
      logger.warn('failed to start a worker', { name, reason: errorMessageOf(error) });
    }
  };
  watchLoad();

  return {
    async handOver(socket, scheme) {
      // Distribute connections round-robin. The extra index after the last worker means that this process serves the
      // connection itself.
      const worker = workers[connections++ % (workers.length + 1)];
      const acceptor = worker?.process.acceptor;
      if (!worker || !acceptor || worker.unconfirmed >= maxUnconfirmed) return false;
      worker.unconfirmed++;
      const isTaken = await acceptor.accept(socket, { isTls: scheme === 'https' });
      worker.unconfirmed--;
      return isTaken;
    },
    async close() {
      timer?.cancel();
      await allEnded(workers.map(({ process }) => process.close(stopGraceMs)));
    },
  };
}
