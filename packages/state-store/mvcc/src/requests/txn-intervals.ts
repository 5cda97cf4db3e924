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
import { IntervalTree, type TextInterval } from './interval-tree.ts';

type RequestOp = etcdserverpb.RequestOp.$Properties;

interface Writes {
  readonly puts: Set<string>;
  readonly deletes: TextInterval[];
}

const duplicate: StoreError = { code: 'duplicateKey' };

export function findDuplicateKey({ success, failure }: etcdserverpb.TxnRequest.$Properties): StoreError | undefined {
  return collectWrites(success ?? []) && collectWrites(failure ?? []) ? undefined : duplicate;
}

/** Returns the puts and deletes of a branch, or undefined if the branch writes a key twice. */
function collectWrites(ops: readonly RequestOp[]): Writes | undefined {
  const puts = new Set<string>();
  const deletes: TextInterval[] = [];
  const deleted = new IntervalTree<true>();
  const addDelete = (interval: TextInterval): void => {
    deletes.push(interval);
    if (!deleted.get(interval)) deleted.add(interval, true);
  };
  for (const { request_delete_range: request } of ops) {
    if (!request) continue;
    const start = bytesToText(request.key ?? new Uint8Array(0));
    addDelete({ start, end: request.range_end?.length ? bytesToText(request.range_end) : `${start}\0` });
  }

  for (const { request_txn: nested } of ops) {
    if (!nested) continue;
    const onSuccess = collectWrites(nested.success ?? []);
    const onFailure = collectWrites(nested.failure ?? []);
    if (!onSuccess || !onFailure) return undefined;
    for (const key of new Set([...onSuccess.puts, ...onFailure.puts])) {
      if (puts.has(key) || deleted.covers(key)) return undefined;
      puts.add(key);
    }
    for (const interval of [...onSuccess.deletes, ...onFailure.deletes]) addDelete(interval);
  }

  for (const { request_put: put } of ops) {
    if (!put) continue;
    const key = bytesToText(put.key ?? new Uint8Array(0));
    if (puts.has(key) || deleted.covers(key)) return undefined;
    puts.add(key);
  }
  return { puts, deletes };
}
