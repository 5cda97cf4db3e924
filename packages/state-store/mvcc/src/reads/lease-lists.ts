/** Plans the two responses about leases that can be long: the keys of a lease, and all leases. */
import { etcdserverpb, fromId } from '@flotilla/wire';
import { type Access, rejectedLeaseKeys } from '../auth/request-access.ts';
import type { KeyId } from '../mvcc/key-table.ts';
import type { LeaseRecord } from '../mvcc/lease-table.ts';
import type { Keyspace } from '../mvcc/keyspace.ts';
import type { StoreErrorCode } from '../requests/errors.ts';
import type { Part } from './answer-encoding.ts';
import { beginsLargeSort, sortPositions } from './merge-sort.ts';
import { type Slice, workOf } from '../mvcc/slice.ts';

export interface LeaseRead {
  readonly keyspace: Keyspace;
  readonly access: Access;
  readonly slice: Slice;
}

type Planned = Generator<void, Part[] | StoreErrorCode>;

const itemsPerPart = 256;

/** Plans a `LeaseTimeToLiveResponse` with the given fields and the lease's keys in key order. */
export function* planLeaseKeys(
  { keyspace, access, slice }: LeaseRead,
  id: bigint,
  fields: etcdserverpb.LeaseTimeToLiveResponse.$Properties,
): Planned {
  const { leases, table } = keyspace;
  if (beginsLargeSort(leases.get(id)?.keyIds.size ?? 0, slice)) yield;
  const rejected = rejectedLeaseKeys(access, id, 'read');
  if (rejected) return rejected;
  const ids = [...(leases.get(id)?.keyIds ?? [])];
  const isBefore = (a: number, b: number): boolean => {
    slice.left -= workOf.key;
    return table.compareKeys(ids[a] as KeyId, ids[b] as KeyId) < 0;
  };
  const type = etcdserverpb.LeaseTimeToLiveResponse;
  const keys = yield* encodeItems(yield* sortPositions(ids.length, isBefore, slice), slice, (positions) =>
    type.encode({ keys: positions.map((at) => table.key(ids[at] as KeyId)) }).finish(),
  );
  return [{ kind: 'bytes', bytes: type.encode(fields).finish() }, ...keys];
}

/** Plans a `LeaseLeasesResponse`, which is ordered by the time of expiry and then by ID. */
export function* planLeaseList({ keyspace, access, slice }: LeaseRead, expiryMsOf: (id: bigint) => number): Planned {
  if (beginsLargeSort(keyspace.leases.size, slice)) yield;
  const leases = keyspace.leases.all();
  const expiriesMs: number[] = [];
  for (const { id } of leases) {
    const rejected = rejectedLeaseKeys(access, id, 'read');
    if (rejected) return rejected;
    expiriesMs.push(expiryMsOf(id));
    if ((slice.left -= workOf.copy(0)) <= 0) yield;
  }
  const idAt = (at: number): bigint => (leases[at] as LeaseRecord).id;
  const isBefore = (a: number, b: number): boolean =>
    expiriesMs[a] === expiriesMs[b] ? idAt(a) < idAt(b) : (expiriesMs[a] as number) < (expiriesMs[b] as number);
  return yield* encodeItems(yield* sortPositions(leases.length, isBefore, slice), slice, (positions) =>
    etcdserverpb.LeaseLeasesResponse.encode({ leases: positions.map((at) => ({ ID: fromId(idAt(at)) })) }).finish(),
  );
}

function* encodeItems(
  order: Uint32Array,
  slice: Slice,
  encode: (positions: number[]) => Uint8Array,
): Generator<void, Part[]> {
  const parts: Part[] = [];
  for (let first = 0; first < order.length; first += itemsPerPart) {
    const positions = Array.from(order.subarray(first, first + itemsPerPart));
    const bytes = encode(positions);
    parts.push({ kind: 'bytes', bytes });
    slice.heldBytes += bytes.length;
    if ((slice.left -= workOf.copy(bytes.length) + 16 * positions.length) <= 0) yield;
  }
  slice.isSortingMany = false;
  return parts;
}
