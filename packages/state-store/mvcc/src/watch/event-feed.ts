/**
 * Sends a range of the history to watchers. It finds the watchers for each change, collects the events per group of
 * watchers with the same key range and options, and sends them in responses that contain whole revisions. The same code
 * serves live changes and watchers that are catching up.
 */
import { RecordCursor } from '../mvcc/page.ts';
import { type EventSource, WatchEvent } from './event.ts';
import { EventBatch, type FramedEvent } from './event-batch.ts';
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

/** The unsent events for one group of watchers that have the same key range and options. */
interface Gathered {
  readonly events: FramedEvent[];
  bytes: number;
  lastRevision: number;
  revisionCount: number;
}

export interface FeedRange {
  /** The first main revision to send. The range includes both `from` and `to`. */
  readonly from: number;
  readonly to: number;
  /** The revision to put in each response's header. Default: the revision of the response's last event. */
  readonly headerRevision?: number;
}

/**
 * Sends the changes in a range of revisions to the watchers in `index`. A watcher whose stream is full gets no further
 * events from this call. Returns those watchers, each with the first revision that it has not received.
 */
export function feedWatchers(index: WatcherIndex, source: EventSource, range: FeedRange): Map<Watcher, number> {
  const { history } = source.keyspace;
  const feed = new Feed(range.headerRevision);
  for (let page = history.pageIndexFrom(range.from); page < history.pageCount; page++) {
    if ((history.page(page)?.name.main ?? Infinity) > range.to) break;
    const cursor = new RecordCursor(history.records(page));
    while (cursor.next()) {
      if (cursor.main < range.from || cursor.main > range.to) continue;
      const event = new WatchEvent(cursor, source);
      index.match(event.key, (watchers) => feed.gather(watchers, event));
    }
  }
  return feed.end();
}

class Feed {
  readonly #headerRevision: number | undefined;
  readonly #gathered = new Map<WatcherClass, Gathered>();
  readonly #behind = new Map<Watcher, number>();

  constructor(headerRevision: number | undefined) {
    this.#headerRevision = headerRevision;
  }

  gather(watchers: WatcherClass, event: WatchEvent): void {
    if (!(event.isTombstone ? watchers.wantsDeletes : watchers.wantsPuts)) return;
    const { revision } = event;
    let batch = this.#gathered.get(watchers);
    if (batch && batch.lastRevision !== revision && isFull(batch)) {
      this.#send(watchers, batch);
      batch = undefined;
    }
    if (!batch) {
      batch = { events: [], bytes: 0, lastRevision: 0, revisionCount: 0 };
      this.#gathered.set(watchers, batch);
    }
    const bytes = watchers.wantsPrevious ? event.withPrevious() : event.plain();
    batch.events.push({ revision, bytes });
    batch.bytes += bytes.length;
    if (batch.lastRevision !== revision) batch.revisionCount++;
    batch.lastRevision = revision;
  }

  /** Sends the remaining events. Returns the watchers that fell behind. */
  end(): Map<Watcher, number> {
    for (const [watchers, batch] of this.#gathered) this.#send(watchers, batch);
    return this.#behind;
  }

  #send({ members }: WatcherClass, { events, bytes, lastRevision }: Gathered): void {
    const whole = new EventBatch(events, this.#headerRevision ?? lastRevision);
    const runWatchers = Math.floor(runBytes / bytes);
    let run: Watcher[] = [];
    for (const watcher of members) {
      if (this.#behind.has(watcher)) continue;
      const batch = whole.from(watcher.nextRevision);
      if (!batch) continue;
      if (batch !== whole) {
        this.#offer([watcher], batch);
        continue;
      }
      if (run.length >= runWatchers || run[0]?.options.sink !== watcher.options.sink) {
        this.#offer(run, whole);
        run = [];
      }
      run.push(watcher);
    }
    this.#offer(run, whole);
  }

  /**
   * Sends a batch to the watchers, or records them as behind if their stream is full.
   * @param watchers must all belong to the same stream
   */
  #offer(watchers: readonly Watcher[], batch: EventBatch): void {
    const [first] = watchers;
    if (!first) return;
    const { sink } = first.options;
    if (sink.hasSpace) sink.sendEvents(watchers, batch);
    else for (const watcher of watchers) this.#behind.set(watcher, batch.firstRevision);
  }
}

function isFull({ bytes, revisionCount }: Gathered): boolean {
  return bytes >= responseBytes || revisionCount >= responseRevisions;
}
