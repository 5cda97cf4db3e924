/**
 * Encodes and decodes the body of a lease checkpoint entry, which records the remaining times of many leases as the
 * leader knew them. The next leader continues from these times instead of from the full TTL.
 *
 *   offset 0  u64   the proposing leader's term. In any other term the entry is ignored, because that term's leader may
 *                   have renewed these leases.
 *          8  i64   lease ID              } repeated for
 *         16  u64   remaining time, ms    } each lease
 *
 * Numbers are big-endian.
 */
import { assert } from '@flotilla/base';
import { readUint64, writeUint64 } from '../encoding/bytes.ts';

export interface LeaseRemainder {
  readonly id: bigint;
  /** The lease's remaining time, in milliseconds. A value equal to the full TTL cancels an earlier checkpoint. */
  readonly remainingMs: number;
}

export interface LeaseCheckpoint {
  readonly term: number;
  readonly leases: readonly LeaseRemainder[];
}

const termBytes = 8;
const leaseBytes = 16;

/** Maximum number of leases in one checkpoint entry. A full entry is about 16 KiB. */
export const maxCheckpointLeases = 1024;

export function encodeLeaseCheckpoint({ term, leases }: LeaseCheckpoint): Uint8Array {
  assert(leases.length <= maxCheckpointLeases, 'too many leases for one checkpoint');
  const body = Buffer.alloc(termBytes + leases.length * leaseBytes);
  writeUint64(body, 0, term);
  for (const [i, { id, remainingMs }] of leases.entries()) {
    const at = termBytes + i * leaseBytes;
    body.writeBigInt64BE(id, at);
    writeUint64(body, at + 8, remainingMs);
  }
  return body;
}

export function decodeLeaseCheckpoint(body: Uint8Array): LeaseCheckpoint {
  assert(body.length >= termBytes && (body.length - termBytes) % leaseBytes === 0, 'a lease checkpoint is cut off');
  const view = new DataView(body.buffer, body.byteOffset, body.byteLength);
  const leases: LeaseRemainder[] = [];
  for (let at = termBytes; at < body.length; at += leaseBytes) {
    leases.push({ id: view.getBigInt64(at), remainingMs: readUint64(body, at + 8) });
  }
  return { term: readUint64(body, 0), leases };
}
