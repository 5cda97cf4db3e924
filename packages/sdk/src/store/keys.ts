/** Implements `Keys`, for the client itself, for its prefixes and for its locks. */
import { assert } from '@flotilla/base';
import { type KeyRange, prefixRange } from '@flotilla/store-client';
import type { Cancelable, Keys } from './api.ts';
import type { Attempt } from './attempt.ts';
import type { Connection } from './connection.ts';
import { checkArgument, checkOptions } from './errors.ts';
import { type Fence, commit } from './fence.ts';
import {
  type Codec,
  type Keyspace,
  absoluteBounds,
  absoluteKey,
  bytesCodec,
  decodeValue,
  jsonCodec,
  keyspaceProperty,
  textCodec,
  toEntry,
} from './keyspace.ts';
import { countKeys, readPages } from './pages.ts';
import { register } from './registration.ts';
import { attemptUntilCommitted, transact } from './transaction.ts';
import { update } from './updates.ts';
import { openView } from './view.ts';
import { openWatch } from './watch.ts';

export function createRootKeys(connection: Connection, fences: readonly Fence[] = []): Keys<string> {
  return createKeys({ connection, prefix: '', codec: textCodec, fences });
}

function createKeys<T>(space: Keyspace<T>): Keys<T> & { readonly [keyspaceProperty]: () => Keyspace<T> } {
  const { connection, fences } = space;
  const { kv } = connection.etcd;
  const derive = <V>(prefix: string, codec: Codec<V>): Keys<V> =>
    createKeys({ ...space, prefix: absoluteKey(space, prefix), codec });

  async function deleteRange(range: KeyRange, options: Cancelable | undefined): Promise<number> {
    checkOptions(options, ['signal']);
    const { responses } = await commit(connection, { fences, writes: [{ type: 'deleteRange', ...range }] }, options);
    assert(responses[0]?.type === 'deleteRange', 'a commit without conditions runs its writes');
    return responses[0].deleted;
  }

  return {
    [keyspaceProperty]: () => space,
    async get(key, options) {
      checkOptions(options, ['signal']);
      const { kvs } = await kv.range({ key: absoluteKey(space, key) }, options);
      return kvs[0] && decodeValue(space, kvs[0]);
    },
    async put(key, value, options = {}) {
      checkOptions(options, ['session', 'ttlSeconds', 'signal']);
      const { signal, ...lifetime } = options;
      if (fences.length === 0 && !lifetime.session && lifetime.ttlSeconds === undefined) {
        const put = { key: absoluteKey(space, key), value: space.codec.encode(value) };
        return (await kv.put(put, options)).header.revision;
      }
      const write = (attempt: Attempt): void => attempt.in(space).put(key, value, lifetime);
      return (await attemptUntilCommitted(connection, signal && { signal }, write)).revision;
    },
    delete: async (key, options) => (await deleteRange({ key: absoluteKey(space, key) }, options)) > 0,
    async deletePrefix(prefix, options) {
      const absolute = absoluteKey(space, prefix);
      checkArgument(absolute !== '', 'an empty prefix would delete every key of the store');
      return await deleteRange(prefixRange(absolute), options);
    },
    async *list(options = {}) {
      checkOptions(options, ['prefix', 'from', 'before', 'pageSize', 'onInvalid', 'signal']);
      for await (const { kvs } of readPages(kv, { ...options, ...absoluteBounds(space, options) })) {
        for (const one of kvs) {
          const entry = toEntry(space, one, options);
          if (entry) yield entry;
        }
      }
    },
    async count(options = {}) {
      checkOptions(options, ['prefix', 'from', 'before', 'signal']);
      return await countKeys(kv, { ...options, ...absoluteBounds(space, options) });
    },
    async update(key, change, options) {
      checkOptions(options, ['signal']);
      return await update(space, { ...options, key }, change);
    },
    register: (key, value, options = {}) => register(space, { key, value }, options),
    transact: (work, options) => transact(space, options, work),
    watch: (prefix = '', options = {}) => openWatch(space, prefix, options),
    view: (prefix = '', options = {}) => openView(space, prefix, options),
    text: (prefix = '') => derive(prefix, textCodec),
    bytes: (prefix = '') => derive(prefix, bytesCodec),
    json: (prefix = '', parse) => derive(prefix, jsonCodec(parse)),
  };
}
