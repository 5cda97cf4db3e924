/**
 * A batch of watch events that several watchers receive. The header and the events are encoded once, and only the watch
 * ID differs per watcher. Protobuf omits an ID of 0, so all watchers with that ID share the same encoded response.
 */
import { Encoded, type EncodedRun, etcdserverpb, fromUnsignedId } from '@flotilla/wire';

/** The fields of a response header other than the revision, which comes from the batch. */
export interface WatchHeader {
  readonly clusterId: bigint;
  readonly memberId: bigint;
  readonly raftTerm: number;
}

/** One event, encoded as an `events` field of a WatchResponse, and its revision. */
export interface FramedEvent {
  readonly revision: number;
  readonly sub: number;
  readonly bytes: Uint8Array;
}

/** Events up to this total size are copied into each response. */
const copiedBytes = 512;
/** Events of this average size are not even joined, so that all classes of watchers share their bytes. */
const sharedEventBytes = 4096;

export class EventBatch {
  /** The events, in ascending revision order. There is at least one, and no revision is split across batches. */
  readonly events: readonly FramedEvent[];
  /** The revision in the header of the responses. */
  readonly headerRevision: number;
  /** The total length of the encoded events. */
  readonly bytes: number = 0;
  #head: { readonly raftTerm: number; readonly bytes: Uint8Array } | undefined;
  #tail: Uint8Array | undefined;
  #whole: Encoded | undefined;

  /** @param headerRevision Default: the revision of the last event */
  constructor(events: readonly FramedEvent[], headerRevision?: number) {
    this.events = events;
    this.headerRevision = headerRevision ?? this.lastRevision;
    for (const { bytes } of events) this.bytes += bytes.length;
  }

  get lastRevision(): number {
    return this.events.at(-1)?.revision ?? 0;
  }

  get firstRevision(): number {
    return this.events[0]?.revision ?? Infinity;
  }

  /** Returns the part of the batch from `revision` onward, or undefined if no events remain. */
  from(revision: number): EventBatch | undefined {
    if (revision <= this.firstRevision) return this;
    if (revision > this.lastRevision) return undefined;
    return new EventBatch(
      this.events.filter((event) => event.revision >= revision),
      this.headerRevision,
    );
  }

  /**
   * Returns one encoded response with all the events. The header is cached, so every caller must pass the same cluster
   * and member IDs.
   * @param fields the encoded fields that go between the header and the events, such as the watch ID
   */
  response(header: WatchHeader, fields: Uint8Array): Encoded {
    const head = this.#headOf(header);
    if (this.bytes >= sharedEventBytes * this.events.length) {
      return new Encoded(head, fields, ...this.events.map(({ bytes }) => bytes));
    }
    const tail = (this.#tail ??= concatenated(this.events));
    if (fields.length === 0) return (this.#whole ??= new Encoded(Buffer.concat([head, tail])));
    return this.bytes > copiedBytes ? new Encoded(head, fields, tail) : withFields(head, fields, tail);
  }

  /**
   * Returns one encoded response for each item of `fields`, each with all the events.
   * @param fields for each response, the encoded fields that go between the header and the events, such as the watch ID
   */
  responses(header: WatchHeader, fields: readonly Uint8Array[]): EncodedRun {
    return { head: this.#headOf(header), middles: fields, tail: (this.#tail ??= concatenated(this.events)) };
  }

  #headOf(header: WatchHeader): Uint8Array {
    if (this.#head?.raftTerm !== header.raftTerm) {
      this.#head = { raftTerm: header.raftTerm, bytes: encodeHead(header, this.headerRevision) };
      this.#whole = undefined;
    }
    return this.#head.bytes;
  }
}

/** Builds the ResponseHeader message for a watch response at the given revision. */
export function headerMessage(
  { clusterId, memberId, raftTerm }: WatchHeader,
  revision: number,
): etcdserverpb.ResponseHeader.$Properties {
  return {
    cluster_id: fromUnsignedId(clusterId),
    member_id: fromUnsignedId(memberId),
    revision,
    raft_term: raftTerm,
  };
}

function encodeHead(header: WatchHeader, revision: number): Uint8Array {
  return etcdserverpb.WatchResponse.encode({ header: headerMessage(header, revision) }).finish();
}

function concatenated(events: readonly FramedEvent[]): Uint8Array {
  const [first] = events;
  return events.length === 1 && first ? first.bytes : Buffer.concat(events.map(({ bytes }) => bytes));
}

function withFields(head: Uint8Array, fields: Uint8Array, tail: Uint8Array): Encoded {
  const bytes = Buffer.allocUnsafe(head.length + fields.length + tail.length);
  bytes.set(head, 0);
  bytes.set(fields, head.length);
  bytes.set(tail, head.length + fields.length);
  return new Encoded(bytes);
}
