/**
 * The recent events of a kind, bounded in number, bytes and age. A watch may begin at any revision from `start` on: all events
 * after it are here.
 */
import type { Clock } from '@flotilla/base';
import type { CacheEvent } from './cache-event.ts';
import { sizeOfVersion } from './packed-version.ts';

export interface WindowLimits {
  /** The most events that are kept. */
  readonly capacity: number;
  /** The most bytes of memory that the events may hold on to. */
  readonly maxBytes: number;
  /** Older events are dropped with the next one, or when `expire` is called. */
  readonly maxAgeMs: number;
}

export interface WindowOptions {
  readonly limits: WindowLimits;
  readonly clock: Clock;
  /** Gets each event once, when it is no longer in the newest eighth of the window. It returns an equal one that is cheaper to keep. */
  readonly onAged: (event: CacheEvent) => CacheEvent;
}

export interface EventWindow {
  /** Events with a greater revision are all here. */
  readonly start: number;
  push(event: CacheEvent): void;
  /** Drops what has become too old. */
  expire(): void;
  /** Events with a revision greater than `revision`, oldest first; only for `revision >= start`. */
  after(revision: number): readonly CacheEvent[];
}

interface Entry {
  event: CacheEvent;
  readonly sinceMs: number;
}

/** An event holds on to the previous version. The newest version is in the cache anyway, so it is not counted. */
function bytesOf({ previous }: CacheEvent): number {
  return previous ? sizeOfVersion(previous) : 0;
}

/** @param start the revision of the list that the window follows. */
export function createEventWindow({ limits, clock, onAged }: WindowOptions, start: number): EventWindow {
  const { capacity, maxBytes, maxAgeMs } = limits;
  /** Undefined where an event was dropped. */
  let entries: (Entry | undefined)[] = [];
  let head = 0;
  /** The entries before this one have aged. It is never before `head`. */
  let young = 0;
  let bytes = 0;

  const ageUpTo = (end: number): void => {
    for (; young < end; young++) {
      const entry = entries[young];
      if (entry) entry.event = onAged(entry.event);
    }
  };

  const isOver = ({ sinceMs }: Entry): boolean => {
    return entries.length - head > capacity || bytes > maxBytes || clock.monotonicMs() - sinceMs > maxAgeMs;
  };

  /** Drop all events of a revision together. Otherwise a watch from the revision before would miss some of them. */
  const dropOldest = ({ event: { revision } }: Entry): void => {
    start = revision;
    for (let entry = entries[head]; entry?.event.revision === revision; entry = entries[head]) {
      bytes -= bytesOf(entry.event);
      ageUpTo(head + 1);
      entries[head++] = undefined;
    }
  };

  const trim = (): void => {
    for (let oldest = entries[head]; oldest && isOver(oldest); oldest = entries[head]) dropOldest(oldest);
    // The array is shortened only when half of it is empty, so that not every event causes a copy.
    if (head * 2 < entries.length) return;
    entries = entries.slice(head);
    young -= head;
    head = 0;
  };

  return {
    get start() {
      return start;
    },
    push(event) {
      entries.push({ event, sinceMs: clock.monotonicMs() });
      bytes += bytesOf(event);
      trim();
      ageUpTo(entries.length - capacity / 8);
    },
    expire: trim,
    after(revision) {
      let low = head;
      let high = entries.length;
      while (low < high) {
        const middle = (low + high) >>> 1;
        if ((entries[middle]?.event.revision ?? 0) > revision) high = middle;
        else low = middle + 1;
      }
      return entries.slice(low).flatMap((entry) => entry?.event ?? []);
    },
  };
}
