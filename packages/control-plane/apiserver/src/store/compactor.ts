/**
 * Compacts the store every five minutes, up to the revision of five minutes ago, as kube-apiserver does. Only one API
 * server compacts in each round: the servers race to update the key `compact_rev_key`, using its version as the compare
 * and storing the compacted revision as its value.
 *
 * Unlike kube-apiserver, it also compacts early if the store grows quickly. Otherwise one large object that is updated
 * in a loop could fill the store's quota within five minutes and block all writes.
 */
import { type Clock, type Logger, type NextRound, errorMessageOf, repeat } from '@flotilla/base';
import type { EtcdClient } from '@flotilla/store-client';

const compactKey = 'compact_rev_key';
const sizeCheckMs = 5_000;
/** The growth of the store since the last compaction that triggers an early compaction. */
const growthMaxBytes = 128 * 1024 ** 2;

interface Round {
  /**
   * The version that `compact_rev_key` must have for this server to be the API server that performs the next
   * compaction.
   */
  readonly version: number;
  /** The store's revision during this round. The next round compacts up to this revision. */
  readonly revision: number;
}

interface CompactorOptions {
  readonly client: EtcdClient;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly intervalMs: number;
}

/**
 * Compacts the store periodically until the signal is aborted. A failed round is logged and retried at the next
 * interval.
 */
export async function runCompactor(options: CompactorOptions, signal: AbortSignal): Promise<void> {
  const { client, clock, logger, intervalMs } = options;
  const checkGrowth = growthCheck(client, signal);
  let last: Round = { version: 0, revision: 0 };
  let dueMs = clock.monotonicMs() + intervalMs;
  const nextDelayMs = (): number => Math.min(sizeCheckMs, dueMs - clock.monotonicMs());
  const compact = async (): Promise<NextRound> => {
    const isDue = clock.monotonicMs() >= dueMs;
    try {
      const revision = isDue ? last.revision : await checkGrowth();
      if (revision !== undefined) {
        dueMs = clock.monotonicMs() + intervalMs;
        last = await compactRound(client, { ...last, revision }, signal);
      }
    } catch (error) {
      const level = isDue ? 'warn' : 'debug';
      if (!signal.aborted) logger[level]('failed to compact the store', { error: errorMessageOf(error) });
    }
    return { delayMs: nextDelayMs() };
  };
  await repeat(compact, { clock, signal, periodMs: sizeCheckMs, initialDelayMs: nextDelayMs() });
}

/**
 * Returns a function that checks the store's size. If the store has grown by `growthMaxBytes`, that function returns
 * the revision to compact to, which is the revision at its previous call. Otherwise it returns undefined.
 */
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

/**
 * Runs one compaction round. The server that finds `compact_rev_key` at the expected version compacts the store. The
 * other servers only record the key's new version.
 */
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
