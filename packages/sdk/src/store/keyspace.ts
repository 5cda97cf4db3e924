/** Translates between a caller's keys and values and the store's bytes. */
import { isUint8Array } from 'node:util/types';
import { decodeUtf8, errorMessageOf, parseUnboundedJson, rewriteJson, stringifyUnboundedJson } from '@flotilla/base';
import type { BytesLike, KeyValue } from '@flotilla/store-client';
import type { Entry, KeyBounds, Skipping } from './api.ts';
import type { Connection } from './connection.ts';
import { checkArgument, isStoreError, storeError } from './errors.ts';
import type { Fence } from './fence.ts';

export interface Codec<T> {
  /** @param previous the stored value that `value` replaces, if the caller has read it */
  encode(value: T, previous?: BytesLike): BytesLike;
  decode(bytes: BytesLike): T;
}

/** The state behind a `Keys` object. */
export interface Keyspace<T> {
  readonly connection: Connection;
  readonly prefix: string;
  readonly codec: Codec<T>;
  readonly fences: readonly Fence[];
}

/** The property in which a `Keys` object keeps its keyspace, for `Transaction.in`. */
export const keyspaceProperty = Symbol('keyspace');

export const textCodec: Codec<string> = {
  encode(value) {
    checkArgument(typeof value === 'string', 'the value must be a string; use json() or bytes() for other values');
    return value;
  },
  decode: decodeUtf8,
};

/** Copies in both directions: a write may be sent later, and received bytes would retain their whole response. */
export const bytesCodec: Codec<Uint8Array> = {
  encode(value) {
    checkArgument(isUint8Array(value), 'the value must be a Uint8Array');
    return Buffer.from(value);
  },
  decode: (bytes) => Buffer.from(bytes),
};

export function jsonCodec<T>(parse = (value: unknown) => value as T): Codec<T> {
  return {
    encode(value, previous) {
      const text = previous === undefined ? stringifyUnboundedJson(value) : rewrite(previous, value);
      checkArgument(typeof text === 'string', `JSON cannot represent a value of type ${typeof value}`);
      return text;
    },
    decode: (bytes) => parse(parseUnboundedJson(decodeUtf8(bytes))),
  };
}

function rewrite(previous: BytesLike, value: unknown): string | undefined {
  try {
    return rewriteJson(decodeUtf8(previous), value);
  } catch (cause) {
    if (!(cause instanceof RangeError)) throw cause;
    const message = `cannot keep the stored numbers exact: ${cause.message}; change this value with text()`;
    throw storeError('ETCD_INVALID_VALUE', message, cause);
  }
}

export function absoluteKey({ prefix }: Keyspace<unknown>, key: string): string {
  checkArgument(typeof key === 'string', 'a key or prefix must be a string');
  return prefix + key;
}

export function absoluteBounds(space: Keyspace<unknown>, { prefix = '', from = '', before }: KeyBounds): KeyBounds {
  return {
    prefix: absoluteKey(space, prefix),
    from: absoluteKey(space, from),
    ...(before !== undefined && { before: absoluteKey(space, before) }),
  };
}

export function relativeKey({ prefix }: Keyspace<unknown>, kv: { readonly key: BytesLike }): string {
  return decodeUtf8(kv.key).slice(prefix.length);
}

/** @throws StoreError `ETCD_INVALID_VALUE` */
export function decodeValue<T>({ codec }: Keyspace<T>, { key, value }: { key: BytesLike; value: BytesLike }): T {
  try {
    return codec.decode(value);
  } catch (cause) {
    throw storeError(
      'ETCD_INVALID_VALUE',
      `the value of "${decodeUtf8(key)}" is invalid: ${errorMessageOf(cause)}`,
      cause,
    );
  }
}

/** Returns undefined for a value that is invalid, after passing its error to `onInvalid`. Without that, it throws. */
export function toEntry<T>(space: Keyspace<T>, kv: KeyValue, { onInvalid }: Skipping): Entry<T> | undefined {
  const key = relativeKey(space, kv);
  try {
    return { key, value: decodeValue(space, kv), revision: kv.modRevision };
  } catch (error) {
    if (!onInvalid || !isStoreError(error)) throw error;
    onInvalid(error, key);
    return undefined;
  }
}
