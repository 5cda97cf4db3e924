/**
 * Optimistic, serializable transactions. An attempt reads at one revision and buffers its writes. Its commit requires
 * that no key that it has read has changed. Only an attempt that certainly wrote nothing is repeated.
 */
import { createBackoff, sleep, systemRandomness } from '@flotilla/base';
import type { BytesLike, Compare, KeyValue, Operation, RangeResponse } from '@flotilla/store-client';
import type { Cancelable, Transaction } from './api.ts';
import { type Connection, throwIfStopped } from './connection.ts';
import { checkArgument, checkOptions, isStoreError, storeError } from './errors.ts';
import { type Fence, commit } from './fence.ts';
import { type Keyspace, absoluteKey, decodeValue, keyspaceProperty } from './keyspace.ts';
import { leaseOf } from './session.ts';

export async function transact<T, R>(
  space: Keyspace<T>,
  options: Cancelable | undefined,
  work: (transaction: Transaction<T>) => R | Promise<R>,
): Promise<R> {
  checkOptions(options, ['signal']);
  const { connection } = space;
  const { clock, timeoutMs } = connection;
  const deadlineMs = clock.monotonicMs() + timeoutMs;
  const backoff = createBackoff({ initialMs: 4, maxMs: 250, jitter: 1 }, systemRandomness);
  do {
    throwIfStopped(connection, options?.signal);
    const attempt = new Attempt(connection, options);
    try {
      const result = await work(attempt.in(space));
      if (await attempt.commit()) return result;
    } catch (error) {
      if (!isStoreError(error, 'ETCD_COMPACTED')) throw error;
    }
    await sleep(clock, backoff.nextMs(), options?.signal);
  } while (clock.monotonicMs() < deadlineMs);
  throw storeError('ETCD_CONFLICT', `other clients kept changing the transaction's keys for ${timeoutMs} ms`);
}

type Write =
  | { readonly type: 'put'; readonly key: string; readonly value: BytesLike; readonly lease?: bigint }
  | { readonly type: 'deleteRange'; readonly key: string };

class Attempt {
  readonly #connection: Connection;
  readonly #options: Cancelable | undefined;
  readonly #fences = new Set<Fence>();
  readonly #reads = new Map<string, KeyValue | undefined>();
  readonly #writes = new Map<string, Write>();
  /** The first read, whose revision the others use. */
  #firstRead: Promise<RangeResponse> | undefined;
  #isOver = false;

  constructor(connection: Connection, options: Cancelable | undefined) {
    this.#connection = connection;
    this.#options = options;
  }

  in<T>(space: Keyspace<T>): Transaction<T> {
    checkArgument(space.connection === this.#connection, 'a transaction cannot use the keys of another client');
    for (const fence of space.fences) this.#fences.add(fence);
    return {
      get: async (relative) => {
        const key = absoluteKey(space, relative);
        const found = this.#writes.get(key) ?? (await this.#read(key));
        return found && 'value' in found ? decodeValue(space, found) : undefined;
      },
      put: (key, value, options) => {
        checkOptions(options, ['session']);
        const lease = options?.session && leaseOf(options.session);
        const put = { type: 'put', key: absoluteKey(space, key), value: space.codec.encode(value) } as const;
        this.#write(lease === undefined ? put : { ...put, lease });
      },
      delete: (key) => this.#write({ type: 'deleteRange', key: absoluteKey(space, key) }),
      in: <V>(keys: object) => this.in((Reflect.get(keys, keyspaceProperty) as () => Keyspace<V>)()),
    };
  }

  /** Returns false after a conflict. */
  async commit(): Promise<boolean> {
    this.#isOver = true;
    if (this.#writes.size === 0) return true;
    const conditions = [...this.#reads].map(([key, kv]): Compare => ({
      key,
      target: 'modRevision',
      result: 'equal',
      operand: kv?.modRevision ?? 0,
    }));
    const writes = [...this.#writes.values()].map((write): Operation =>
      write.type === 'put' ? { lease: this.#reads.get(write.key)?.lease ?? 0n, ...write } : write,
    );
    return (await commit(this.#connection, { fences: [...this.#fences], conditions, writes }, this.#options)).succeeded;
  }

  async #read(key: string): Promise<KeyValue | undefined> {
    if (this.#reads.has(key)) return this.#reads.get(key);
    const revision = this.#firstRead ? (await this.#firstRead).header.revision : 0;
    const reading = this.#connection.etcd.kv.range({ key, revision }, this.#options);
    this.#firstRead ??= reading;
    const [found] = (await reading).kvs;
    this.#reads.set(key, found);
    return found;
  }

  #write(write: Write): void {
    checkArgument(!this.#isOver, 'the transaction has ended; await all of its work before returning');
    this.#writes.set(write.key, write);
  }
}
