/**
 * Sends a range of the history to watchers, in slices. It finds the watchers for each change, collects the events per
 * class of watchers, and sends them in responses that contain whole revisions. The same code serves live changes and
 * watchers that are catching up.
 *
 * The collected events have a bound. If a single revision exceeds it, its events are only measured, and each stream
 * reads them from the history as fast as its client takes them.
 */
import { type Slice, workOf } from '../mvcc/slice.ts';
import { type EventSource, WatchEvent, readChanges } from './event.ts';
import { EventBatch, type FramedEvent } from './event-batch.ts';
import type { LargeRevision } from './large-revision.ts';
import type { Watcher } from './watcher.ts';
import type { WatcherClass, WatcherIndex } from './watcher-index.ts';

/**
 * A watch response is sent once its events reach this many bytes, or `responseRevisions` revisions. A revision is never
 * split to meet these limits.
 */
const responseBytes = 512 * 1024;
const responseRevisions = 1000;
/** The approximate limit in bytes for one write to a stream when many of its watchers receive the same events. */
const runBytes = 64 * 1024;
/** The memory that an event takes besides its bytes, and that each further class takes to refer to it. */
const eventOverheadBytes = 150;
const referenceBytes = 8;
/** The work of building a response, of one write to a stream, and of each watcher that the write serves. */
const responseWork = 512;
const writeWork = 64;
const watcherWork = 8;

/** The unsent events for one class of watchers. */
interface Gathered {
  readonly events: FramedEvent[];
  bytes: number;
  lastRevision: number;
  revisionCount: number;
}

export interface FeedOptions {
  readonly index: WatcherIndex;
  readonly source: EventSource;
  /** The first main revision to send. The range includes both `from` and `to`. */
  readonly from: number;
  readonly to: number;
  /** The revision to put in each response's header. Default: the revision of the response's last event. */
  readonly headerRevision?: number;
  /** The bound on the memory of the collected events. */
  readonly maxGatheredBytes: number;
  readonly slice: Slice;
  /** Called for a watcher whose stream is full, with the first revision that it lacks. It must leave the index. */
  readonly onBehind: (watcher: Watcher, revision: number) => void;
}

/** Sends the changes in a range of revisions to the watchers in an index. Yields when the slice is used up. */
export function* feedWatchers(options: FeedOptions): Generator<void, void> {
  const { index, source, from, to, slice } = options;
  const feed = new Feed(options);
  let revision = from;
  for (const record of readChanges(source, { main: from, sub: 0 }, to)) {
    if (record.main !== revision && feed.isHalfFull) yield* feed.sendAll();
    revision = record.main;
    const event = new WatchEvent(record, source, slice);
    for (const classes of index.match(event)) {
      for (const watchers of classes) {
        if (feed.isDue(watchers, event)) yield* feed.sendEarlier(watchers, event);
        feed.gather(watchers, event);
        if ((slice.left -= workOf.key) <= 0) yield;
      }
    }
    if (index.isEmpty) return;
    if ((slice.left -= 2 * workOf.copy(event.key.length)) <= 0) yield;
  }
  yield* feed.sendAll();
}

class Feed {
  readonly #options: FeedOptions;
  readonly #gathered = new Map<WatcherClass, Gathered>();
  /** The classes whose events of the current revision are only measured. */
  readonly #large = new Map<WatcherClass, LargeRevision>();
  #gatheredBytes = 0;

  constructor(options: FeedOptions) {
    this.#options = options;
  }

  get isHalfFull(): boolean {
    return 2 * this.#gatheredBytes >= this.#options.maxGatheredBytes;
  }

