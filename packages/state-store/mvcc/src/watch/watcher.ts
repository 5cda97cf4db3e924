/**
 * A watcher is one subscription on a Watch stream. It stores the options that the client requested, and which revisions
 * it has been sent.
 */
import type { Interval } from '../requests/interval.ts';
import type { EventBatch } from './event-batch.ts';
import type { LargeRevision } from './large-revision.ts';

/** The stream to which a watcher's responses are sent. */
export interface WatcherSink {
  /** Returns true if the stream takes another response with events of this size. */
  hasSpaceFor(bytes: number): boolean;
  /**
   * Sends a batch of events to each of the given watchers.
   * @param watchers either a single watcher, or so few that their responses total only some tens of KiB
   */
  sendEvents(watchers: readonly Watcher[], batch: EventBatch): void;
  sendLarge(watcher: Watcher, large: LargeRevision): void;
  fellBehind(watcher: Watcher): void;
  /** Cancels a watcher because the next revision that it needs has been compacted. */
  sendCompacted(watcher: Watcher, compactRevision: number): void;
}

export interface WatcherOptions {
  readonly id: number;
  /** The watch ID, encoded as a field of WatchResponse. It is empty for ID 0, because protobuf omits default values. */
  readonly idField: Uint8Array;
  readonly sink: WatcherSink;
  readonly interval: Interval;
  /** The first revision that the watcher should receive. */
  readonly startRevision: number;
  /**
   * The start revision from the request, or 0 if none was given. The watcher gets progress notifications only once the
   * store has reached this revision.
   */
  readonly progressRevision: number;
  readonly wantsPuts: boolean;
  readonly wantsDeletes: boolean;
  readonly wantsPrevious: boolean;
  readonly wantsFragments: boolean;
  readonly wantsProgress: boolean;
}

export class Watcher {
  readonly options: WatcherOptions;
  /**
   * True if the watcher has caught up, and now gets events as entries are applied.
   */
  isSynced = false;
  /**
   * While the watcher is behind, the first revision that it has not been sent. Once it is synced, this is only a lower
   * bound, and events of earlier revisions are skipped.
   */
  nextRevision: number;
  /** True if no event has been sent to this watcher since the last periodic progress check. */
  isQuiet = true;

  constructor(options: WatcherOptions) {
    this.options = options;
    this.nextRevision = options.startRevision;
  }
}
