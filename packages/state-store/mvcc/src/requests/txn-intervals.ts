/**
 * Detects a key that one branch of a txn would write twice, either with two puts or with a put inside a deleted range.
 *
 * The rules include etcd's edge cases, because clients may rely on what etcd accepts:
 * - Both branches are checked.
 * - Deletes may overlap.
 * - A nested txn may put the same key in its success and failure branches, because only one of them runs.
 * - A nested txn's puts and deletes conflict with the operations of its parent.
 * - A nested txn's deletes conflict with its later sibling txns, but not with its earlier ones.
 * - A delete to the end of the keyspace (a range_end of one zero byte) conflicts with nothing.
 */
import type { etcdserverpb } from '@flotilla/wire';
import { bytesToText } from '../encoding/bytes.ts';
import type { StoreError } from './errors.ts';

type RequestOp = etcdserverpb.RequestOp.$Properties;

/** A deleted key range. Keys are Latin-1 strings with one character per byte, so string order equals byte order. */
interface DeletedRange {
  readonly start: string;
  /** The exclusive end of the range, or undefined if only the key `start` is deleted. */
  readonly end: string | undefined;
}

interface Writes {
  readonly puts: Set<string>;
  readonly deletes: DeletedRange[];
}

const duplicate: StoreError = { code: 'duplicateKey' };

export function findDuplicateKey({ success, failure }: etcdserverpb.TxnRequest.$Properties): StoreError | undefined {
  return collectWrites(success ?? []) && collectWrites(failure ?? []) ? undefined : duplicate;
}

/** Returns the puts and deletes of a branch, or undefined if the branch writes a key twice. */
function collectWrites(ops: readonly RequestOp[]): Writes | undefined {
  const puts = new Set<string>();
  const deletes: DeletedRange[] = [];
  for (const { request_delete_range: request } of ops) {
    if (!request) continue;
    const end = request.range_end?.length ? bytesToText(request.range_end) : undefined;
    deletes.push({ start: bytesToText(request.key ?? new Uint8Array(0)), end });
  }

  for (const { request_txn: nested } of ops) {
    if (!nested) continue;
    const onSuccess = collectWrites(nested.success ?? []);
    const onFailure = collectWrites(nested.failure ?? []);
    if (!onSuccess || !onFailure) return undefined;
    for (const key of new Set([...onSuccess.puts, ...onFailure.puts])) {
      if (puts.has(key) || isDeleted(deletes, key)) return undefined;
      puts.add(key);
    }
    deletes.push(...onSuccess.deletes, ...onFailure.deletes);
  }

  for (const { request_put: put } of ops) {
    if (!put) continue;
    const key = bytesToText(put.key ?? new Uint8Array(0));
    if (puts.has(key) || isDeleted(deletes, key)) return undefined;
    puts.add(key);
  }
  return { puts, deletes };
}

function isDeleted(deletes: readonly DeletedRange[], key: string): boolean {
  return deletes.some(({ start, end }) => (end === undefined ? key === start : key >= start && key < end));
}
