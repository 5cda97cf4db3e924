/**
 * Applies the writes of one log entry to the keyspace. They share one main revision and get consecutive sub revisions.
 * Every method expects that the request has already been validated.
 */
import { clampInteger, type etcdserverpb, toId } from '@flotilla/wire';
import { assert } from '@flotilla/base';
import { noBytes } from '../encoding/bytes.ts';
import { endlessSlice } from './slice.ts';
import { type RangeRead, type RangeRequest, type ReadState, type Unread, View } from './view.ts';
import { toKeyInterval } from '../requests/interval.ts';
import type { LeaseRecord } from './lease-table.ts';
import type { KeyId } from './key-table.ts';
import type { Keyspace } from './keyspace.ts';
import { sortByKey } from './sort-by-key.ts';

type PutRequest = etcdserverpb.PutRequest.$Properties;
type ResponseOp = etcdserverpb.ResponseOp.$Properties;
type DeleteRangeRequest = etcdserverpb.DeleteRangeRequest.$Properties;

const emptyResponse: Unread = {};

export class WriteTxn {
  readonly before: ReadState;
  readonly keyspace: Keyspace;
  /** The oldest revision from which the response is to be read, or Infinity if it has no key-value pairs. */
  oldestRead = Infinity;
  readonly #main: number;
  #changes = 0;
  #plainPutResponse: ResponseOp | undefined;

  constructor(before: ReadState) {
    this.before = before;
    this.keyspace = before.keyspace;
    this.#main = before.revision + 1;
  }

  /** The revision that this transaction creates, or the previous revision if it has not changed anything yet. */
  get revision(): number {
    return this.#changes > 0 ? this.#main : this.#main - 1;
  }

  /** The response to a put without `prev_kv` inside this transaction. All such puts share the same object. */
  get plainPutResponse(): ResponseOp {
    return (this.#plainPutResponse ??= { response_put: { header: { revision: this.#main } } });
  }

  range(request: RangeRequest): Unread {
    this.keyspace.counts.ranges++;
    const revision = clampInteger(request.revision);
    return { read: this.#read(request, revision > 0 ? new View(this.keyspace, revision) : this.#view()) };
  }

  put(request: PutRequest): Unread {
    const { keyspace } = this;
    const { table } = keyspace;
    const { counts } = keyspace;
    const key = request.key ?? noBytes;
    const keepsSomething = request.ignore_value === true || request.ignore_lease === true;
    if (!keepsSomething && request.prev_kv !== true) {
      const value = request.value ?? noBytes;
      counts.put(key.length + value.length);
      keyspace.put({ key, value, leaseSlot: this.#leaseSlot(request), main: this.#main, sub: this.#changes++ });
      return emptyResponse;
    }
    counts.ranges++;
    const id = keyspace.findLive(key);
    assert(id !== undefined || !keepsSomething, 'a put that keeps a value or lease finds no key');
    const read = request.prev_kv === true && id !== undefined ? this.#read({ key }, this.#view()) : undefined;
    const keepsValue = request.ignore_value === true && id !== undefined;
    const value = keepsValue ? this.#view().version(id, endlessSlice()).value : (request.value ?? noBytes);
    counts.put(key.length + value.length);
    const keepsLease = request.ignore_lease === true && id !== undefined;
    const leaseSlot = keepsLease ? table.leaseSlot(id) : this.#leaseSlot(request);
    keyspace.put({ key, value, leaseSlot, main: this.#main, sub: this.#changes++ });
    return read ? { read } : emptyResponse;
  }

  deleteRange({ key, range_end, prev_kv }: DeleteRangeRequest): Unread & { readonly deleted: number } {
    const { keyspace } = this;
    keyspace.counts.deletes++;
    if (prev_kv === true) keyspace.counts.ranges++;
    const view = this.#view();
    const { start, end } = toKeyInterval(key, range_end);
    let deleted = 0;
    // A deleted key stays in the sorted index, so the scan is not disturbed.
    keyspace.order.scanLive(start, end, (id) => {
      this.#delete(id);
      deleted++;
      return true;
    });
    if (prev_kv !== true || deleted === 0) return { deleted };
    return { deleted, read: this.#read({ key: key ?? null, range_end: range_end ?? null }, view) };
  }

  /** Deletes all keys attached to a lease, in key order. */
  deleteAttached(lease: LeaseRecord): void {
    const { table, counts } = this.keyspace;
    counts.deletes += lease.keyIds.size;
    const ids = Uint32Array.from(lease.keyIds);
    sortByKey(table, ids);
    for (const id of ids) this.#delete(id);
  }

  /** Returns a view with the changes so far. */
  #view(): View {
    return new View(this.keyspace, this.#main, this.#changes);
  }

  #read(request: RangeRequest, view: View): RangeRead {
    this.oldestRead = Math.min(this.oldestRead, view.oldestRevision);
    return { view, request };
  }

  #delete(id: KeyId): void {
    this.keyspace.delete(id, { main: this.#main, sub: this.#changes++ });
  }

  #leaseSlot(request: PutRequest): number {
    if (!request.lease) return 0;
    const leaseId = toId(request.lease);
    if (leaseId === 0n) return 0;
    const lease = this.keyspace.leases.get(leaseId);
    assert(lease !== undefined, 'a put names a lease that was not checked');
    return lease.slot;
  }
}
