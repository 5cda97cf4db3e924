/**
 * A work queue of keys, as in client-go.
 *
 * - Deduplicated: a key is queued at most once, however often it is added.
 * - Exclusive: two workers never process the same key concurrently. A key that is added during its processing is
 *   requeued after `done`.
 * - Fair: keys are processed in the order in which they were added.
 * - Work in progress first: keys in the backlog (a low-priority queue for new work) are processed after the other keys,
 *   so that in a burst the work that started early also finishes early.
 * - If a key is delayed several times with `addAfter`, the earliest time applies. `addRateLimited` uses a per-key
 *   backoff, which `forget` resets.
 *
 * Invariants: a waiting key is in `dirty`, and in either `waiting` or `backlog`. A key that is in both `dirty` and
 * `processing` is in neither `waiting` nor `backlog`. There are `idle` workers only while no key is waiting.
 */
import { type Backoff, type BackoffOptions, type Clock, type Randomness, type Timer } from '@flotilla/base';
import { createBackoff, systemClock, systemRandomness } from '@flotilla/base';
import type { QueueObserver } from '@flotilla/base/metrics';

export interface WorkQueueOptions {
  readonly clock?: Clock;
  readonly randomness?: Randomness;
  /** The per-key retry backoff. Default: 5 ms to 1,000 s. */
  readonly backoff?: BackoffOptions;
  readonly observer?: QueueObserver;
}

export interface WorkQueue {
  /** Number of waiting keys, excluding delayed ones. */
  readonly size: number;
  /** Number of keys being processed. */
  readonly working: number;
  /** Age of the oldest waiting or running key, in milliseconds; 0 if there is none. */
  readonly oldestMs: number;
  /** Returns, for each key that is being processed, how many milliseconds its processing has taken so far. */
  workingMs(): readonly number[];
  add(key: string): void;
  /**
   * Adds a key with low priority. Use this for a key that starts new work, so that work in progress finishes first. A
   * later `add` of the same key promotes it to normal priority.
   */
  addToBacklog(key: string): void;
  addAfter(key: string, delayMs: number): void;
  addRateLimited(key: string): void;
  /** Resets the key's back-off. Call it after a success. */
  forget(key: string): void;
  /** Returns how many times `addRateLimited` was called for the key since the last `forget`. */
  retries(key: string): number;
  /**
   * Waits for the next key and returns it. Returns undefined if the queue is closed or the signal is aborted. The
   * caller must call `done` after processing the key.
   */
  next(signal?: AbortSignal): Promise<string | undefined>;
  done(key: string): void;
  /** Drops the waiting keys, and resolves all pending `next` calls. Idempotent. */
  close(): void;
}

const defaultBackoff: BackoffOptions = { initialMs: 5, maxMs: 1_000_000 };
/**
 * After this many consecutive normal-priority keys, one key is taken from the low-priority backlog, so that the backlog
 * never starves.
 */
const overtakesMax = 100;

