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
  readonly bytes: Uint8Array;
}

export class EventBatch {
  /** The events, in ascending revision order. There is at least one, and no revision is split across batches. */
  readonly events: readonly FramedEvent[];
  /** The revision in the header of the responses. */
  readonly headerRevision: number;
  #head: { readonly raftTerm: number; readonly bytes: Uint8Array } | undefined;
  #tail: Uint8Array | undefined;
  #whole: Encoded | undefined;

  constructor(events: readonly FramedEvent[], headerRevision: number) {
    this.events = events;
    this.headerRevision = headerRevision;
  }

  get firstRevision(): number {
    return this.events[0]?.revision ?? Infinity;
  }

  /** Returns the part of the batch from `revision` onward, or undefined if no events remain. */
  from(revision: number): EventBatch | undefined {
    if (revision <= this.firstRevision) return this;
    const rest = this.events.filter((event) => event.revision >= revision);
    return rest.length > 0 ? new EventBatch(rest, this.headerRevision) : undefined;
  }

  /**
   * Returns one encoded response with all the events. The header is cached, so every caller must pass the same cluster
   * and member IDs.
   * @param fields the encoded fields that go between the header and the events, such as the watch ID
   */
  response(header: WatchHeader, fields: Uint8Array): Encoded {
    const { head, tail } = this.#frameOf(header);
    if (fields.length > 0) return withFields(head, fields, tail);
    return (this.#whole ??= new Encoded(Buffer.concat([head, tail])));
  }

  /**
   * Returns one encoded response for each item of `fields`, each with all the events.
   * @param fields for each response, the encoded fields that go between the header and the events, such as the watch ID
   */
  responses(header: WatchHeader, fields: readonly Uint8Array[]): EncodedRun {
    return { ...this.#frameOf(header), middles: fields };
  }

  /** Returns the bytes that all responses share: the encoded header (`head`) and the encoded events (`tail`). */
  #frameOf(header: WatchHeader): { readonly head: Uint8Array; readonly tail: Uint8Array } {
    if (this.#head?.raftTerm !== header.raftTerm) {
      this.#head = { raftTerm: header.raftTerm, bytes: encodeHead(header, this.headerRevision) };
      this.#whole = undefined;
    }
    this.#tail ??= concatenated(this.events);
    return { head: this.#head.bytes, tail: this.#tail };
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
