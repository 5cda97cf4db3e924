/**
 * Implements one Watch call: its watchers, and their responses. A stream whose queue is full gets no more events, so its
 * watchers fall behind, and they catch up from the history once the client has read.
 */
import type { Clock, Randomness, Timer } from '@flotilla/base';
import { type EncodedRun, type ResponseSink, clampInteger, etcdserverpb, largestMessageBytes } from '@flotilla/wire';
import { compareBytes, noBytes } from '../encoding/bytes.ts';
import type { ReadScheduler } from '../reads/read-scheduler.ts';
import { endlessSlice } from '../mvcc/slice.ts';
import { formatCancelReason } from '../requests/errors.ts';
import { type Interval, toKeyInterval } from '../requests/interval.ts';
import { oldestRevisionFor } from './event.ts';
import { EventBatch, type FramedEvent, type WatchHeader, headerMessage } from './event-batch.ts';
import { type LargeRevision, sendLargeRevision } from './large-revision.ts';
import { ResponseQueue } from './response-queue.ts';
import { Watcher, type WatcherSink } from './watcher.ts';

type WatchResponse = etcdserverpb.WatchResponse.$Properties;
type CreateRequest = etcdserverpb.WatchCreateRequest.$Properties;

export interface WatchStreamOptions {
  /** Returns the current header fields. It is called for each response. */
  header(): WatchHeader;
  /** The size at which a response is split for watchers that requested fragments (max-request-bytes + 512 KiB). */
  readonly maxFragmentBytes: number;
  /** The sink to which responses are written. It is ended when the stream closes. */
  readonly sink: ResponseSink<WatchResponse>;
  /** Called once when the stream is closed, for any reason. */
  onClose?(): void;
}

/** The server side of one Watch call. */
export interface WatchStream {
  /**
   * Handles a create, cancel or progress request from the client.
   * @param rejection if given, a create request creates no watcher and is rejected with this reason
   */
  receive(request: etcdserverpb.WatchRequest.$Properties, rejection?: string): void;
  /** Ends the call, with the gRPC status of `error` if it is given. Queued responses are dropped. */
  close(error?: Error): void;
}

/** The part of the watch hub that a stream uses. */
export interface StreamHub {
  readonly revision: number;
  /** True while the synced watchers have not been sent all revisions. */
  readonly isFeeding: boolean;
  readonly scheduler: ReadScheduler;
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly progressIntervalMs: number;
  readonly maxQueuedBytes: number | undefined;
  add(watcher: Watcher): void;
  remove(watcher: Watcher): void;
  /** Lets a watcher catch up from a revision whose events were dropped. */
  fallBehind(watcher: Watcher, nextRevision: number): void;
  /** Called when the client has read enough that the stream has space again, so its watchers can catch up. */
  spaceMade(): void;
  /** Called when a stream has accepted events, with their number counted once per watcher. */
  eventsTaken(count: number): void;
  closed(stream: QueuedStream): void;
}

/**
 * The default size limit of a stream's event queue, in bytes. `queueBytesPerWatcher` is added for each watcher, so that
 * one change for very many watchers still fits.
 */
const queueBytesMax = 8 * 1024 * 1024;
const queueBytesPerWatcher = 4096;
/** A client that reads gets events of up to this size even while the budget is full. */
const smallEventBytes = 8 * 1024;
const noWatchId = -1;
const progressJitter = 0.1;
const tooLarge = 'etcdserver: the events of one revision exceed the limit of 2 GiB: watch with fragments';

export class QueuedStream implements WatchStream, WatcherSink {
  readonly watchers = new Map<number, Watcher>();
  readonly #hub: StreamHub;
  readonly #options: WatchStreamOptions;
  readonly #queue: ResponseQueue;
  /** Includes every watcher that is behind or starts in the future, so that a progress request need not visit the rest. */
  readonly #doubtful = new Set<Watcher>();
  /** Aborted when the stream closes. Only large revisions need it. */
  #closing: AbortController | undefined;
  #nextId = 0;
  #isClosed = false;
  #progressTimer: Timer | undefined;

