/** One attempt of a transaction: what it has read, what it will write, and the commit that checks the first. */
import { decodeUtf8 } from '@flotilla/base';
import type { BytesLike, Compare, KeyValue, Operation, RangeRequest, RangeResponse } from '@flotilla/store-client';
import type { Cancelable, Lifetime, Transaction, TransactionListOptions } from './api.ts';
import type { Connection } from './connection.ts';
import { checkArgument, checkOptions, checkPositiveInteger, isStoreError } from './errors.ts';
import { expiringLease, forgetExpiringLeases } from './expiry.ts';
import { type Fence, commit, isUnchanged } from './fence.ts';
import { type Keyspace, absoluteBounds, absoluteKey, decodeValue, keyspaceProperty, relativeKey } from './keyspace.ts';
import { type ByteRange, keyAfter, rangeOf } from './pages.ts';
import { leaseOf } from './session.ts';

interface Put {
  readonly type: 'put';
  readonly key: string;
  readonly value: BytesLike;
  readonly lease?: bigint;
  readonly ttlSeconds?: number;
}

type Write = Put | { readonly type: 'deleteRange'; readonly key: string };

export class Attempt {
  readonly #connection: Connection;
  readonly #options: Cancelable | undefined;
  readonly #fences = new Set<Fence>();
  readonly #reads = new Map<string, KeyValue | undefined>();
  /** These notice a key that was added to a range. Only a key's own condition notices that it was deleted. */
  readonly #rangeConditions: Compare[] = [];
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
        const found = this.#writes.get(key) ?? (await this.read(key));
        return found && 'value' in found ? decodeValue(space, found) : undefined;
      },
      list: async (options = {}) =>
        (await this.#list(space, options)).map((kv) => ({
          key: relativeKey(space, kv),
          value: decodeValue(space, kv),
        })),
      count: async (options = {}) => (await this.#list(space, options)).length,
      put: (relative, value, options = {}) => {
        checkOptions(options, ['session', 'ttlSeconds']);
        const key = absoluteKey(space, relative);
        const found = this.#writes.get(key) ?? this.#reads.get(key);
        const previous = found && 'value' in found ? found.value : undefined;
        this.#write({ type: 'put', key, value: space.codec.encode(value, previous), ...resolveLifetime(options) });
      },
      delete: (key) => this.#write({ type: 'deleteRange', key: absoluteKey(space, key) }),
      in: <V>(keys: object) => this.in((Reflect.get(keys, keyspaceProperty) as () => Keyspace<V>)()),
    };
  }

  async read(key: string): Promise<KeyValue | undefined> {
    if (!this.#reads.has(key)) this.#reads.set(key, (await this.#range({ key })).kvs[0]);
    return this.#reads.get(key);
  }

  /** Returns the revision of the writes, 0 if there are none, or undefined after a conflict. */
  async commit(): Promise<number | undefined> {
    this.#isOver = true;
    if (this.#writes.size === 0) return 0;
    const unchanged = [...this.#reads].map(([key, kv]) => isUnchanged(kv?.key ?? key, kv?.modRevision ?? 0));
    const expiring = new Map<number | undefined, bigint>();
    for (const write of this.#writes.values()) {
      if (write.type !== 'put' || write.ttlSeconds === undefined || expiring.has(write.ttlSeconds)) continue;
      expiring.set(write.ttlSeconds, await expiringLease(this.#connection, write.ttlSeconds, this.#options));
    }
    const writes = [...this.#writes.values()].map((write): Operation =>
      write.type === 'put'
        ? { lease: expiring.get(write.ttlSeconds) ?? this.#reads.get(write.key)?.lease ?? 0n, ...write }
        : write,
    );
    const request = { fences: [...this.#fences], conditions: [...unchanged, ...this.#rangeConditions], writes };
    try {
      const { succeeded, header } = await commit(this.#connection, request, this.#options);
      return succeeded ? header.revision : undefined;
    } catch (error) {
      if (expiring.size === 0 || !isStoreError(error, 'ETCD_SESSION_LOST')) throw error;
      forgetExpiringLeases(this.#connection);
      return undefined;
    }
  }

  async #list(space: Keyspace<unknown>, options: TransactionListOptions): Promise<readonly (KeyValue | Put)[]> {
    checkOptions(options, ['prefix', 'from', 'before', 'limit']);
    const { limit } = options;
    if (limit !== undefined) checkPositiveInteger(limit, 'limit');
    const asked = rangeOf(absoluteBounds(space, options));
    if (!asked) return [];
    const own = [...this.#writes.values()].filter(({ key }) => isWithin(key, asked));
    const deletions = own.filter(({ type }) => type !== 'put').length;
    const { kvs, more } = await this.#range({ ...asked, limit: limit === undefined ? 0 : limit + deletions });
    const last = kvs.at(-1);
    const read = more && last ? { ...asked, rangeEnd: keyAfter(last.key) } : asked;
    const operand = (await this.#revision()) + 1;
    this.#rangeConditions.push({ ...read, target: 'modRevision', result: 'less', operand });
    const found = new Map<string, KeyValue | Put>();
    for (const kv of kvs) for (const map of [this.#reads, found]) map.set(decodeUtf8(kv.key), kv);
    for (const write of own) {
      if (write.type === 'put') found.set(write.key, write);
      else found.delete(write.key);
    }
    const entries = [...found.values()];
    if (own.length > 0) entries.sort((a, b) => Buffer.compare(Buffer.from(a.key), Buffer.from(b.key)));
    return entries.slice(0, limit);
  }

  async #range(request: RangeRequest): Promise<RangeResponse> {
    const revision = this.#firstRead ? await this.#revision() : 0;
    const reading = this.#connection.etcd.kv.range({ ...request, revision }, this.#options);
    this.#firstRead ??= reading;
    return await reading;
  }

  async #revision(): Promise<number> {
    return (await this.#firstRead)?.header.revision ?? 0;
  }

  #write(write: Write): void {
    checkArgument(!this.#isOver, 'the transaction has ended; await all of its work before returning');
    this.#writes.set(write.key, write);
  }
}

function resolveLifetime({ session, ttlSeconds }: Lifetime): Pick<Put, 'lease' | 'ttlSeconds'> {
  if (ttlSeconds === undefined) return session ? { lease: leaseOf(session) } : {};
  checkArgument(!session, 'a key can have either a session or ttlSeconds');
  checkPositiveInteger(ttlSeconds, 'ttlSeconds');
  return { ttlSeconds };
}

/** A `rangeEnd` of one zero byte is etcd's notation for a range without an end. */
function isWithin(text: string, { key, rangeEnd }: ByteRange): boolean {
  const bytes = Buffer.from(text);
  return bytes.compare(key) >= 0 && (bytes.compare(rangeEnd) < 0 || rangeEnd.equals(Buffer.of(0)));
}
