/** The types of the history that the clients record during a chaos round, and that `checker.ts` verifies afterwards. */
import type { EtcdInput, EtcdOutput, KeyRow, Operation } from '@flotilla/linearizability';

/** One change to one key, as a watcher received it. */
export interface SeenEvent {
  readonly key: string;
  /** The key's state after the change. Its mod revision is the revision of the event. */
  readonly row: KeyRow;
  readonly deleted: boolean;
  readonly previous: KeyRow | undefined;
}

/**
 * One watch response. A response without events is a progress notification: all events up to its revision have been
 * delivered.
 */
export interface SeenAnswer {
  readonly kind: 'shown';
  readonly revision: number;
  readonly events: readonly SeenEvent[];
  /** The highest revision that any client had asked to compact when this response arrived. */
  readonly compacted: number;
}

/**
 * Records that a watch was canceled because its next revision, `from`, was compacted. The watcher resumes at revision
 * `to`.
 */
export interface Gap {
  readonly kind: 'gap';
  readonly from: number;
  readonly to: number;
  readonly compacted: number;
}

/** The record of one watcher of the whole keyspace, across all its reconnections. */
export interface WatchMemory {
  readonly name: string;
  /** The revision at which the watcher starts. */
  readonly first: number;
  readonly answers: (SeenAnswer | Gap)[];
  /** The first revision that the watcher has not received yet. */
  next: number;
  /** The reasons for which the store canceled the watch, other than compaction. */
  readonly cancellations: string[];
  /** True for a short-lived watcher, which may stop before it has received all events. */
  isVisitor: boolean;
}

/** A serializable read, which one store member served from its local state. */
export interface LocalRead {
  readonly client: number;
  readonly member: number;
  readonly run: number;
  readonly revision: number;
  readonly key: string;
  readonly end: string | undefined;
  readonly rows: readonly KeyRow[];
}

/** A read of a past revision, which may have been compacted. */
export interface PastRead {
  readonly client: number;
  readonly revision: number;
  readonly key: string;
  readonly end: string | undefined;
  readonly rows: readonly KeyRow[] | 'compacted';
  /** The highest revision that any client had asked to compact when the read returned. */
  readonly compacted: number;
}

/**
 * A lease with one attached key. It records the time until which the store guaranteed the lease, and the time at which
 * a client first saw that the key was deleted.
 */
export interface Tenancy {
  readonly lease: string;
  readonly key: string;
  promisedUntilMs: number;
  goneMs: number | undefined;
}

export interface Memory {
  readonly operations: Operation<EtcdInput, EtcdOutput>[];
  readonly localReads: LocalRead[];
  readonly pastReads: PastRead[];
  readonly watches: WatchMemory[];
  readonly tenancies: Tenancy[];
  /** All leases that may have been granted. Maps the name of each lease to the time of its grant request. */
  readonly leases: Map<string, number>;
  /** The times at which writes were acknowledged, in milliseconds. */
  readonly acknowledgedMs: number[];
  /** The highest revision that any client has asked to compact. */
  compacted: number;
}

export function createMemory(): Memory {
  return {
    operations: [],
    localReads: [],
    pastReads: [],
    watches: [],
    tenancies: [],
    leases: new Map(),
    acknowledgedMs: [],
    compacted: 0,
  };
}

/**
 * Returns the first revision that no watcher has reached yet. Every earlier revision has been delivered to some
 * watcher.
 */
export function shownBefore({ watches }: Memory): number {
  return Math.max(1, ...watches.map(({ next }) => next));
}
