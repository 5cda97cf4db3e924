/**
 * Changes that were made before a cache was loaded, from the store's own history. All keys are watched, whatever prefix is
 * asked for: each revision of the store then shows itself by an event, so the reader knows when it has everything. (A progress
 * report would tell as much on new versions of etcd only.)
 */
import { OperatingError } from '@flotilla/base';
import { type EtcdClient, type WatchEvent, allKeys } from '@flotilla/etcd-client';

export interface HistoryRange {
  /** Ends with a slash. */
  readonly prefix: string;
  /** Changes after this revision, */
  readonly after: number;
  /** and up to this one. */
  readonly upTo: number;
}

/**
 * Each with what the key held before, in order.
 * @throws CompactedError when the store has forgotten some of them, OperatingError `ETCD_TIMEOUT` when the signal was aborted.
 */
export async function* changesBetween(
  client: EtcdClient,
  { prefix, after, upTo }: HistoryRange,
  signal: AbortSignal,
): AsyncGenerator<WatchEvent, void> {
  const prefixBytes = Buffer.from(prefix);
  const isWanted = ({ kv: { key, modRevision } }: WatchEvent): boolean => {
    return modRevision > after && modRevision <= upTo && prefixBytes.equals(key.subarray(0, prefixBytes.length));
  };
  // Start at `after` itself: a compaction at the next revision may have removed a deletion there without causing an
  // error.
  for await (const batch of client.watch({ ...allKeys, startRevision: after, prevKv: true, signal })) {
    if (batch.type !== 'events') continue;
    for (const event of batch.events) if (isWanted(event)) yield event;
    if ((batch.events.at(-1)?.kv.modRevision ?? 0) >= upTo) return;
  }
  throw new OperatingError('ETCD_TIMEOUT', 'the store did not give its history in time');
}