// oxlint-disable-next-line max-lines-per-function -- one queue, whose methods share its invariants
export function createWorkQueue(options: WorkQueueOptions = {}): WorkQueue {
  const { clock = systemClock, randomness = systemRandomness, backoff = defaultBackoff, observer } = options;
  /** Maps each waiting key to the monotonic time at which it was added, oldest first. */
  const waiting = new Map<string, number>();
  const backlog = new Map<string, number>();
  /**
   * A long-lived iterator over `waiting` whose next item is always the oldest key. A new iterator for each key would
   * have to skip all deleted entries again, which takes quadratic time in a long queue.
   */
  const line = waiting.entries();
  const backlogLine = backlog.entries();
  let overtakes = 0;
  const dirty = new Set<string>();
  const processing = new Map<string, number>();
  const idle: ((key: string | undefined) => void)[] = [];
  const delayed = new Map<string, { readonly atMs: number; readonly timer: Timer }>();
  const failures = new Map<string, { readonly backoff: Backoff; count: number }>();
  let closed = false;

  const take = (): string | undefined => {
    const isBacklogNext = backlog.size > 0 && (waiting.size === 0 || overtakes >= overtakesMax);
    if (!isBacklogNext && waiting.size === 0) return undefined;
    const [key = '', sinceMs = 0] = (isBacklogNext ? backlogLine : line).next().value ?? [];
    (isBacklogNext ? backlog : waiting).delete(key);
    overtakes = isBacklogNext || backlog.size === 0 ? 0 : overtakes + 1;
    const nowMs = clock.monotonicMs();
    observer?.taken(nowMs - sinceMs);
    dirty.delete(key);
    processing.set(key, nowMs);
    return key;
  };
  const offer = (): void => {
    while (waiting.size + backlog.size > 0) {
      const worker = idle.shift();
      if (!worker) return;
      worker(take());
    }
  };
  const addTo = (lane: Map<string, number>, key: string): void => {
    if (closed || dirty.has(key)) return;
    dirty.add(key);
    observer?.added();
    if (processing.has(key)) return;
    lane.set(key, clock.monotonicMs());
    offer();
  };
  const add = (key: string): void => {
    if (backlog.delete(key)) waiting.set(key, clock.monotonicMs());
    else addTo(waiting, key);
  };
  const addAfter = (key: string, delayMs: number): void => {
    if (closed) return;
    if (delayMs <= 0) return add(key);
    const atMs = clock.monotonicMs() + delayMs;
    const planned = delayed.get(key);
    if (planned && planned.atMs <= atMs) return;
    planned?.timer.cancel();
    const timer = clock.after(delayMs, () => {
      delayed.delete(key);
      add(key);
    });
    delayed.set(key, { atMs, timer });
  };

  return {
    get size() {
      return waiting.size + backlog.size;
    },
    get working() {
      return processing.size;
    },
    get oldestMs() {
      const [waitingSince = Infinity] = waiting.values();
      const [backlogSince = Infinity] = backlog.values();
      const [workedOnSince = Infinity] = processing.values();
      const sinceMs = Math.min(waitingSince, backlogSince, workedOnSince);
      return sinceMs === Infinity ? 0 : clock.monotonicMs() - sinceMs;
    },
    workingMs: () => [...processing.values()].map((sinceMs) => clock.monotonicMs() - sinceMs),
    add,
    addToBacklog: (key) => addTo(backlog, key),
    addAfter,
    addRateLimited(key) {
      const failure = failures.get(key) ?? { backoff: createBackoff(backoff, randomness), count: 0 };
      failures.set(key, failure);
      failure.count++;
      observer?.retried();
      addAfter(key, failure.backoff.nextMs());
    },
    forget: (key) => void failures.delete(key),
    retries: (key) => failures.get(key)?.count ?? 0,
    next(signal) {
      if (closed || signal?.aborted === true) return Promise.resolve(undefined);
      const key = take();
      if (key !== undefined) return Promise.resolve(key);
      return new Promise((resolve) => {
        const give = (given: string | undefined): void => {
          signal?.removeEventListener('abort', leave);
          resolve(given);
        };
        const leave = (): void => {
          idle.splice(idle.indexOf(give), 1);
          resolve(undefined);
        };
        idle.push(give);
        signal?.addEventListener('abort', leave, { once: true });
      });
    },
    done(key) {
      const sinceMs = processing.get(key);
      if (sinceMs === undefined) return;
      processing.delete(key);
      observer?.done(clock.monotonicMs() - sinceMs);
      if (!dirty.has(key)) return;
      waiting.set(key, clock.monotonicMs());
      offer();
    },
    close() {
      closed = true;
      for (const { timer } of delayed.values()) timer.cancel();
      delayed.clear();
      waiting.clear();
      backlog.clear();
      dirty.clear();
      for (const give of idle.splice(0)) give(undefined);
    },
  };
}
