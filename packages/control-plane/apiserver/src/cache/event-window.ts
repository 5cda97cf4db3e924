/**
 * The event window stores the recent events of a kind, limited by count, size and age. A watch can start at any
 * revision from `start` onward, because the window contains all later events.
 */
import type { Clock } from '@flotilla/base';
import type { CacheEvent } from './cache-event.ts';
import { sizeOfVersion } from './packed-version.ts';

export interface WindowLimits {
  /** Maximum number of events in the window. */
  readonly capacity: number;
  /** Maximum memory, in bytes, that the events in the window may retain. */
  readonly maxBytes: number;
  /** Maximum age of an event. Older events are dropped when the next event is pushed or `expire` is called. */
  readonly maxAgeMs: number;
}

export interface WindowOptions {
  readonly limits: WindowLimits;
  readonly clock: Clock;
  /**
   * Called once for each event, when the event is no longer in the newest eighth of the window. Returns an equivalent
   * event that uses less memory.
   */
  readonly onAged: (event: CacheEvent) => CacheEvent;
}

export interface EventWindow {
  /** The revision at which the window starts. The window contains every event with a greater revision. */
  readonly start: number;
  push(event: CacheEvent): void;
  /** Drops the events that are older than `maxAgeMs`. */
  expire(): void;
  /** Returns the events with a revision greater than `revision`, oldest first. Requires `revision >= start`. */
  after(revision: number): readonly CacheEvent[];
}

interface Entry {
  event: CacheEvent;
  readonly sinceMs: number;
}

/**
 * Returns the memory that an event retains, which is the size of the object's previous version. The new version is not
 * counted, because the cache stores it anyway.
 */
function bytesOf({ previous }: CacheEvent): number {
  return previous ? sizeOfVersion(previous) : 0;
}

/**
 * Creates an empty event window.
 * @param start the revision at which the window starts, such as the one at which the cache listed its objects.
 */
export function createEventWindow({ limits, clock, onAged }: WindowOptions, start: number): EventWindow {
  const { capacity, maxBytes, maxAgeMs } = limits;
  /** The events, oldest first. The slots of dropped events, which are those before `head`, are undefined. */
  let entries: (Entry | undefined)[] = [];
  let head = 0;
  /** The index of the first entry that has not been passed to `onAged` yet. It is never less than `head`. */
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

  /**
   * Drops all events of the oldest revision together. Otherwise a watch that starts at the preceding revision would
   * miss some of them.
   */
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
