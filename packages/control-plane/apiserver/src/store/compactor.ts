/**
 * Compacts the store every five minutes, down to the revision of five minutes ago, as kube-apiserver does. Of several
 * API servers one does it: they race for `compact_rev_key`, whose version decides the race and whose value is the
 * revision.
 *
 * Unlike kube-apiserver, it also compacts when the store has grown fast: one large object that is updated in a loop
 * would otherwise fill the quota within the five minutes, and stop all writes.
 */
import { type Clock, type Logger, errorMessageOf, sleep } from '@flotilla/base';
import type { EtcdClient } from '@flotilla/etcd-client';

const compactKey = 'compact_rev_key';
const sizeCheckMs = 5_000;
/** Growth since the last compaction that triggers an early one. */
const growthMaxBytes = 128 * 1024 ** 2;

interface Round {
  /** Version of the key that the next round must find to win. */
  readonly version: number;
  /** The store's revision at this round: what the next one may compact. */
  readonly revision: number;
}

interface CompactorOptions {
  readonly client: EtcdClient;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly intervalMs: number;
}

/** Runs until the signal is aborted. A failed round is logged, and tried again at the next. */
export async function runCompactor(options: CompactorOptions, signal: AbortSignal): Promise<void> {
  const { client, clock, logger, intervalMs } = options;
  const checkGrowth = growthCheck(client, signal);
  let last: Round = { version: 0, revision: 0 };
  let dueMs = clock.monotonicMs() + intervalMs;
  while (!signal.aborted) {
    await sleep(clock, Math.min(sizeCheckMs, dueMs - clock.monotonicMs()), signal);
    if (signal.aborted) return;
    const isDue = clock.monotonicMs() >= dueMs;
    try {
      const revision = isDue ? last.revision : await checkGrowth();
      if (revision === undefined) continue;
      dueMs = clock.monotonicMs() + intervalMs;
      last = await compactRound(client, { ...last, revision }, signal);
    } catch (error) {
      const level = isDue ? 'warn' : 'debug';
      if (!signal.aborted) logger[level]('failed to compact the store', { error: errorMessageOf(error) });
    }
  }
}

/** Returns a check that yields the revision of its previous call if the store has grown too much, else undefined. */
function growthCheck(client: EtcdClient, signal: AbortSignal): () => Promise<number | undefined> {
  let smallestBytes = Infinity;
  let previousRevision = 0;
  return async () => {
    const { header, dbSizeInUseBytes } = await client.maintenance.status(undefined, { signal });
    const revision = previousRevision;
    previousRevision = header.revision;
    smallestBytes = Math.min(smallestBytes, dbSizeInUseBytes);
    if (dbSizeInUseBytes - smallestBytes < growthMaxBytes) return undefined;
    smallestBytes = dbSizeInUseBytes;
    return revision;
  };
}

/** One round. The server that finds the key at the expected version compacts; the others learn the key's new state. */
async function compactRound(client: EtcdClient, last: Round, signal: AbortSignal): Promise<Round> {
  const { header, succeeded, responses } = await client.kv.txn(
    {
      compare: [{ key: compactKey, target: 'version', result: 'equal', operand: last.version }],
      success: [{ type: 'put', key: compactKey, value: String(last.revision) }],
      failure: [{ type: 'range', key: compactKey }],
    },
    { signal },
  );
  const { revision } = header;
  if (!succeeded) {
    const found = responses[0]?.type === 'range' ? responses[0].kvs[0] : undefined;
    return { version: found?.version ?? 0, revision };
  }
  if (last.revision > 0) await client.kv.compact({ revision: last.revision }, { signal });
  return { version: last.version + 1, revision };
}
