/**
 * Records core/v1 Events about objects, which `kubectl describe` shows.
 *
 * - `record` never waits and never throws. Events are meant for people, so no work may depend on them.
 * - A repeated event increments the count of the existing Event instead of creating another one.
 * - As in client-go, the tenth and later distinct messages for one object and reason share one Event, marked "(combined
 *   from similar events)". The combining ends after ten minutes without such a message.
 * - One object gets a burst of 25 events of each type, and then one every five minutes. The rest are dropped, and so
 *   are events that arrive while 10,000 others are waiting to be written.
 * - Events are written in batches if the transport supports that. The recorder pauses between batches to leave a busy
 *   server time for other work. Once 5,000 events are waiting, it stops pausing, and the further it falls behind, the
 *   more batches it writes concurrently. That way a large rollout loses no events.
 * - As in client-go, a write that gets no response is retried for about two minutes. An event that the server rejects is dropped.
 */
import { type Event, type KubeObject, events, timestamp } from '@flotilla/api';
import {
  type Clock,
  type Randomness,
  createBoundedMap,
  errorMessageOf,
  silentLogger,
  sleep,
  systemClock,
  systemRandomness,
  poll,
} from '@flotilla/base';
import type { LogSink } from './log-sink.ts';
import type { ApiClient, ResourceClient } from './client/client.ts';
import { isNamespaceTerminating, isUnreachable, unlessNotFound } from './transport/errors.ts';

export interface EventDraft {
  readonly type: 'Normal' | 'Warning';
  /** One CamelCase word, e.g. `FailedScheduling`. */
  readonly reason: string;
  readonly message: string;
}

/** The object that an Event is about (its `involvedObject`). Only the fields that identify the object are needed. */
export type EventSubject = Pick<KubeObject, 'apiVersion' | 'kind' | 'metadata'>;

export interface EventRecorder {
  record(about: EventSubject, event: EventDraft): void;
  /**
   * Resolves when all events recorded so far have been written or dropped. During the flush, a write that gets no
   * response is not retried.
   */
  flush(): Promise<void>;
  /** Stops the recorder and drops the events that have not been written yet. */
  close(): void;
}

export interface EventRecorderOptions {
  /**
   * The client that writes the Events. A leader must pass the client of its term, so that Events are fenced like its
   * other writes.
   */
  readonly client: ApiClient;
  /** The name of the component that reports the Events, e.g. `deployment-controller`. */
  readonly component: string;
  /** The node name, for components that run on every node. */
  readonly host?: string | undefined;
  /**
   * Whether to combine similar events into one Event. Set it to false for a component whose Kubernetes counterpart uses
   * events.k8s.io, where similar events are not combined. Default: true.
   */
  readonly combinesSimilar?: boolean;
  readonly clock?: Clock;
  readonly randomness?: Randomness;
  readonly logger?: LogSink;
}

const maxWaiting = 10_000;
const maxRemembered = 4096;
const messageMaxLength = 4096;
const burst = 25;
const refillMs = 300_000;
const similarMax = 10;
const similarForMs = 600_000;
const batchMax = 100;
/** After writing a batch, the recorder pauses for the duration of that write multiplied by this factor. */
const pausePerWrite = 4;
const pauseMaxMs = 3000;
/** Once this many events are waiting to be written, the recorder no longer pauses between batches. */
const urgentWaiting = maxWaiting / 2;
/**
 * Once more than `urgentWaiting` events are waiting, the recorder writes one more batch concurrently each time the
 * backlog grows by this many events.
 */
const waitingPerExtraBatch = 500;
const triesMax = 16;
const writeBackoff = { initialMs: 500, maxMs: 10_000, jitter: 0 };

/** Tracks one Event object and counts how often the event has occurred. */
interface Series {
  readonly involvedObject: Event['involvedObject'];
  readonly firstMs: number;
  count: number;
  /** The name of the Event. It is set when the Event is first sent, so that a retry does not create a second one. */
  name: string | undefined;
}

/** A pending write of an Event: its latest message, count and timestamp. */
interface Update {
  readonly event: EventDraft;
  readonly count: number;
  readonly lastMs: number;
}

