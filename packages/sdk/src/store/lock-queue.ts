/**
 * The contenders for a lock or an election, in the layout of etcd's `concurrency` package: each has the key
 * `NAME/LEASE`, and the key with the lowest create revision wins.
 */
import { decodeUtf8 } from '@flotilla/base';
import type { KeyValue } from '@flotilla/store-client';
import { checkArgument, prefixOfName } from './errors.ts';
import type { Update } from './follow.ts';

/** A copy of the whole queue, for clients that observe it. */
export class LockQueue {
  readonly prefix: string;
  readonly #contenders = new Map<string, KeyValue>();

  constructor(name: string) {
    this.prefix = prefixOfName(name);
  }

  apply({ isSnapshot, events }: Omit<Update, 'revision'>): void {
    if (isSnapshot) this.#contenders.clear();
    for (const { type, kv } of events) {
      if (type === 'delete') this.#contenders.delete(decodeUtf8(kv.key));
      else if (isContender(this.prefix, kv)) this.#contenders.set(decodeUtf8(kv.key), kv);
    }
  }

  first(): KeyValue | undefined {
    let first: KeyValue | undefined;
    for (const kv of this.#contenders.values()) {
      if (!first || kv.createRevision < first.createRevision) first = kv;
    }
    return first && checkLeased(first);
  }
}

/** A deeper key belongs to another lock: `users/7` does not block `users`. */
export function isContender(prefix: string, { key }: KeyValue): boolean {
  return !decodeUtf8(key).includes('/', prefix.length);
}

/** @throws StoreError `ETCD_INVALID_ARGUMENT` if the key has no lease, so that it would block the lock forever */
export function checkLeased(kv: KeyValue): KeyValue {
  checkArgument(kv.lease !== 0n, `"${decodeUtf8(kv.key)}" is data; give the lock a prefix that holds no other keys`);
  return kv;
}
