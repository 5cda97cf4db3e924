/**
 * The recent events of a kind, for watches that begin in the past. The window grows with each change. When a watch
 * begins before the window, older events are read from the store, as far as the store has them and the window has capacity.
 * So a server that has just started can continue the watches of its predecessor.
 */
import { type Logger, OperatingError, errorMessageOf, timeoutSignal } from '@flotilla/base';
import { CompactedError, type EtcdClient, type KeyValue, type WatchEvent, allKeys } from '@flotilla/etcd-client';
import { CacheEvent } from './cache-event.ts';
import { type EventWindow, type WindowOptions, createEventWindow } from './event-window.ts';
import type { Version } from './version.ts';

export interface RecentEventsOptions extends WindowOptions {
  readonly client: EtcdClient;
  readonly logger: Logger;
  /** The prefix of the kind's keys. */
  readonly prefix: string;
  /** Undefined for a value that is no object. */
  readonly decode: (kv: KeyValue) => Version | undefined;
}

/** How far behind the window the store's history is read, in revisions of the whole store: beyond that, a list costs less. */
const historyRevisionsMax = 5_000;
const historyTimeoutMs = 10_000;

export class RecentEvents {
  readonly #options: RecentEventsOptions;
  #window: EventWindow;
  /** Events before this revision cannot be fetched: the store has compacted them, or the window is full. */
  #reachable = 0;
  /** The oldest revision that a watch waits for, and that no read covers yet. */
  #wanted = Infinity;
  #reading: Promise<void> | undefined;

  constructor(options: RecentEventsOptions) {
    this.#options = options;
    this.#window = this.#windowFrom(0);
  }

  /** Watches may start at this revision or later. */
  get start(): number {
    return this.#window.start;
  }

  /** Begins anew after a list of this revision. */
  restart(revision: number): void {
    this.#window = this.#windowFrom(revision);
    this.#reachable = 0;
  }

  push(event: CacheEvent): void {
    this.#window.push(event);
  }

  /** Frees what has been held for too long. */
  expire(): void {
    this.#window.expire();
  }

  /** Events with a greater revision, oldest first; only for `revision >= start`. */
  after(revision: number): readonly CacheEvent[] {
    return this.#window.after(revision);
  }

  /** Resolves when the window reaches back to `revision`, or cannot; check `start`. All callers share one read. */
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

  /** Either the window begins at the wanted revision afterwards, or `#reachable` lies behind that. */
  async #lengthen(): Promise<void> {
    const after = this.#wanted;
    this.#wanted = Infinity;
    const recent = this.#window;
    const { start } = recent;
    try {
      const longer = await this.#read(after, start);
      // The cache was reloaded meanwhile. The waiting callers ask again.
      if (this.#window !== recent) return;
      // A full window has dropped events meanwhile: there would be a gap.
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
  /** Ends with a slash. */
  readonly prefix: string;
  /** Changes after this revision, */
  readonly after: number;
  /** and up to this one. */
  readonly upTo: number;
}

/**
 * Changes that were made before a cache was loaded, from the store's own history. All keys are watched, whatever prefix is
 * asked for: each revision of the store then shows itself by an event, so the reader knows when it has everything. (A progress
 * report would tell as much on new versions of etcd only.)
 * Each with what the key held before, in order.
 * @throws CompactedError when the store has forgotten some of them, OperatingError `ETCD_TIMEOUT` when the signal was aborted.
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
  // Start at `after` itself: a compaction at the next revision may have removed a deletion there without causing an
  // error.
  for await (const batch of client.watch({ ...allKeys, startRevision: after, prevKv: true, signal })) {
    if (batch.type !== 'events') continue;
    for (const event of batch.events) if (isWanted(event)) yield event;
    if ((batch.events.at(-1)?.kv.modRevision ?? 0) >= upTo) return;
  }
  throw new OperatingError('ETCD_TIMEOUT', "timed out reading the store's history");
}
