/**
 * The watch hub listens to the store and sends each change to the matching watchers on all streams.
 *
 * A watcher is either synced or behind. Synced watchers get their events at the end of each `apply`, or in further
 * slices if that is too much work. A watcher whose stream is full falls behind. Watchers that are behind are fed from
 * the history as their streams have space, until they reach the synced ones. So a slow stream uses only a bounded queue
 * and does not block other streams.
 *
 * A watcher receives every change in its interval from its start revision onward, exactly once, in order of main and
 * sub revision. Each revision arrives in one response, unless the watcher requested fragments. If the watcher's next
 * revision has been compacted, it gets one cancellation response instead.
 */
import { type Clock, type Randomness, assert, deferToEventLoop } from '@flotilla/base';
import type { Pin } from '../mvcc/pins.ts';
import type { ReadScheduler } from '../reads/read-scheduler.ts';
import { type Slice, endlessSlice, sliceWork } from '../mvcc/slice.ts';
import { StateMachine } from '../state-machine.ts';
import type { Store } from '../store.ts';
import { oldestRevisionFor } from './event.ts';
import { type FeedOptions, feedWatchers } from './event-feed.ts';
import { QueuedStream, type WatchStream, type WatchStreamOptions } from './watch-stream.ts';
import type { Watcher } from './watcher.ts';
import { WatcherIndex } from './watcher-index.ts';

export interface WatchHubOptions {
  readonly clock: Clock;
  /** Runs the reads of large revisions, and has the budget toward which the streams' queues count. */
  readonly scheduler: ReadScheduler;
  /** The random source for the jitter of periodic progress notifications. */
  readonly randomness: Randomness;
  /** Interval of the periodic progress notifications. Default: 10 minutes. */
  readonly progressIntervalMs?: number;
  /** Maximum size of the events queued in one stream. Default: 8 MiB, plus 4 KiB per watcher. */
  readonly maxQueuedBytes?: number;
  /** Maximum memory for the events that are collected before they are sent. Default: 16 MiB. */
  readonly maxGatheredBytes?: number;
  /** The work of one slice. Default: about 15 ms. */
  readonly sliceWork?: number;
  /** Schedules the next slice of work to run after pending I/O. Default: `deferToEventLoop`. */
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
const watchersPerPass = 2048;
const pagesPerPass = 32;

/** Feeding one range of revisions to one index of watchers. */
interface Pass extends Pick<FeedOptions, 'index' | 'from' | 'to'> {
  readonly steps: Generator<void, void>;
  readonly slice: Slice;
  readonly pin: Pin;
}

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
  readonly scheduler: ReadScheduler;
  readonly #defer: (slice: () => void) => void;
  readonly #onFailure: (error: unknown) => void;
  readonly #maxGatheredBytes: number;
  readonly #sliceWork: number;
  readonly #streams = new Set<QueuedStream>();
  readonly #synced = new WatcherIndex();
  readonly #behind = new Set<Watcher>();
  /** The watchers that are behind and take part in `#catchUpPass`. */
  readonly #catchingUp = new Set<Watcher>();
  #livePass: Pass | undefined;
  #catchUpPass: Pass | undefined;
  /** The last revision of the passes for synced watchers that have begun. */
  #fedTo: number;
  #machine: StateMachine;
  #unfollow: () => void;
  #takenEvents = 0;
  #isSliceDue = false;
  #waitsForBudget = false;
  #isClosed = false;

  constructor(machine: StateMachine, options: WatchHubOptions) {
    this.clock = options.clock;
    this.randomness = options.randomness;
    this.scheduler = options.scheduler;
    this.progressIntervalMs = options.progressIntervalMs ?? defaultProgressIntervalMs;
    this.maxQueuedBytes = options.maxQueuedBytes;
    this.#maxGatheredBytes = options.maxGatheredBytes ?? 16 * 1024 * 1024;
    this.#sliceWork = options.sliceWork ?? 8 * sliceWork;
    this.#defer = options.defer ?? deferToEventLoop;
    this.#onFailure = options.onFailure;
    this.#machine = machine;
    this.#fedTo = machine.revision;
    this.#unfollow = machine.follow(() => this.#applied());
  }

  get revision(): number {
    return this.#machine.revision;
  }

  get isFeeding(): boolean {
    return this.#livePass !== undefined;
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
    this.#abandonPasses();
    this.#unfollow();
    this.#machine = machineOf(store);
    this.#fedTo = this.revision;
    this.#unfollow = this.#machine.follow(() => this.#applied());
  }

