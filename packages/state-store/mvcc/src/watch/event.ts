/**
 * Encodes a change as the `events` field of a watch response. Each of the two forms (with and without the previous
 * version) is encoded at most once, however many watchers receive it. Versions are already stored as `mvccpb.KeyValue`
 * bytes, so they only need a tag and a length.
 */
import { framedLength, writeFramed } from '../encoding/framing.ts';
import { writeVarint } from '../encoding/varint.ts';
import type { KeyId } from '../mvcc/key-table.ts';
import type { Keyspace } from '../mvcc/keyspace.ts';
import { RecordCursor, compareRevisions } from '../mvcc/page.ts';
import { decodeKeyVersion } from '../mvcc/key-value.ts';
import type { Revision } from '../mvcc/superseded.ts';
import { type Slice, workOf } from '../mvcc/slice.ts';
import { View } from '../mvcc/view.ts';
import type { FramedEvent } from './event-batch.ts';
import type { WatcherClass } from './watcher-index.ts';

const tags = { events: 0x5a, type: 0x08, kv: 0x12, prevKv: 0x1a } as const;
const deleteType = 1;

/** The state from which events are read. */
export interface EventSource {
  readonly keyspace: Keyspace;
  /** No previous version is read at a revision below this one. */
  readonly compactRevision: number;
}

/** Returns the revision that must be pinned to read the events from `revision` on. */
export function oldestRevisionFor({ compactRevision }: EventSource, revision: number): number {
  return Math.max(revision - 1, compactRevision);
}

/**
 * Yields the history's records from one change up to a main revision. The cursor is only valid until the next one. Pages
 * may be compacted meanwhile, below a pin.
 */
export function* readChanges(
  { keyspace: { history } }: EventSource,
  from: Revision,
  to: number,
): Generator<RecordCursor, void> {
  let index = Math.max(history.pageIndexFrom(from.main), history.pageIndexAfter(from) - 1);
  for (let page = history.page(index); page && page.name.main <= to; page = history.page(index)) {
    const cursor = new RecordCursor(history.records(index));
    while (cursor.next() && cursor.main <= to) if (compareRevisions(cursor, from) >= 0) yield cursor;
    index = history.pageIndexAfter(page.name);
  }
}

export class WatchEvent {
  readonly revision: number;
  readonly sub: number;
  readonly key: Uint8Array;
  readonly isTombstone: boolean;
  readonly #version: Uint8Array;
  readonly #source: EventSource;
  readonly #slice: Slice;
  #plain: FramedEvent | undefined;
  #withPrevious: FramedEvent | undefined;
  /** The place of the key's previous version. It is null if there is none, and undefined until it has been looked up. */
  #previous: { readonly view: View; readonly id: KeyId } | null | undefined;

  constructor(record: RecordCursor, source: EventSource, slice: Slice) {
    this.revision = record.main;
    this.sub = record.sub;
    this.key = record.key();
    this.isTombstone = record.isTombstone;
    this.#version = record.version();
    this.#source = source;
    this.#slice = slice;
  }

  /** Returns true if the event passes the class's filters. */
  isFor({ wantsDeletes, wantsPuts }: WatcherClass): boolean {
    return this.isTombstone ? wantsDeletes : wantsPuts;
  }

  /** Returns true if the event has already been encoded in the form that the class wants. */
  isFramed(watchers: WatcherClass): boolean {
    return (this.#previousFor(watchers) ? this.#withPrevious : this.#plain) !== undefined;
  }

  framed(watchers: WatcherClass): FramedEvent {
    const previous = this.#previousFor(watchers);
    if (!previous) return (this.#plain ??= this.#frame(undefined));
    return (this.#withPrevious ??= this.#frame(previous.view.bytes(previous.id, this.#slice)));
  }

  /** Returns the length of the bytes that `framed` would return. */
  length(watchers: WatcherClass): number {
    const previous = this.#previousFor(watchers);
    return framedLength(this.#contentLength(previous?.view.length(previous.id, this.#slice)));
  }

  #previousFor({ wantsPrevious }: WatcherClass): { readonly view: View; readonly id: KeyId } | undefined {
    if (!wantsPrevious) return undefined;
    if (this.#previous === undefined) {
      const { keyspace, compactRevision } = this.#source;
      const view = new View(keyspace, this.revision - 1);
      const isCreate = !this.isTombstone && decodeKeyVersion(this.#version).createRevision === this.revision;
      const id = isCreate || view.main < compactRevision ? undefined : view.find(this.key);
      this.#previous = id === undefined ? null : { view, id };
    }
    return this.#previous ?? undefined;
  }

  #contentLength(previousLength: number | undefined): number {
    const previous = previousLength === undefined ? 0 : framedLength(previousLength);
    return (this.isTombstone ? 2 : 0) + framedLength(this.#version.length) + previous;
  }

  #frame(previous: Uint8Array | undefined): FramedEvent {
    const length = this.#contentLength(previous?.length);
    const bytes = Buffer.allocUnsafe(framedLength(length));
    this.#slice.left -= workOf.copy(length);
    bytes[0] = tags.events;
    let at = writeVarint(bytes, 1, length);
    if (this.isTombstone) {
      bytes[at++] = tags.type;
      bytes[at++] = deleteType;
    }
    at = writeFramed(bytes, at, { tag: tags.kv, content: this.#version });
    if (previous) writeFramed(bytes, at, { tag: tags.prevKv, content: previous });
    return { revision: this.revision, sub: this.sub, bytes };
  }
}
