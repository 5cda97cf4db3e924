/**
 * Sends a watcher the events of one revision that are too many to be held in memory. They are read from the history
 * again, as fast as the client takes them.
 */
import { Encoded, Paced, type PieceSink, type ResponseSink } from '@flotilla/wire';
import { PieceWriter, type Pieces } from '../encoding/piece-writer.ts';
import { type Job, pieceBytes } from '../reads/read-scheduler.ts';
import { type Slice, workOf } from '../mvcc/slice.ts';
import { intervalContains } from '../requests/interval.ts';
import { type EventSource, WatchEvent, readChanges } from './event.ts';
import type { WatcherClass } from './watcher-index.ts';

/** The measured events of one revision, for one class of watchers. */
export interface LargeRevision {
  readonly source: EventSource;
  readonly watchers: WatcherClass;
  readonly revision: number;
  readonly headerRevision: number;
  readonly firstSub: number;
  eventCount: number;
  /** The total length of the encoded events. */
  bytes: number;
}

export interface LargeSending {
  readonly job: Job;
  readonly sink: ResponseSink<never>;
  /** The encoded fields that come before the events. */
  readonly start: Uint8Array;
  /** Given if the watcher wants fragments: their size, and the start of each but the last. */
  readonly fragments: { readonly maxBytes: number; readonly start: Uint8Array } | undefined;
}

/** Resolves when all events have been written to the sink. */
export async function sendLargeRevision(large: LargeRevision, sending: LargeSending): Promise<void> {
  const { job, sink, start, fragments } = sending;
  if (fragments) return await sendFragments(large, sending, fragments);
  const length = start.length + large.bytes;
  const response = new Paced(length, (pieces: PieceSink) => job.send(piecesOf(large, start, job.read.slice), pieces));
  if (sink.writePaced) await sink.writePaced(response);
  else if (!sink.write(await response.whole())) await job.waitForClient(sink.drained());
}

function* piecesOf(large: LargeRevision, start: Uint8Array, slice: Slice): Generator<Pieces, void> {
  const out = new PieceWriter(start.length + large.bytes, pieceBytes);
  out.bytes(start);
  for (const event of eventsOf(large, slice)) {
    if (event) out.bytes(event);
    else yield;
    if (out.hasPieces) yield out.take();
  }
  out.end();
  if (out.hasPieces) yield out.take();
}

async function sendFragments(
  large: LargeRevision,
  { job, sink, start }: LargeSending,
  fragments: NonNullable<LargeSending['fragments']>,
): Promise<void> {
  let events: Uint8Array[] = [];
  let bytes = 0;
  const send = async (fields: Uint8Array): Promise<void> => {
    const hasSpace = sink.write(new Encoded(fields, Buffer.concat(events)));
    [events, bytes] = [[], 0];
    await (hasSpace ? job.pause() : job.waitForClient(sink.drained()));
  };
  for (const event of eventsOf(large, job.read.slice)) {
    if (!event) {
      await job.pause({ isFirst: events.length > 0 });
      continue;
    }
    if (events.length > 0 && bytes + event.length >= fragments.maxBytes) await send(fragments.start);
    events.push(event);
    bytes += event.length;
  }
  await send(start);
}

/** Yields the encoded events, and undefined when the slice is used up. */
function* eventsOf(large: LargeRevision, slice: Slice): Generator<Uint8Array | undefined, void> {
  const { source, watchers, revision } = large;
  let left = large.eventCount;
  for (const record of readChanges(source, { main: revision, sub: large.firstSub }, revision)) {
    const event = new WatchEvent(record, source, slice);
    if (event.isFor(watchers) && intervalContains(watchers.interval, event.key)) {
      yield event.framed(watchers).bytes;
      if (--left === 0) return;
    }
    if ((slice.left -= 2 * workOf.copy(event.key.length)) <= 0) yield;
  }
}
