/**
 * The pool of worker processes with which a daemon uses more cores. The daemon's main process owns the ports, and spreads
 * new connections over its workers and itself, round-robin. The daemon decides when a worker starts or retires.
 */
import type { Socket } from 'node:net';
import { allEnded } from '../async/end-all.ts';
import type { Clock, Timer } from '../time/clock.ts';
import type { ConnectionDetails } from './hand-over.ts';
import type { SupervisedProcess } from './supervised-process.ts';

export type PoolProcess = Pick<SupervisedProcess, 'acceptor' | 'close'>;

export interface PoolWorker<Process> {
  /** The lowest number from 1 that no other worker had when this one started. */
  readonly number: number;
  readonly process: Process;
  /** The number of connections that were sent to the worker, and that it has not acknowledged. */
  unconfirmed: number;
  /** A retiring worker gets no new connections. */
  isRetiring: boolean;
  /** The number of the daemon's checks in a row that the worker has not answered. Unless 0, it gets no connections. */
  missedChecks: number;
}

export interface WorkerPoolOptions<Process> {
  readonly startWorker: (number: number) => Process;
  /** Measures the load, and adds or retires workers. Returns false if the checks may pause until `watchLoad`. */
  readonly checkLoad: () => Promise<boolean> | boolean;
  readonly loadPeriodMs: number;
  /** A worker with this many unacknowledged connections counts as stuck, and gets no more. */
  readonly maxUnconfirmed: number;
  readonly stopGraceMs: number;
  readonly clock: Clock;
}

export class WorkerPool<Process extends PoolProcess> {
  /** The workers, oldest first. The daemon deletes one that will not run again. */
  readonly workers = new Set<PoolWorker<Process>>();
  readonly #options: WorkerPoolOptions<Process>;
  #connections = 0;
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(options: WorkerPoolOptions<Process>) {
    this.#options = options;
  }

  /** The number of connections that have been offered to the pool. */
  get connections(): number {
    return this.#connections;
  }

  get isWatchingLoad(): boolean {
    return this.#timer !== undefined;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** @throws the error of `startWorker` */
  add(): PoolWorker<Process> {
    const taken = new Set([...this.workers].map(({ number }) => number));
    let number = 1;
    while (taken.has(number)) number++;
    const process = this.#options.startWorker(number);
    const worker = { number, process, unconfirmed: 0, isRetiring: false, missedChecks: 0 };
    this.workers.add(worker);
    return worker;
  }

  /** Offers a connection to the next worker. If the result is false, the socket is untouched, and the caller serves it. */
  handOver(socket: Socket, details: ConnectionDetails): Promise<boolean> | false {
    const serving = [...this.workers].filter(
      (one) => one.process.acceptor && !one.isRetiring && one.missedChecks === 0,
    );
    // The index after the last worker stands for this process.
    const worker = serving[this.#connections++ % (serving.length + 1)];
    if (!worker?.process.acceptor || worker.unconfirmed >= this.#options.maxUnconfirmed) return false;
    worker.unconfirmed++;
    return worker.process.acceptor.accept(socket, details).finally(() => worker.unconfirmed--);
  }

  /** Starts the periodic checks of the load, unless they run. Their timer doesn't keep the process alive. */
  watchLoad(): void {
    if (this.#timer || this.#isClosed) return;
    const { checkLoad, clock, loadPeriodMs } = this.#options;
    const check = async (): Promise<void> => {
      const goesOn = await checkLoad();
      this.#timer = undefined;
      if (goesOn) this.watchLoad();
    };
    this.#timer = clock.after(loadPeriodMs, () => void check(), { unref: true });
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#timer?.cancel();
    await allEnded([...this.workers].map(({ process }) => process.close(this.#options.stopGraceMs)));
  }
}