  close(error?: Error): void {
    this.#isClosed = true;
    this.#unfollow();
    for (const stream of this.#streams) stream.close(error);
    this.#abandonPasses();
  }

  add(watcher: Watcher): void {
    if (watcher.nextRevision > this.#fedTo) this.#sync(watcher);
    else this.fallBehind(watcher, watcher.nextRevision);
  }

  remove(watcher: Watcher): void {
    this.#behind.delete(watcher);
    if (watcher.isSynced) this.#synced.remove(watcher);
    else if (this.#catchingUp.delete(watcher)) this.#catchUpPass?.index.remove(watcher);
    watcher.isSynced = false;
  }

  fallBehind(watcher: Watcher, nextRevision: number): void {
    this.remove(watcher);
    watcher.nextRevision = nextRevision;
    this.#behind.add(watcher);
    watcher.options.sink.fellBehind(watcher);
    this.#scheduleSlice();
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

  #applied(): void {
    if (this.#livePass || this.revision === this.#fedTo) return;
    this.#startLivePass();
    this.#feedSynced();
    if (this.#livePass) this.#scheduleSlice();
  }

  #startLivePass(): void {
    const from = this.#fedTo + 1;
    const to = (this.#fedTo = this.revision);
    // A compaction in these revisions has discarded nothing yet: it was just applied, or the last pass held it back.
    const source = { keyspace: this.#machine.keyspace, compactRevision: -1 };
    const isNeeded = from <= to && !this.#synced.isEmpty;
    this.#livePass = isNeeded ? this.#startPass({ index: this.#synced, source, from, to }) : undefined;
  }

  #startPass(options: Pick<FeedOptions, 'index' | 'source' | 'from' | 'to' | 'headerRevision'>): Pass {
    const { index, source, from, to } = options;
    const slice = endlessSlice();
    const pin = source.keyspace.pins.add(oldestRevisionFor(source, from));
    pin.onRevoked = () => this.#abandonPasses();
    const onBehind = (watcher: Watcher, revision: number): void => this.fallBehind(watcher, revision);
    const steps = feedWatchers({ ...options, slice, onBehind, maxGatheredBytes: this.#maxGatheredBytes });
    return { index, from, to, steps, slice, pin };
  }

  /** Runs one slice of a pass, and returns true if the pass has ended. */
  #step({ slice, steps }: Pass): boolean {
    slice.left = this.#sliceWork;
    return steps.next().done === true;
  }

  #feedSynced(): void {
    const pass = this.#livePass;
    if (!pass || !this.#step(pass)) return;
    this.#startLivePass();
    pass.pin.release();
  }

  /** Ends both passes where they are, and lets all watchers catch up from there. */
  #abandonPasses(): void {
    const from = this.#livePass?.from ?? this.#fedTo + 1;
    for (const { watchers } of this.#streams) {
      for (const watcher of watchers.values()) {
        this.fallBehind(watcher, watcher.isSynced ? Math.max(watcher.nextRevision, from) : watcher.nextRevision);
      }
    }
    this.#livePass?.pin.release();
    this.#catchUpPass?.pin.release();
    this.#livePass = this.#catchUpPass = undefined;
    this.#fedTo = this.revision;
  }

  #scheduleSlice(): void {
    if (this.#isSliceDue || this.#isClosed || (this.#behind.size === 0 && !this.#livePass && !this.#catchUpPass))
      return;
    this.#isSliceDue = true;
    this.#defer(() => {
      this.#isSliceDue = false;
      try {
        this.#feedSynced();
        if (this.#catchUp() || this.#livePass) this.#scheduleSlice();
      } catch (error) {
        this.#onFailure(error);
      }
    });
  }

  /** Sends one slice of the history to the watchers that are behind. Returns true if another slice should follow. */
  #catchUp(): boolean {
    if (this.#behind.size > 0 && this.scheduler.budget.isFull) return this.#waitForBudget();
    const pass = (this.#catchUpPass ??= this.#startCatchUpPass());
    if (!pass || !this.#step(pass)) return pass !== undefined;
    for (const watcher of this.#catchingUp) {
      watcher.nextRevision = Math.max(watcher.nextRevision, pass.to + 1);
      if (watcher.nextRevision > this.#fedTo) this.#sync(watcher);
    }
    this.#catchingUp.clear();
    this.#catchUpPass = undefined;
    pass.pin.release();
    return true;
  }

  #waitForBudget(): false {
    if (this.#waitsForBudget) return false;
    this.#waitsForBudget = true;
    void this.scheduler.budget.space().then(() => {
      this.#waitsForBudget = false;
      this.#scheduleSlice();
    });
    return false;
  }

  #startCatchUpPass(): Pass | undefined {
    const chosen = this.#chooseBehind();
    if (chosen.length === 0) return undefined;
    const { keyspace, compactRevision, revision } = this.#machine;
    const { history } = keyspace;
    const from = Math.min(...chosen.map((watcher) => watcher.nextRevision));
    const to = Math.min(revision, history.page(history.pageIndexFrom(from) + pagesPerPass)?.lastMain ?? Infinity);
    const index = new WatcherIndex();
    for (const watcher of chosen) {
      index.add(watcher);
      this.#catchingUp.add(watcher);
    }
    return this.#startPass({ index, source: { keyspace, compactRevision }, from, to, headerRevision: revision });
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
      } else if (sink.hasSpaceFor(0) && chosen.push(watcher) === watchersPerPass) {
        break;
      }
    }
    return chosen;
  }
}
