/**
 * The watch hub listens to the store and sends each change to the matching watchers on all streams.
 *
 * A watcher is either synced or behind. Synced watchers get their events synchronously at the end of each `apply`. A
 * watcher whose stream is full falls behind. Watchers that are behind are fed from the history in slices, as their
 * streams have space, until they reach the store's revision. So a slow stream uses only a bounded queue and does not
 * block other streams.
 *
 * A watcher receives every change in its interval from its start revision onward, exactly once, in order of main and
 * sub revision. Each revision arrives in one response, unless the watcher requested fragments. If the watcher's next
 * revision has been compacted, it gets one cancellation response instead.
 */
import { type Clock, type Randomness, assert } from '@flotilla/base';
import { type AppliedBatch, StateMachine } from '../state-machine.ts';
import type { Store } from '../store.ts';
import { feedWatchers } from './event-feed.ts';
import { QueuedStream, type WatchStream, type WatchStreamOptions } from './watch-stream.ts';
import type { Watcher } from './watcher.ts';
import { WatcherIndex } from './watcher-index.ts';

export interface WatchHubOptions {
  readonly clock: Clock;
  /** The random source for the jitter of periodic progress notifications. */
  readonly randomness: Randomness;
  /** Interval of the periodic progress notifications. Default: 10 minutes. */
  readonly progressIntervalMs?: number;
  /** Maximum size of the events queued in one stream. Default: 8 MiB, plus 4 KiB per watcher. */
  readonly maxQueuedBytes?: number;
  /** Schedules the next slice of catch-up work to run after pending I/O. Default: `setImmediate`. */
  readonly defer?: (slice: () => void) => void;
  /** Called if the history could not be read. The state is then damaged, and the member must stop. */
  readonly onFailure: (error: unknown) => void;
}

export interface WatchHub {
  openStream(options: WatchStreamOptions): WatchStream;
  readonly streamCount: number;
  readonly watcherCount: number;
  /** The number of watchers that are behind the applied state. */
  readonly slowWatcherCount: number;
  /**
   * The total number of events queued on streams so far, counted once per watcher. `pendingEvents` is the number that
   * have not been sent to a client yet.
   */
  readonly takenEvents: number;
  readonly pendingEvents: number;
  /**
   * Switches to the store that was loaded from a received snapshot. Watchers catch up from that store, or are canceled
   * if their next revision is compacted.
   */
  replaceStore(store: Store): void;
  /** Ends every stream, with `error` if it is given, and cancels all timers. */
  close(error?: Error): void;
}

const defaultProgressIntervalMs = 10 * 60 * 1000;
const watchersPerSlice = 512;
const pagesPerSlice = 32;

export function createWatchHub(store: Store, options: WatchHubOptions): WatchHub {
  return new Hub(machineOf(store), options);
}

function machineOf(store: Store): StateMachine {
  assert(store instanceof StateMachine, 'a watch hub needs a store of this package');
  return store;
}

class Hub implements WatchHub {
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly progressIntervalMs: number;
  readonly maxQueuedBytes: number | undefined;
  readonly #defer: (slice: () => void) => void;
  readonly #onFailure: (error: unknown) => void;
  readonly #streams = new Set<QueuedStream>();
  readonly #synced = new WatcherIndex();
  readonly #behind = new Set<Watcher>();
  #machine: StateMachine;
  #unfollow: () => void;
  #takenEvents = 0;
  #isSliceDue = false;
  #isClosed = false;

  constructor(machine: StateMachine, options: WatchHubOptions) {
    this.clock = options.clock;
    this.randomness = options.randomness;
    this.progressIntervalMs = options.progressIntervalMs ?? defaultProgressIntervalMs;
    this.maxQueuedBytes = options.maxQueuedBytes;
    this.#defer = options.defer ?? ((slice) => void setImmediate(slice));
    this.#onFailure = options.onFailure;
    this.#machine = machine;
    this.#unfollow = machine.follow((batch) => this.#feedSynced(batch));
  }

  get revision(): number {
    return this.#machine.revision;
  }

  get streamCount(): number {
    return this.#streams.size;
  }

