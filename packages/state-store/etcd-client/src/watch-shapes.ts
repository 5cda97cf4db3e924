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
  readonly signal?: AbortSignal;
}

export interface WatchEvent {
  readonly type: 'put' | 'delete';
  /** A delete sets only `key` and `modRevision`. */
  readonly kv: KeyValue;
  /** Present if it was requested, the key existed before, and that version is not compacted. */
  readonly prevKv: KeyValue | undefined;
}

/**
 * - `created`: the watch is established; it starts after `revision` when no start revision was given. Once, and first.
 * - `events`: changes in order of revision; a revision is never split over two batches, nor delivered twice.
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
   * Requests a `progress` batch. A server that is still catching up drops the request, and a lost connection loses it:
   * retry. Before 3.4.31 and 3.5.13, etcd may report progress ahead of events that it sends later.
   */
  requestProgress(): void;
}
