/** Reads a range in pages that all belong to the revision of the first one. */
import { type KeyValue, type Kv, prefixRange } from '@flotilla/store-client';
import type { KeyListOptions } from './api.ts';
import { checkPositiveInteger } from './errors.ts';

export interface Snapshot {
  readonly revision: number;
  readonly kvs: readonly KeyValue[];
}

export async function* readPages(kv: Kv, options: KeyListOptions): AsyncGenerator<Snapshot, void> {
  const { prefix = '', from = '', before, pageSize: limit = 500, signal } = options;
  checkPositiveInteger(limit, 'pageSize');
  const range = prefixRange(prefix);
  let key = Buffer.from(range.key);
  let rangeEnd = Buffer.from(range.rangeEnd ?? '');
  if (key.compare(Buffer.from(from)) < 0) key = Buffer.from(from);
  if (before !== undefined) {
    const bound = Buffer.from(before);
    if (bound.compare(key) <= 0) return;
    if (prefix === '' || bound.compare(rangeEnd) < 0) rangeEnd = bound;
  }
  for (let revision = 0; ;) {
    const { header, kvs, more } = await kv.range({ key, rangeEnd, limit, revision }, signal && { signal });
    revision ||= header.revision;
    yield { revision, kvs };
    const last = kvs.at(-1);
    if (!more || !last) return;
    key = Buffer.concat([last.key, Buffer.of(0)]);
  }
}

export async function readSnapshot(kv: Kv, options: KeyListOptions): Promise<Snapshot> {
  const pages: Snapshot[] = [];
  for await (const page of readPages(kv, options)) pages.push(page);
  return { revision: pages[0]?.revision ?? 0, kvs: pages.flatMap(({ kvs }) => kvs) };
}