  get #isFull(): boolean {
    return this.#gatheredBytes >= this.#options.maxGatheredBytes;
  }

  /** Returns true if `sendEarlier` must be called before the class can take the event. */
  isDue(watchers: WatcherClass, event: WatchEvent): boolean {
    const batch = this.#gathered.get(watchers);
    if (!batch) return false;
    if (this.#isFull) return true;
    return (
      batch.lastRevision !== event.revision &&
      (batch.bytes >= responseBytes || batch.revisionCount >= responseRevisions)
    );
  }

  /** Sends a class its events before the given one's revision. Those of that revision are only measured from now on. */
  *sendEarlier(watchers: WatcherClass, { revision }: WatchEvent): Generator<void, void> {
    const events = this.#gathered.get(watchers)?.events ?? [];
    this.#gathered.delete(watchers);
    for (const event of events.splice(events.findLastIndex((each) => each.revision < revision) + 1)) {
      this.#measure(watchers, event, event.bytes.length);
    }
    if (events.length > 0) yield* this.#send(watchers, events);
  }

  gather(watchers: WatcherClass, event: WatchEvent): void {
    if (this.#isFull) return this.#measure(watchers, event, event.length(watchers));
    let batch = this.#gathered.get(watchers);
    if (!batch) this.#gathered.set(watchers, (batch = { events: [], bytes: 0, lastRevision: 0, revisionCount: 0 }));
    const isNew = !event.isFramed(watchers);
    const framed = event.framed(watchers);
    this.#gatheredBytes += isNew ? framed.bytes.length + eventOverheadBytes : referenceBytes;
    batch.events.push(framed);
    batch.bytes += framed.bytes.length;
    if (batch.lastRevision !== event.revision) batch.revisionCount++;
    batch.lastRevision = event.revision;
  }

  *sendAll(): Generator<void, void> {
    const { slice, onBehind } = this.#options;
    for (const [watchers, { events }] of this.#gathered) yield* this.#send(watchers, events);
    for (const [{ members }, large] of this.#large) {
      for (const watcher of members) {
        const { sink } = watcher.options;
        if (watcher.nextRevision > large.revision) continue;
        if (sink.hasSpaceFor(0)) {
          watcher.nextRevision = large.revision + 1;
          sink.sendLarge(watcher, large);
        } else {
          onBehind(watcher, large.revision);
        }
        if ((slice.left -= writeWork) <= 0) yield;
      }
    }
    this.#gathered.clear();
    this.#large.clear();
    this.#gatheredBytes = 0;
  }

  #measure(watchers: WatcherClass, { revision, sub }: Omit<FramedEvent, 'bytes'>, bytes: number): void {
    let large = this.#large.get(watchers);
    if (!large) {
      const { source, headerRevision = revision } = this.#options;
      large = { source, watchers, revision, headerRevision, firstSub: sub, eventCount: 0, bytes: 0 };
      this.#large.set(watchers, large);
    }
    large.eventCount++;
    large.bytes += bytes;
  }

  *#send({ members }: WatcherClass, events: readonly FramedEvent[]): Generator<void, void> {
    const { slice, headerRevision } = this.#options;
    const whole = new EventBatch(events, headerRevision);
    const runWatchers = Math.floor(runBytes / whole.bytes);
    slice.left -= responseWork + workOf.copy(whole.bytes) + events.length;
    let run: Watcher[] = [];
    for (const watcher of members) {
      const batch = whole.from(watcher.nextRevision);
      slice.left -= watcherWork;
      if (batch !== whole || run.length >= runWatchers || run[0]?.options.sink !== watcher.options.sink) {
        this.#offer(run, whole);
        run = [];
      }
      if (batch === whole) run.push(watcher);
      else if (batch) this.#offer([watcher], batch);
      if (slice.left > 0) continue;
      this.#offer(run, whole);
      run = [];
      yield;
    }
    this.#offer(run, whole);
  }

  /**
   * Sends a batch to the watchers, or reports them as behind if their stream is full.
   * @param watchers must all belong to the same stream
   */
  #offer(watchers: readonly Watcher[], batch: EventBatch): void {
    const [first] = watchers;
    if (!first) return;
    const { sink } = first.options;
    const { slice, onBehind } = this.#options;
    if (!sink.hasSpaceFor(batch.bytes)) return watchers.forEach((watcher) => onBehind(watcher, batch.firstRevision));
    slice.left -= writeWork + workOf.copy(batch.bytes * watchers.length);
    for (const watcher of watchers) watcher.nextRevision = batch.lastRevision + 1;
    sink.sendEvents(watchers, batch);
  }
}