  get watcherCount(): number {
    let count = 0;
    for (const { watchers } of this.#streams) count += watchers.size;
    return count;
  }

  get slowWatcherCount(): number {
    return this.#behind.size;
  }

  get takenEvents(): number {
    return this.#takenEvents;
  }

  get pendingEvents(): number {
    let count = 0;
    for (const { pendingEvents } of this.#streams) count += pendingEvents;
    return count;
  }

  openStream(options: WatchStreamOptions): WatchStream {
    const stream = new QueuedStream(this, options);
    this.#streams.add(stream);
    if (this.#isClosed) stream.close();
    return stream;
  }

  replaceStore(store: Store): void {
    const sentTo = this.revision;
    this.#unfollow();
    this.#machine = machineOf(store);
    this.#unfollow = this.#machine.follow((batch) => this.#feedSynced(batch));
    for (const { watchers } of this.#streams) {
      for (const watcher of watchers.values()) {
        if (watcher.isSynced) this.#fallBehind(watcher, Math.max(watcher.options.startRevision, sentTo + 1));
      }
    }
    this.#scheduleSlice();
  }

  close(error?: Error): void {
    this.#isClosed = true;
    this.#unfollow();
    for (const stream of this.#streams) stream.close(error);
  }

  add(watcher: Watcher): void {
    if (watcher.options.startRevision > this.revision) {
      this.#sync(watcher);
    } else {
      this.#behind.add(watcher);
      this.#scheduleSlice();
    }
  }

  remove(watcher: Watcher): void {
    this.#behind.delete(watcher);
    if (watcher.isSynced) this.#synced.remove(watcher);
  }

  spaceMade(): void {
    this.#scheduleSlice();
  }

  eventsTaken(count: number): void {
    this.#takenEvents += count;
  }

  closed(stream: QueuedStream): void {
    this.#streams.delete(stream);
  }

  #sync(watcher: Watcher): void {
    this.#behind.delete(watcher);
    watcher.isSynced = true;
    this.#synced.add(watcher);
  }

  #fallBehind(watcher: Watcher, nextRevision: number): void {
    if (watcher.isSynced) this.#synced.remove(watcher);
    watcher.isSynced = false;
    watcher.nextRevision = nextRevision;
    this.#behind.add(watcher);
  }

  #feedSynced({ revisionBefore, revision }: AppliedBatch): void {
    if (revision === revisionBefore || this.#synced.isEmpty) return;
    const late = feedWatchers(this.#synced, this.#machine, { from: revisionBefore + 1, to: revision });
    for (const [watcher, nextRevision] of late) this.#fallBehind(watcher, nextRevision);
  }

  #scheduleSlice(): void {
    if (this.#isSliceDue || this.#isClosed || this.#behind.size === 0) return;
    this.#isSliceDue = true;
    this.#defer(() => {
      this.#isSliceDue = false;
      try {
        if (!this.#isClosed && this.#catchUp()) this.#scheduleSlice();
      } catch (error) {
        this.#onFailure(error);
      }
    });
  }

  /**
   * Sends one slice of the history to the watchers that are behind. Returns true if another slice should be scheduled.
   */
  #catchUp(): boolean {
    const chosen = this.#chooseBehind();
    if (chosen.length === 0) return false;
    const { history } = this.#machine.keyspace;
    const from = Math.min(...chosen.map((watcher) => watcher.nextRevision));
    const lastPage = history.page(history.pageIndexFrom(from) + pagesPerSlice);
    const to = Math.min(this.revision, lastPage?.lastMain ?? Infinity);

    const index = new WatcherIndex();
    for (const watcher of chosen) index.add(watcher);
    const late = feedWatchers(index, this.#machine, { from, to, headerRevision: this.revision });
    for (const watcher of chosen) {
      watcher.nextRevision = late.get(watcher) ?? Math.max(watcher.nextRevision, to + 1);
      if (watcher.nextRevision > this.revision) this.#sync(watcher);
    }
    return true;
  }

  /**
   * Returns the watchers that are behind and whose streams have space. Cancels the watchers whose next revision has
   * been compacted.
   */
  #chooseBehind(): Watcher[] {
    const { compactRevision } = this.#machine;
    const chosen: Watcher[] = [];
    for (const watcher of this.#behind) {
      const { sink } = watcher.options;
      if (watcher.nextRevision < compactRevision) {
        this.#behind.delete(watcher);
        sink.sendCompacted(watcher, compactRevision);
      } else if (sink.hasSpace && chosen.push(watcher) === watchersPerSlice) {
        break;
      }
    }
    return chosen;
  }
}
