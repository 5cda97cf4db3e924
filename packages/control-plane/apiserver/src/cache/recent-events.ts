/**
 * Stores the recent events of a kind, for watches that start at a past revision. Each change is appended to the event
 * window. If a watch starts before the window, older events are read from the store, provided that the store still has
 * them and the window has capacity. This lets clients resume their watches on an API server that has just started.
 */
import { type Logger, OperatingError, errorMessageOf, timeoutSignal } from '@flotilla/base';
import { CompactedError, type EtcdClient, type KeyValue, type WatchEvent, allKeys } from '@flotilla/store-client';
import { CacheEvent } from './cache-event.ts';
import { type EventWindow, type WindowOptions, createEventWindow } from './event-window.ts';
import type { Version } from './version.ts';

export interface RecentEventsOptions extends WindowOptions {
  readonly client: EtcdClient;
  readonly logger: Logger;
  /** The prefix of the kind's keys. */
  readonly prefix: string;
  /** Decodes a stored value. Returns undefined if the value is not a valid object. */
  readonly decode: (kv: KeyValue) => Version | undefined;
}

/**
 * Maximum number of revisions that are read from the store's history for a watch that starts before the oldest cached
 * event. Beyond that, it is cheaper for the client to relist.
 */
const historyRevisionsMax = 5_000;
const historyTimeoutMs = 10_000;

export class RecentEvents {
  readonly #options: RecentEventsOptions;
  #window: EventWindow;
  /**
   * Events before this revision cannot be fetched: the store has compacted them, or the in-memory event window has no
   * room for them.
   */
  #reachable = 0;
  /** The oldest revision that a watch is waiting for and that no history read covers yet. */
  #wanted = Infinity;
  #reading: Promise<void> | undefined;

  constructor(options: RecentEventsOptions) {
    this.#options = options;
    this.#window = this.#windowFrom(0);
  }

  /** The oldest revision at which a watch can start. */
  get start(): number {
    return this.#window.start;
  }

  /** Discards all events and starts a new window at `revision`, after the cache was reloaded at that revision. */
  restart(revision: number): void {
    this.#window = this.#windowFrom(revision);
    this.#reachable = 0;
  }

  push(event: CacheEvent): void {
    this.#window.push(event);
  }

  /** Drops the events that have exceeded the window's maximum age. */
  expire(): void {
    this.#window.expire();
  }

  /** Returns the events with a revision greater than `revision`, oldest first. Requires `revision >= start`. */
  after(revision: number): readonly CacheEvent[] {
    return this.#window.after(revision);
  }

  /**
   * Tries to extend the window of cached events back to `revision` by reading the store's history. Check `start`
   * afterwards to see whether that succeeded. Concurrent callers share one read.
   */
  async reachBack(revision: number): Promise<void> {
    while (revision < this.start && revision >= Math.max(this.#reachable, this.start - historyRevisionsMax)) {
      this.#wanted = Math.min(this.#wanted, revision);
      this.#reading ??= this.#lengthen().finally(() => {
        this.#reading = undefined;
      });
      await this.#reading;
    }
  }

  #windowFrom(revision: number): EventWindow {
    return createEventWindow(this.#options, revision);
  }

  /**
   * Extends the window of cached events back to the revision `#wanted`. If that is impossible, sets `#reachable` to a
   * later revision so that callers stop retrying.
   */
  async #lengthen(): Promise<void> {
    const after = this.#wanted;
    this.#wanted = Infinity;
    const recent = this.#window;
    const { start } = recent;
    try {
      const longer = await this.#read(after, start);
      // The cache was reloaded during the read, so discard the result. The loop in `reachBack` retries.
      if (this.#window !== recent) return;
      // Prepend the events read from the store only if the in-memory window dropped none of its own meanwhile, which
      // would leave a gap.
      if (recent.start === start) {
        for (const event of recent.after(start)) longer.push(event);
        this.#window = longer;
      }
      if (this.start > after) this.#reachable = this.start;
    } catch (error) {
      const isForgotten = error instanceof CompactedError;
      this.#reachable = isForgotten && error.compactRevision > after ? error.compactRevision : start;
      if (isForgotten) return;
      const { logger, prefix } = this.#options;
      logger.warn("failed to read the store's history", { prefix, after, error: errorMessageOf(error) });
    }
  }

  async #read(after: number, upTo: number): Promise<EventWindow> {
    const { client, prefix, decode } = this.#options;
    const window = this.#windowFrom(after);
    const signal = timeoutSignal(historyTimeoutMs);
    for await (const { type, kv, prevKv } of changesBetween(client, { prefix, after, upTo }, signal)) {
      const previous = prevKv && decode(prevKv);
      const current = type === 'put' ? decode(kv) : undefined;
      if (previous ?? current) window.push(new CacheEvent(kv.modRevision, previous, current));
    }
    return window;
  }
}

interface HistoryRange {
  /** The key prefix to read changes for. It ends with a slash. */
  readonly prefix: string;
  /** The start of the revision range, exclusive. */
  readonly after: number;
  /** The end of the revision range, inclusive. */
  readonly upTo: number;
}

/**
 * Yields past changes under a prefix from the store's history, in order, each with the key's previous value.
 *
 * It watches all keys regardless of the prefix, so that every store revision produces an event and the end of the range
 * can be detected. (Progress notifications would serve the same purpose, but only on recent versions of etcd.)
 * @throws CompactedError if the store has compacted part of the range.
 * @throws OperatingError `ETCD_TIMEOUT` if the signal is aborted.
 */
async function* changesBetween(
  client: EtcdClient,
  { prefix, after, upTo }: HistoryRange,
  signal: AbortSignal,
): AsyncGenerator<WatchEvent, void> {
  const prefixBytes = Buffer.from(prefix);
  const isWanted = ({ kv: { key, modRevision } }: WatchEvent): boolean => {
    return modRevision > after && modRevision <= upTo && prefixBytes.equals(key.subarray(0, prefixBytes.length));
  };
  // Start at `after`, not at `after + 1`. A compaction at `after + 1` may have removed a deletion made at that
  // revision, and a watch that starts there would miss it without an error.
  for await (const batch of client.watch({ ...allKeys, startRevision: after, prevKv: true, signal })) {
    if (batch.type !== 'events') continue;
    for (const event of batch.events) if (isWanted(event)) yield event;
    if ((batch.events.at(-1)?.kv.modRevision ?? 0) >= upTo) return;
  }
  throw new OperatingError('ETCD_TIMEOUT', "timed out reading the store's history");
}