interface PendingWrite {
  readonly series: Series;
  readonly update: Update;
  /**
   * The client for this write. All writes of one batch share a client, so that it can combine them into fewer API
   * calls.
   */
  readonly resource: ResourceClient<Event>;
}

export function createEventRecorder(options: EventRecorderOptions): EventRecorder {
  const { client, combinesSimilar = true, clock = systemClock, randomness = systemRandomness } = options;
  const { logger = silentLogger } = options;
  const known = createBoundedMap<string, Series>(maxRemembered);
  const isAllowed = spamFilter(clock);
  const isOneOfMany = combinesSimilar ? similarityCounter(clock) : () => false;
  /** The pending writes, oldest first. If an event recurs while its write is pending, there is still only one write. */
  const waiting = new Map<Series, Update>();
  const closing = new AbortController();
  /** Aborted during `flush`, so that the recorder skips the pauses between batches. */
  let flushing = new AbortController();
  let writing: Promise<void> | undefined;

  const takeBatches = (): readonly PendingWrite[] => {
    const { transport } = client;
    const size = transport.writeMany && transport.protocol() === 'grpc' ? batchMax : 1;
    const count = 1 + Math.max(0, Math.ceil((waiting.size - urgentWaiting) / waitingPerExtraBatch));
    const resources = Array.from({ length: count }, () => client.withBatchedWrites().resource(events));
    const writes: PendingWrite[] = [];
    for (const [series, update] of waiting) {
      const resource = resources[Math.floor(writes.length / size)];
      if (!resource) break;
      waiting.delete(series);
      writes.push({ series, update, resource });
    }
    return writes;
  };
  /**
   * Tries to write an Event once. Returns the writes to retry: this write if it got no response, and none otherwise.
   */
  const attempt = async (write: PendingWrite): Promise<readonly PendingWrite[]> => {
    try {
      await writeEvent(write, { options, randomness, signal: closing.signal });
      return [];
    } catch (error) {
      const { update, series } = write;
      const fields = { reason: update.event.reason, about: series.involvedObject.name, error: errorMessageOf(error) };
      if (!closing.signal.aborted && !isNamespaceTerminating(error)) logger.debug('failed to write an event', fields);
      return isUnreachable(error) ? [write] : [];
    }
  };
  const writeWithRetries = async (writes: readonly PendingWrite[]): Promise<void> => {
    let [unanswered, tries] = [writes, 0];
    const writeAll = async (): Promise<boolean> => {
      if (tries > 0 && closing.signal.aborted) return true;
      unanswered = (await Promise.all(unanswered.map(attempt))).flat();
      return unanswered.length === 0 || ++tries === triesMax || flushing.signal.aborted;
    };
    // A flush ends the pause, and the writes then get one last attempt.
    await poll(writeAll, { clock, interval: writeBackoff, wakeSignals: [flushing.signal] });
  };
  const drain = async (): Promise<void> => {
    while (waiting.size > 0) {
      const writes = takeBatches();
      const startMs = clock.monotonicMs();
      await writeWithRetries(writes);
      const pauseMs = Math.min(pausePerWrite * (clock.monotonicMs() - startMs), pauseMaxMs);
      if (writes.length > 1 && pauseMs > 0 && waiting.size < urgentWaiting)
        // oxlint-disable-next-line mechanisms/no-sleep-loop -- a rate limit
        await sleep(clock, pauseMs, flushing.signal);
    }
    writing = undefined;
  };

  return {
    record(about, whole) {
      if (closing.signal.aborted || waiting.size >= maxWaiting) return;
      const draft = { ...whole, message: shortened(whole.message) };
      const { apiVersion, kind, metadata } = about;
      const { name, namespace, uid, resourceVersion } = metadata;
      const subject = `${kind} ${namespace ?? ''}/${name} ${uid ?? ''} ${draft.type}`;
      const similar = `${subject} ${draft.reason}`;
      const isCombined = isOneOfMany(similar, draft.message);
      const event = isCombined ? { ...draft, message: `(combined from similar events): ${draft.message}` } : draft;
      const key = isCombined ? similar : `${similar}\n${draft.message}`;
      const nowMs = clock.wallMs();
      const involvedObject = { apiVersion, kind, name, namespace, uid, resourceVersion };
      const series = known.get(key) ?? { involvedObject, firstMs: nowMs, count: 0, name: undefined };
      known.set(key, series);
      // The count is incremented before rate limiting, so a dropped occurrence is still included in the count of the
      // next write.
      series.count++;
      if (!isAllowed(subject)) return;
      waiting.set(series, { event, count: series.count, lastMs: nowMs });
      writing ??= drain();
    },
    async flush() {
      flushing.abort();
      await writing;
      if (!closing.signal.aborted) flushing = new AbortController();
    },
    close() {
      closing.abort();
      flushing.abort();
      waiting.clear();
    },
  };
}

