/** The parameters and results of a watch. */
import type { KeyRange, KeyValue } from './kv-shapes.ts';

export interface WatchOptions extends KeyRange {
  /** The first revision to deliver; 0 or absent: everything after the watch is created. */
  readonly startRevision?: number;
  /** Include the previous key-value pair in each event. */
  readonly prevKv?: boolean;
  /** Request periodic progress batches while there are no events. */
  readonly progressNotify?: boolean;
  /** Filter out put events. */
  readonly noPut?: boolean;
  /** Filter out delete events. */
  readonly noDelete?: boolean;
  /**
   * After a lost stream, start over at the current revision with another `created` batch instead of resuming. This is
   * for a consumer that then lists the keys again.
   */
  readonly startsOver?: boolean;
  /** Called whenever a stream has ended, before the watch opens the next one. */
  readonly onInterrupted?: () => void;
  readonly signal?: AbortSignal;
}

export interface WatchEvent {
  readonly type: 'put' | 'delete';
  /** The key-value pair after the event. For a delete, only `key` and `modRevision` are set. */
  readonly kv: KeyValue;
  /**
   * The key-value pair before the event. It is present only if `prevKv` was requested, the key existed, and that
   * version is not compacted.
   */
  readonly prevKv: KeyValue | undefined;
}

/**
 * One item that a watch yields:
 * - `created`: the watch is established. This batch comes first, and again only with `startsOver`. Without a start
 *   revision, the watch starts after `revision`.
 * - `events`: changes in order of revision. A revision is never split over two batches, nor delivered twice.
 * - `progress`: every event up to `revision` has been delivered.
 */
export type WatchBatch =
  | { readonly type: 'created'; readonly revision: number }
  | { readonly type: 'events'; readonly revision: number; readonly events: readonly WatchEvent[] }
  | { readonly type: 'progress'; readonly revision: number };

/**
 * A watch that survives connection loss: it resumes, possibly on another member, at the revision after the last one
 * delivered. Iterate it once; leaving the loop or aborting its signal cancels it. The iteration throws `CompactedError`
 * if the next revision has been compacted: relist.
 */
export interface Watch extends AsyncIterable<WatchBatch> {
  /**
   * Requests a `progress` batch. The request is lost if the server is still catching up or the connection breaks, so
   * retry if no batch arrives. Before 3.4.31 and 3.5.13, etcd may report progress ahead of events that it sends later.
   */
  requestProgress(): void;
}
