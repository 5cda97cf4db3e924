/**
 * Runs the workers of an API server: decides when its pool starts and retires them, and keeps them in step.
 *
 * A retiring worker gets no new connections, and asks its clients to move. It is stopped only when its last connection
 * has ended, so no request fails. If the load returns before that, it serves again.
 */
import { type Clock, type Logger, errorMessageOf, markHandled, within } from '@flotilla/base';
import { type PoolWorker, type ProcessCalls, type SupervisedProcess, WorkerPool } from '@flotilla/base/daemon';
import type { Metric } from '@flotilla/base/metrics';
import type { GroupMember, HandOver, ProcessGroup, WorkerFunctions } from './group.ts';
import { type Capacity, createScaling, loadPeriodMs } from './scaling.ts';
import { SharedMarks } from './shared-marks.ts';

export interface WorkerProcess extends Pick<SupervisedProcess, 'acceptor' | 'state' | 'exitCode' | 'ready' | 'close'> {
  readonly call: ProcessCalls<WorkerFunctions>['call'];
}

export interface PrimaryOptions {
  /** The number of processes. Default: it follows the load. */
  readonly fixedSize: number | undefined;
  /** @throws if no worker can be started */
  readonly startWorker: (number: number) => WorkerProcess;
  readonly measureLoad: () => number;
  readonly capacity: () => Capacity;
  readonly clock: Clock;
  readonly logger: Logger;
}

type Worker = PoolWorker<WorkerProcess>;

/** An idle server has no timer. It measures its load after each time that it has received this many requests. */
const requestsPerWakeUp = 128;
/** A worker that doesn't answer within this time counts as busy, gets no connections, and is missing from the metrics. */
const answerMaxMs = 5_000;
const maxMissedChecks = 5;
const pauseAfterFailureMs = 60_000;
const stopGraceMs = 1_500;

export class Primary implements ProcessGroup {
  readonly marks = new SharedMarks();
  readonly #options: PrimaryOptions;
  readonly #scaling = createScaling();
  readonly #pool: WorkerPool<WorkerProcess>;
  #own: GroupMember | undefined;
  #requests = 0;
  #size = 1;
  #nextStartMs = -Infinity;

  constructor(options: PrimaryOptions) {
    this.#options = options;
    const checkLoad = () => this.#checkLoad();
    this.#pool = new WorkerPool({ ...options, checkLoad, loadPeriodMs, maxUnconfirmed: 16, stopGraceMs });
  }

