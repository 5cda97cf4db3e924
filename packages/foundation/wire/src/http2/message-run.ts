/**
 * Writes a "run", which is a sequence of gRPC messages on one stream that differ only in a few bytes. The messages are
 * packed into as few frames as possible. Each message is produced by copying the previous one and overwriting the bytes
 * that differ.
 */
import type { EncodedRun } from '../rpc/service.ts';
import { messagePrefixBytes, writePrefix } from './protocol.ts';

/** The part of a run (a sequence of nearly identical gRPC messages) that is sent in one frame. */
export interface RunPart {
  /** The index of the first message in the part. `to` is the index after its last message. */
  readonly from: number;
  readonly to: number;
  /** The total size of the part's messages, including their gRPC prefixes. */
  readonly bytes: number;
}

/**
 * Returns the total size of a run (a sequence of nearly identical gRPC messages) and the size of its largest message,
 * both including gRPC prefixes.
 */
export function runSize({ head, middles, tail }: EncodedRun): { readonly bytes: number; readonly largest: number } {
  const shared = messagePrefixBytes + head.length + tail.length;
  let bytes = shared * middles.length;
  let longest = 0;
  for (const { length } of middles) {
    bytes += length;
    if (length > longest) longest = length;
  }
  return { bytes, largest: shared + longest };
}

/**
 * Returns the longest range of whole messages that starts at `from` and fits in `maxBytes`. It always includes at least
 * one message, unless `from` is past the end of the run.
 */
export function nextPart({ head, middles, tail }: EncodedRun, from: number, maxBytes: number): RunPart {
  const shared = messagePrefixBytes + head.length + tail.length;
  let bytes = 0;
  let to = from;
  while (to < middles.length) {
    const next = shared + (middles[to] as Uint8Array).length;
    if (to > from && bytes + next > maxBytes) break;
    bytes += next;
    to++;
  }
  return { from, to, bytes };
}

/** Writes the messages of a part into `target` at offset `at`. The caller must have reserved enough space. */
export function writePart(
  target: Buffer,
  at: number,
  { head, middles, tail }: EncodedRun,
  { from, to }: RunPart,
): void {
  let before = at;
  let middleLength = -1;
  for (let i = from; i < to; i++) {
    const middle = middles[i] as Uint8Array;
    const length = head.length + middle.length + tail.length;
    if (middle.length === middleLength) {
      target.copyWithin(at, before, at);
    } else {
      writePrefix(target, at, length);
      target.set(head, at + messagePrefixBytes);
      target.set(tail, at + messagePrefixBytes + head.length + middle.length);
      middleLength = middle.length;
    }
    const middleAt = at + messagePrefixBytes + head.length;
    for (let k = 0; k < middle.length; k++) target[middleAt + k] = middle[k] as number;
    before = at;
    at += messagePrefixBytes + length;
  }
}
