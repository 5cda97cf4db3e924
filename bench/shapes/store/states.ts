/** The states of the store's shapes, and the memory limit that the operator's formula gives for them. */
import { clampInteger, type etcdserverpb, kvService } from '@flotilla/wire';
import type { Factor, State } from '../target.ts';
import { inParallel } from './client.ts';
import type { StoreSite } from './site.ts';

export interface Keys {
  /** The number of keys at the usual size. */
  readonly count: number;
  readonly valueBytes: number;
  /** How often each key is written. */
  readonly versions: number;
}

export interface KeysState extends State<StoreSite>, Keys {}

export const prefix = { key: Buffer.from('/keys/'), range_end: Buffer.from('/keys0') };
export const keyAt = (index: number): Buffer => Buffer.from(`/keys/${String(index).padStart(8, '0')}`);

/** Writes keys in transactions. Values share their first bytes and then differ, which is the hardest case for a sort. */
export async function putKeys(
  { client }: StoreSite,
  { count, valueBytes, versions }: Keys,
  fields: etcdserverpb.PutRequest.$Properties = {},
): Promise<void> {
  const perTxn = Math.min(125, Math.ceil(500_000 / valueBytes));
  const put = (index: number): etcdserverpb.RequestOp.$Properties => {
    const value = Buffer.alloc(valueBytes, `{"kind":"Value","number":${(index * 7919) % 100_003}}`);
    return { request_put: { key: keyAt(index), value, ...fields } };
  };
  for (let version = 0; version < versions; version++) {
    await inParallel(Math.ceil(count / perTxn), 2, (txn) => {
      const success = Array.from({ length: Math.min(perTxn, count - txn * perTxn) }, (_, i) => put(txn * perTxn + i));
      return client.count(kvService.Txn, { success });
    });
  }
}

export async function readRevision({ client }: StoreSite): Promise<number> {
  return clampInteger((await client.call(kvService.Range, { key: keyAt(-1) })).header?.revision);
}

function keysState(keys: Keys): KeysState {
  const name = `${keys.count} keys of ${keys.valueBytes} B in ${keys.versions} versions`;
  return { ...keys, name, fill: (site, factor) => putKeys(site, { ...keys, count: keys.count * factor }) };
}

export const states = [
  keysState({ count: 15_000, valueBytes: 50, versions: 1 }),
  keysState({ count: 2_000, valueBytes: 3_000, versions: 1 }),
  keysState({ count: 2_000, valueBytes: 200, versions: 5 }),
  keysState({ count: 6, valueBytes: 1_000_000, versions: 1 }),
] as const;

export const emptyState = keysState({ count: 0, valueBytes: 0, versions: 0 });

/** What a shape adds to its state, at the usual size. */
export interface Additions {
  readonly keys?: Keys;
  readonly watchersAndLeases?: number;
  readonly connections?: number;
}

/** The formula of docs/guides/operate-the-store.md, for a member without a backlog. */
export function memoryLimitMiB(state: Keys, factor: Factor, added: Additions = {}): number {
  let bytes = 220e6 + factor * ((added.watchersAndLeases ?? 0) * 2_000 + (added.connections ?? 0) * 50_000);
  let writtenBytes = 0;
  for (const { count, valueBytes, versions } of added.keys ? [state, added.keys] : [state]) {
    const keyBytes = keyAt(0).length + valueBytes;
    writtenBytes += factor * count * versions * keyBytes;
    bytes += factor * count * (2 * (keyBytes + 100) + 40 * versions);
  }
  bytes += 0.05 * writtenBytes + Math.min(writtenBytes, 2 ** 27);
  const mebibytes = bytes / 2 ** 20;
  // Garbage and the clients' budget each take a sixteenth of the limit, and the budget at least 32 MiB.
  return Math.ceil(Math.max((mebibytes * 16) / 14, ((mebibytes + 32) * 16) / 15));
}
