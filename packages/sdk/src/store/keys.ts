/** Implements `Keys`, for the client itself, for its prefixes and for its locks. */
import { assert } from '@flotilla/base';
import { type KeyRange, prefixRange } from '@flotilla/store-client';
import type { Cancelable, Keys } from './api.ts';
import type { Connection } from './connection.ts';
import { checkArgument, checkOptions } from './errors.ts';
import { type Fence, commit } from './fence.ts';
import {
  type Codec,
  type Keyspace,
  absoluteKey,
  bytesCodec,
  decodeValue,
  jsonCodec,
  keyspaceProperty,
  textCodec,
  toEntry,
} from './keyspace.ts';
import { readPages } from './pages.ts';
import { leaseOf } from './session.ts';
import { transact } from './transaction.ts';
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
    async put(key, value, options) {
      checkOptions(options, ['session', 'signal']);
      const lease = options?.session ? leaseOf(options.session) : 0n;
      const put = { type: 'put', key: absoluteKey(space, key), value: space.codec.encode(value), lease } as const;
      const isPlain = fences.length === 0 && lease === 0n;
      const { header } = await (isPlain
        ? kv.put(put, options)
        : commit(connection, { fences, writes: [put] }, options));
      return header.revision;
    },
    delete: async (key, options) => (await deleteRange({ key: absoluteKey(space, key) }, options)) > 0,
    async deletePrefix(prefix, options) {
      const absolute = absoluteKey(space, prefix);
      checkArgument(absolute !== '', 'an empty prefix would delete every key of the store');
      return await deleteRange(prefixRange(absolute), options);
    },
    async *list(options = {}) {
      checkOptions(options, ['prefix', 'from', 'before', 'pageSize', 'signal']);
      const { prefix = '', from = '', before } = options;
      const bounds = {
        prefix: absoluteKey(space, prefix),
        from: absoluteKey(space, from),
        ...(before !== undefined && { before: absoluteKey(space, before) }),
      };
      for await (const { kvs } of readPages(kv, { ...options, ...bounds })) {
        for (const one of kvs) yield toEntry(space, one);
      }
    },
    update: (key, change, options) =>
      transact(space, options, async (transaction) => {
        const value = await change(await transaction.get(key));
        transaction.put(key, value);
        return value;
      }),
    transact: (work, options) => transact(space, options, work),
    watch: (prefix = '', options = {}) => openWatch(space, prefix, options),
    view: (prefix = '', options = {}) => openView(space, prefix, options),
    text: (prefix = '') => derive(prefix, textCodec),
    bytes: (prefix = '') => derive(prefix, bytesCodec),
    json: (prefix = '', parse) => derive(prefix, jsonCodec(parse)),
  };
}