  constructor(hub: StreamHub, options: WatchStreamOptions) {
    this.#hub = hub;
    this.#options = options;
    this.#queue = new ResponseQueue({
      sink: options.sink,
      budget: hub.scheduler.budget,
      onDrained: () => {
        if (this.hasSpaceFor(0)) hub.spaceMade();
      },
      onDropped: (watcher, revision) => {
        if (this.watchers.get(watcher.options.id) === watcher) hub.fallBehind(watcher, revision);
      },
      onFailure: (error) => this.close(error),
    });
  }

  hasSpaceFor(bytes: number): boolean {
    const queue = this.#queue;
    const { scheduler, maxQueuedBytes = queueBytesMax + this.watchers.size * queueBytesPerWatcher } = this.#hub;
    if (!queue.isBlocked) return bytes <= smallEventBytes || !scheduler.budget.isFull;
    return queue.bytes < maxQueuedBytes && !queue.isEvicted && !scheduler.budget.isTight;
  }

  /** The number of queued events that have not been sent to the client yet. */
  get pendingEvents(): number {
    return this.#queue.eventCount;
  }

  receive(request: etcdserverpb.WatchRequest.$Properties, rejection?: string): void {
    if (this.#isClosed) return;
    if (request.create_request) this.#create(request.create_request, rejection);
    else if (request.cancel_request) this.#cancel(clampInteger(request.cancel_request.watch_id));
    else if (request.progress_request) this.#progressOfAll();
  }

  close(error?: Error): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#progressTimer?.cancel();
    for (const watcher of this.watchers.values()) this.#hub.remove(watcher);
    this.watchers.clear();
    this.#queue.close();
    this.#closing?.abort();
    this.#hub.closed(this);
    this.#options.sink.end(error);
    this.#options.onClose?.();
  }

  sendEvents(watchers: readonly Watcher[], batch: EventBatch): void {
    for (const watcher of watchers) watcher.isQuiet = false;
    this.#hub.eventsTaken(watchers.length * batch.events.length);
    const { header, maxFragmentBytes } = this.#options;
    const isOversized = batch.events.length > 1 && batch.bytes >= maxFragmentBytes;
    const asRun = (): EncodedRun =>
      batch.responses(
        header(),
        watchers.map(({ options }) => options.idField),
      );
    if (watchers.length > 1 && !isOversized && this.#queue.tryRun(asRun)) return;
    for (const watcher of watchers) {
      const { id, idField, wantsFragments } = watcher.options;
      const parts = isOversized && wantsFragments ? fragmentsOf(batch, maxFragmentBytes) : [batch];
      for (const part of parts) {
        const fields = part === parts.at(-1) ? idField : encodeFields({ watch_id: id, fragment: true });
        const revision = part === parts[0] ? part.firstRevision : undefined;
        this.#queue.push({
          response: part.response(header(), fields),
          watcher,
          eventCount: part.events.length,
          revision,
        });
      }
    }
  }

  sendLarge(watcher: Watcher, large: LargeRevision): void {
    const { id, wantsFragments } = watcher.options;
    const { source, revision, eventCount } = large;
    const fields = { header: this.#header(large.headerRevision), ...(id !== 0 && { watch_id: id }) };
    const start = encodeFields(fields);
    if (!wantsFragments && start.length + large.bytes > largestMessageBytes) return this.#cancel(id, tooLarge);
    watcher.isQuiet = false;
    this.#hub.eventsTaken(eventCount);
    const { sink, maxFragmentBytes: maxBytes } = this.#options;
    const fragments = wantsFragments ? { maxBytes, start: encodeFields({ ...fields, fragment: true }) } : undefined;
    const pin = source.keyspace.pins.add(oldestRevisionFor(source, revision));
    const send = async (): Promise<void> => {
      const context = { signal: (this.#closing ??= new AbortController()).signal, requestBytes: noBytes };
      const job = this.#hub.scheduler.start({ pin, slice: endlessSlice() }, { context, purpose: 'watch' });
      try {
        await job.pause();
        await sendLargeRevision(large, { job, sink, start, fragments });
      } finally {
        job.close();
      }
    };
    this.#queue.push({ response: { send, drop: () => pin.release() }, watcher, eventCount, revision });
  }

  fellBehind(watcher: Watcher): void {
    this.#doubtful.add(watcher);
  }

  sendCompacted(watcher: Watcher, compactRevision: number): void {
    const watch_id = watcher.options.id;
    this.watchers.delete(watch_id);
    this.#doubtful.delete(watcher);
    this.#queue.answer({ header: this.#header(0), watch_id, canceled: true, compact_revision: compactRevision });
  }

  #create(request: CreateRequest, rejection: string | undefined): void {
    const interval = watchInterval(request);
    const startRevision = clampInteger(request.start_revision);
    const askedId = clampInteger(request.watch_id);
    if (startRevision < 0) return this.#refuse(formatCancelReason('compacted'));
    if (rejection !== undefined) return this.#refuse(rejection);
    if (interval.end && compareBytes(interval.start, interval.end) >= 0) {
      return this.#refuse('mvcc: watcher range is empty');
    }
    if (askedId !== 0 && this.watchers.has(askedId)) {
      return this.#refuse('mvcc: duplicate watch ID provided on the WatchStream');
    }
    const { NOPUT, NODELETE } = etcdserverpb.WatchCreateRequest.FilterType;
    const filters = request.filters ?? [];
    const id = askedId === 0 ? this.#freeId() : askedId;
    const watcher = new Watcher({
      id,
      idField: id === 0 ? noBytes : encodeFields({ watch_id: id }),
      sink: this,
      interval,
      startRevision: startRevision === 0 ? this.#hub.revision + 1 : startRevision,
      progressRevision: startRevision,
      wantsPuts: !filters.includes(NOPUT),
      wantsDeletes: !filters.includes(NODELETE),
      wantsPrevious: request.prev_kv === true,
      wantsFragments: request.fragment === true,
      wantsProgress: request.progress_notify === true,
    });
    const { wantsProgress } = watcher.options;
    this.watchers.set(id, watcher);
    // The `created` response is sent before the watcher is added to the hub, so that no event for this ID can precede
    // it.
    this.#queue.answer({ header: this.#header(this.#hub.revision), watch_id: id, created: true });
    this.#hub.add(watcher);
    if (!isAt(watcher, this.#hub.revision)) this.#doubtful.add(watcher);
    if (wantsProgress) this.#startProgress();
  }

  #refuse(reason: string): void {
    const header = this.#header(this.#hub.revision);
    this.#queue.answer({ header, watch_id: noWatchId, created: true, canceled: true, cancel_reason: reason });
  }

  #freeId(): number {
    while (this.watchers.has(this.#nextId)) this.#nextId++;
    return this.#nextId++;
  }

  #cancel(id: number, cancel_reason: string | null = null): void {
    const watcher = this.watchers.get(id);
    if (!watcher) return;
    this.watchers.delete(id);
    this.#doubtful.delete(watcher);
    this.#hub.remove(watcher);
    this.#queue.answer({ header: this.#header(this.#hub.revision), watch_id: id, canceled: true, cancel_reason });
  }

  /**
   * Answers a progress request, provided that every watcher on this stream has received all events up to the current
   * revision. Otherwise the request is dropped.
   */
  #progressOfAll(): void {
    const { revision } = this.#hub;
    if (this.watchers.size === 0 || this.#hub.isFeeding) return;
    for (const watcher of this.#doubtful) {
      if (!isAt(watcher, revision)) return;
      this.#doubtful.delete(watcher);
    }
    this.#queue.answer({ header: this.#header(revision), watch_id: noWatchId }, { isProgress: true });
  }

  #startProgress(): void {
    const { clock, randomness, progressIntervalMs } = this.#hub;
    const periodMs = progressIntervalMs * (1 + progressJitter * randomness.next());
    this.#progressTimer ??= clock.every(periodMs, () => this.#progressOfQuiet(), { unref: true });
  }

  #progressOfQuiet(): void {
    const { revision } = this.#hub;
    for (const watcher of this.watchers.values()) {
      const { id, wantsProgress } = watcher.options;
      if (!wantsProgress) continue;
      if (watcher.isQuiet && isAt(watcher, revision) && !this.#hub.isFeeding && this.hasSpaceFor(0)) {
        this.#queue.answer({ header: this.#header(revision), watch_id: id }, { isProgress: true });
      }
      watcher.isQuiet = true;
    }
  }

  #header(revision: number): etcdserverpb.ResponseHeader.$Properties {
    return headerMessage(this.#options.header(), revision);
  }
}

