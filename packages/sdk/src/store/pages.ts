/** Reads a range in pages that all belong to the revision of the first one. */
import { type KeyValue, type Kv, prefixRange } from '@flotilla/store-client';
import type { Cancelable, KeyBounds, KeyListOptions } from './api.ts';
import { checkPositiveInteger } from './errors.ts';

export interface Snapshot {
  readonly revision: number;
  readonly kvs: readonly KeyValue[];
}

export interface ByteRange {
  readonly key: Buffer;
  readonly rangeEnd: Buffer;
}

/** Returns undefined if no key can be within the bounds. */
export function rangeOf({ prefix = '', from = '', before }: KeyBounds): ByteRange | undefined {
  const range = prefixRange(prefix);
  let key = Buffer.from(range.key);
  let rangeEnd = Buffer.from(range.rangeEnd ?? '');
  if (key.compare(Buffer.from(from)) < 0) key = Buffer.from(from);
  if (before !== undefined) {
    const bound = Buffer.from(before);
    if (bound.compare(key) <= 0) return undefined;
    if (prefix === '' || bound.compare(rangeEnd) < 0) rangeEnd = bound;
  }
  return { key, rangeEnd };
}

/** Returns the first key that can follow `key`. */
export function keyAfter(key: Uint8Array): Buffer {
  return Buffer.concat([key, Buffer.of(0)]);
}

export async function* readPages(kv: Kv, options: KeyListOptions): AsyncGenerator<Snapshot, void> {
  const { pageSize: limit = 500, signal } = options;
  checkPositiveInteger(limit, 'pageSize');
  for (let range = rangeOf(options), revision = 0; range;) {
    const { header, kvs, more } = await kv.range({ ...range, limit, revision }, signal && { signal });
    revision ||= header.revision;
    yield { revision, kvs };
    const last = kvs.at(-1);
    range = more && last ? { ...range, key: keyAfter(last.key) } : undefined;
  }
}

export async function readSnapshot(kv: Kv, options: KeyListOptions): Promise<Snapshot> {
  const pages: Snapshot[] = [];
  for await (const page of readPages(kv, options)) pages.push(page);
  return { revision: pages[0]?.revision ?? 0, kvs: pages.flatMap(({ kvs }) => kvs) };
}

export async function countKeys(kv: Kv, options: KeyBounds & Cancelable): Promise<number> {
  const range = rangeOf(options);
  return range ? (await kv.range({ ...range, countOnly: true }, options)).count : 0;
}