  /** Begins to manage workers, once this process serves. Resolves when a fixed number of them is ready. */
  async start(own: GroupMember): Promise<void> {
    this.#own = own;
    const { fixedSize = 1 } = this.#options;
    const workers = Array.from({ length: fixedSize - 1 }, () => this.#add());
    const starts = workers.map(({ process }) =>
      process.ready.catch((error: unknown) => {
        // A worker that was killed is replaced at the first check.
        if (process.state !== 'ended') throw error;
      }),
    );
    await Promise.all(starts);
    if (workers.length > 0) this.#pool.watchLoad();
  }

  size(): number {
    return this.#size;
  }

  readonly onRequest = (): void => {
    if (this.#pool.isWatchingLoad || ++this.#requests % requestsPerWakeUp !== 0 || !this.#own) return;
    this.#options.measureLoad();
    this.#pool.watchLoad();
  };

  readonly handOver: HandOver = (socket, details) => this.#pool.handOver(socket, details);

  readonly shareManifests = (): void => {
    const all = this.#own?.manifests() ?? [];
    if (all.length > 0) for (const { process } of this.#ready()) markHandled(process.call('adoptManifests', all));
  };

  readonly awaitAuditWriters = async (): Promise<void> => {
    // A worker writes synchronously, so it is between two events when it answers.
    await Promise.all(this.#ready().map(({ process }) => this.#answerOf(Promise.resolve(process.acceptor?.ping()))));
  };

  async metrics(): Promise<readonly Metric[]> {
    const ofWorkers = this.#ready().map(async ({ number, process }) => {
      const metrics = (await this.#answerOf(process.call('metrics', undefined))) ?? [];
      return metrics.map((metric) => withLabel(metric, { worker: String(number) }));
    });
    const byName = new Map<string, Metric>();
    for (const metric of (await Promise.all([this.#own?.metrics() ?? [], ...ofWorkers])).flat())
      byName.set(metric.name, { ...metric, samples: (byName.get(metric.name)?.samples ?? []).concat(metric.samples) });
    return [...byName.values()];
  }

  close(): Promise<void> {
    return this.#pool.close();
  }

  #ready(): readonly Worker[] {
    return [...this.#pool.workers].filter(({ process }) => process.state === 'ready');
  }

  #serving(): readonly Worker[] {
    return this.#ready().filter(({ isRetiring }) => !isRetiring);
  }

  async #checkLoad(): Promise<boolean> {
    await this.#check().catch((error: unknown) => this.#pauseStarts(errorMessageOf(error)));
    const isShort = this.#size < (this.#options.fixedSize ?? 1);
    return this.#pool.workers.size > 0 || isShort || !this.#scaling.isSettled();
  }

  async #check(): Promise<void> {
    const { fixedSize, measureLoad, capacity, clock, logger } = this.#options;
    for (const worker of this.#pool.workers) {
      if (worker.process.state === 'starting' || worker.process.state === 'ready') continue;
      this.#pool.workers.delete(worker);
      if (worker.process.state === 'ended' && worker.process.exitCode !== 0) this.#reportUnfinishedRequests(worker);
      if (worker.process.state === 'failed') this.#pauseStarts('a worker has failed to start');
    }
    const loads = [measureLoad(), ...(await Promise.all(this.#ready().map((worker) => this.#visit(worker)))).flat()];
    this.#announceSize();
    const wanted = fixedSize ?? this.#scaling.decide(loads, capacity);
    const newest = this.#serving().at(-1);
    if (newest && wanted < loads.length) {
      logger.info('the load has fallen; retiring a worker', { worker: newest.number });
      newest.isRetiring = true;
    }
    if (wanted <= loads.length || this.#pool.isClosed) return;
    const retiring = this.#ready().find(({ isRetiring }) => isRetiring);
    if (retiring) retiring.isRetiring = false;
    else if (this.#ready().length === this.#pool.workers.size && clock.monotonicMs() >= this.#nextStartMs) this.#add();
  }

  /** Returns the load of a serving worker. Moves a retiring one's clients, or stops it if it has none. */
  async #visit(worker: Worker): Promise<readonly number[]> {
    const { process, isRetiring, unconfirmed } = worker;
    const report = await this.#answerOf(process.call('report', undefined));
    worker.missedChecks = report ? 0 : worker.missedChecks + 1;
    if (worker.missedChecks >= maxMissedChecks) {
      this.#options.logger.warn('a worker does not answer; ending it', { worker: worker.number });
      this.#reportUnfinishedRequests(worker);
      await process.close(stopGraceMs);
      return [];
    }
    if (!isRetiring) return [report?.load ?? 1];
    if (report?.connections !== 0 || unconfirmed > 0) markHandled(process.call('shedConnections', 'all'));
    else await process.close(stopGraceMs);
    return [];
  }

  /** The requests that die with a worker get no final audit event. Their number is unknown, so they count as one. */
  #reportUnfinishedRequests({ number }: Worker): void {
    void this.#own?.auditLog?.reportLoss(`worker ${number} has died, perhaps with unfinished requests`);
  }

  #add(): Worker {
    const worker = this.#pool.add();
    this.#options.logger.info('starting a worker', { worker: worker.number });
    const share = (): void => {
      this.#announceSize();
      this.shareManifests();
      // An HTTP/1.1 client has a pool of connections, of which the new worker should get its part.
      this.#own?.shedConnections('http1');
      for (const { process } of this.#ready()) markHandled(process.call('shedConnections', 'http1'));
    };
    markHandled(worker.process.ready.then(share));
    return worker;
  }

  #announceSize(): void {
    this.#size = 1 + this.#ready().length;
    for (const { process } of this.#ready()) markHandled(process.call('resize', this.#size));
  }

  #pauseStarts(reason: string): void {
    this.#nextStartMs = this.#options.clock.monotonicMs() + pauseAfterFailureMs;
    this.#options.logger.warn('failed to add a worker', { reason });
  }

  /** Resolves to undefined if the worker is too slow, or has exited. */
  #answerOf<T>(call: Promise<T>): Promise<T | undefined> {
    return within(call, { clock: this.#options.clock, timeoutMs: answerMaxMs }).catch(() => undefined);
  }
}

function withLabel(metric: Metric, label: Readonly<Record<string, string>>): Metric {
  return { ...metric, samples: metric.samples.map((one) => ({ ...one, labels: { ...one.labels, ...label } })) };
}