function encodeFields(fields: WatchResponse): Uint8Array {
  return etcdserverpb.WatchResponse.encode(fields).finish();
}

/**
 * Returns true if the watcher has received all events up to `revision`, and its requested start revision is not in the
 * future.
 */
function isAt(watcher: Watcher, revision: number): boolean {
  return watcher.isSynced && watcher.options.progressRevision <= revision;
}

/**
 * Returns the key interval of a watch. The rules are those of a Range request, except that an empty key means the
 * smallest possible key.
 */
function watchInterval({ key, range_end }: CreateRequest): Interval {
  return toKeyInterval(key?.length ? key : Buffer.from([0]), range_end);
}

/**
 * Splits events into fragments of less than `maxBytes` each, keeping their order. Each fragment has at least one event,
 * even if that event is larger.
 */
function fragmentsOf({ events, headerRevision }: EventBatch, maxBytes: number): readonly EventBatch[] {
  const fragments: FramedEvent[][] = [];
  let current: FramedEvent[] = [];
  let bytes = 0;
  for (const event of events) {
    if (current.length > 0 && bytes + event.bytes.length >= maxBytes) {
      fragments.push(current);
      current = [];
      bytes = 0;
    }
    current.push(event);
    bytes += event.bytes.length;
  }
  fragments.push(current);
  return fragments.map((fragment) => new EventBatch(fragment, headerRevision));
}
