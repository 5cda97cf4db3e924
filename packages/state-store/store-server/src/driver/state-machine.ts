/**
 * Holds a member's applied state and the parts that depend on it: the state files, the watches and the lessor (the
 * lease manager). Installing a snapshot replaces the store, so callers must read `store` again after each await.
 * Watches are moved to the new store.
 */
import type { ClientBudget, Clock, Logger, Randomness } from '@flotilla/base';
import {
  type CompactionObserver,
  type Lessor,
  type OpenedState,
  OperationCounts,
  ReadScheduler,
  type WatchHub,
  createLessor,
  createWatchHub,
  toRpcError,
} from '@flotilla/mvcc';
import type { StoreMetrics, CompactionMetrics } from '../metrics/metrics.ts';
import { Sessions } from './sessions.ts';

export interface StateMachineOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly randomness: Randomness;
  readonly clientBudget: ClientBudget;
  readonly watchProgressIntervalMs: number;
  /** Milliseconds after which an unused simple auth token expires. */
  readonly authTokenTtlMs: number;
  /** Runs `callback` after the event loop has polled the sockets. */
  readonly endOfIteration: (callback: () => void) => void;
  readonly metrics: Pick<StoreMetrics, 'leases' | 'compactions'>;
  readonly onFailure: (error: unknown) => void;
}

export class StateMachine {
  /** The simple auth tokens issued by applied entries. */
  readonly sessions: Sessions;
  readonly scheduler: ReadScheduler;
  readonly #options: StateMachineOptions;
  #opened: OpenedState;
  /** The accumulated operation counts of earlier stores that were replaced by snapshots. */
  readonly #countsBefore = new OperationCounts();
  readonly #watchHub: WatchHub;
  #lessor: Lessor;
  readonly #awaitingSlice: (() => void)[] = [];

  constructor(opened: OpenedState, options: StateMachineOptions) {
    this.#options = options;
    this.#opened = opened;
    const { clock, randomness, watchProgressIntervalMs, endOfIteration, onFailure } = options;
    this.scheduler = new ReadScheduler({ budget: options.clientBudget, nextSlice: () => this.nextSlice() });
    const hubOptions = {
      clock,
      randomness,
      scheduler: this.scheduler,
      progressIntervalMs: watchProgressIntervalMs,
      defer: endOfIteration,
      onFailure,
    };
    this.#watchHub = createWatchHub(opened.store, hubOptions);
    this.#lessor = this.#follow(opened);
    this.sessions = new Sessions({ clock, ttlMs: options.authTokenTtlMs });
    opened.store.auth.observe(this.sessions);
  }

  /** The operation counts since the member started, including those of stores that were replaced by snapshots. */
  get counts(): OperationCounts {
    const sum = new OperationCounts();
    sum.add(this.#countsBefore);
    sum.add(this.store.counts);
    return sum;
  }

  #follow({ store }: OpenedState): Lessor {
    const { clock, metrics } = this.#options;
    store.observeCompactions(compactionTimes(metrics.compactions, clock, this.#options.logger));
    const { granted, revoked, ttlSeconds } = metrics.leases;
    return createLessor(store, {
      clock,
      onGranted(lease) {
        granted.add(1);
        ttlSeconds.observe(lease.ttlSeconds);
      },
      onRevoked: () => revoked.add(1),
    });
  }

  /**
   * Yields to the event loop. Long-running work awaits this between slices. Only one waiting caller resumes per event
   * loop iteration.
   */
  nextSlice(): Promise<void> {
    return new Promise((resolve) => {
      if (this.#awaitingSlice.push(resolve) === 1) this.#scheduleSlice();
    });
  }

  #scheduleSlice(): void {
    this.#options.endOfIteration(() => {
      this.#awaitingSlice.shift()?.();
      if (this.#awaitingSlice.length > 0) this.#scheduleSlice();
    });
  }

  get store(): OpenedState['store'] {
    return this.#opened.store;
  }

  get state(): OpenedState['state'] {
    return this.#opened.state;
  }

  get watchHub(): WatchHub {
    return this.#watchHub;
  }

  get lessor(): Lessor {
    return this.#lessor;
  }

  /**
   * Switches to the state from an installed snapshot. Watchers catch up from the new store, or are told that the
   * revisions they need are compacted.
   */
  replace(opened: OpenedState): void {
    this.#lessor.close();
    this.#countsBefore.add(this.store.counts);
    this.#opened = opened;
    this.#watchHub.replaceStore(opened.store);
    opened.store.auth.observe(this.sessions);
    this.sessions.replaced();
    this.#lessor = this.#follow(opened);
  }

  async close(): Promise<void> {
    this.#watchHub.close(toRpcError('serverStopped'));
    this.#lessor.close();
    await this.#opened.state.close();
  }
}

/** Returns an observer that records the duration and the pauses of key-value compactions in the metrics and the log. */
function compactionTimes(metrics: CompactionMetrics, clock: Clock, logger: Logger): CompactionObserver {
  let beganMs = 0;
  let sliceBeganMs = 0;
  return {
    began() {
      beganMs = clock.monotonicMs();
    },
    sliceBegan() {
      sliceBeganMs = clock.monotonicMs();
    },
    sliceEnded() {
      const tookMs = clock.monotonicMs() - sliceBeganMs;
      metrics.indexPauseMs.observe(tookMs);
      metrics.pauseMs.observe(tookMs);
    },
    ended() {
      const tookMs = clock.monotonicMs() - beganMs;
      logger.info('finished scheduled compaction', { tookMs: Math.ceil(tookMs) });
      metrics.totalMs.observe(tookMs);
      metrics.last.set(Math.floor(clock.wallMs() / 1000));
    },
  };
}
