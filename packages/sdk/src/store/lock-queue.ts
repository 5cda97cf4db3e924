/**
 * The contenders for a lock or an election, in the layout of etcd's `concurrency` package: each has the key
 * `NAME/LEASE`, and the key with the lowest create revision wins.
 */
import { decodeUtf8 } from '@flotilla/base';
import type { KeyValue } from '@flotilla/store-client';
import { checkArgument } from './errors.ts';
import type { Update } from './follow.ts';

export class LockQueue {
  readonly prefix: string;
  readonly #contenders = new Map<string, KeyValue>();

  constructor(name: string) {
    checkArgument(typeof name === 'string' && name !== '', 'a lock or an election needs a name');
    this.prefix = `${name}/`;
  }

  apply({ isSnapshot, events }: Omit<Update, 'revision'>): void {
    if (isSnapshot) this.#contenders.clear();
    for (const { type, kv } of events) {
      const key = decodeUtf8(kv.key);
      // A deeper key belongs to another lock: `users/7` does not block `users`.
      if (key.includes('/', this.prefix.length)) continue;
      if (type === 'put') this.#contenders.set(key, kv);
      else this.#contenders.delete(key);
    }
  }

  get(key: string): KeyValue | undefined {
    return this.#contenders.get(key);
  }

  /** @throws StoreError `ETCD_INVALID_ARGUMENT` if the first key has no lease, so that it would block the lock forever */
  first(): KeyValue | undefined {
    let first: KeyValue | undefined;
    for (const kv of this.#contenders.values()) {
      if (!first || kv.createRevision < first.createRevision) first = kv;
    }
    checkArgument(
      first?.lease !== 0n,
      `"${decodeUtf8(first?.key)}" is data; give the lock a prefix that holds no other keys`,
    );
    return first;
  }
}