/**
 * Updates the Event object that counts the occurrences of one event, or creates that object. Rejects if an API call
 * fails.
 */
async function writeEvent(
  { series, update, resource }: PendingWrite,
  { options, randomness, signal }: { options: EventRecorderOptions; randomness: Randomness; signal: AbortSignal },
): Promise<void> {
  const call = { signal, metadataOnly: true };
  if (series.name !== undefined) {
    const body = { count: update.count, lastTimestamp: timestamp(update.lastMs), message: update.event.message };
    const at = { name: series.name, namespace: namespaceOf(series) };
    // Events live for an hour. If this one has expired or was never stored, it is created.
    if (await unlessNotFound(resource.patch(at, { type: 'application/merge-patch+json', body }, call))) return;
  }
  const name = (series.name ??= `${series.involvedObject.name}.${Buffer.from(randomness.bytes(8)).toString('hex')}`);
  await resource.create(eventOf({ ...series, name }, update, options), call);
}

/**
 * Creates a rate limiter with one token bucket per key. The returned function tries to take a token, and returns true
 * if one was available.
 */
function spamFilter(clock: Clock): (key: string) => boolean {
  const buckets = createBoundedMap<string, { readonly tokens: number; readonly atMs: number }>(maxRemembered);
  return (key) => {
    const nowMs = clock.monotonicMs();
    const bucket = buckets.get(key) ?? { tokens: burst, atMs: nowMs };
    const tokens = Math.min(burst, bucket.tokens + (nowMs - bucket.atMs) / refillMs);
    if (tokens >= 1) buckets.set(key, { tokens: tokens - 1, atMs: nowMs });
    return tokens >= 1;
  };
}

/**
 * Returns a function that records a message under a key, and returns true if that key has recently had too many
 * distinct messages.
 */
function similarityCounter(clock: Clock): (key: string, message: string) => boolean {
  const recent = createBoundedMap<string, { readonly messages: string[]; readonly atMs: number }>(maxRemembered);
  return (key, message) => {
    const nowMs = clock.monotonicMs();
    const last = recent.get(key);
    const messages = last && nowMs - last.atMs <= similarForMs ? last.messages : [];
    recent.set(key, { messages, atMs: nowMs });
    if (messages.includes(message) || messages.push(message) < similarMax) return false;
    messages.shift();
    return true;
  };
}

/**
 * Truncates a long message. A message may quote most of a large object, and the recorder caches thousands of messages.
 */
function shortened(message: string): string {
  if (message.length <= messageMaxLength) return message;
  // Converting through a Buffer copies the text. A plain slice would keep the whole original string in memory.
  return Buffer.from(`${message.slice(0, messageMaxLength)} ...`).toString();
}

/** Returns the namespace of an Event. Events about cluster-scoped objects are stored in `default`. */
function namespaceOf({ involvedObject }: Series): string {
  return involvedObject.namespace ?? 'default';
}

function eventOf(
  series: Series & { readonly name: string },
  { event, count, lastMs }: Update,
  { component, host }: EventRecorderOptions,
): Event {
  return {
    apiVersion: 'v1',
    kind: 'Event',
    metadata: { name: series.name, namespace: namespaceOf(series) },
    involvedObject: series.involvedObject,
    ...event,
    count,
    firstTimestamp: timestamp(series.firstMs),
    lastTimestamp: timestamp(lastMs),
    source: { component, host },
    reportingComponent: component,
    reportingInstance: host ?? '',
  };
}
