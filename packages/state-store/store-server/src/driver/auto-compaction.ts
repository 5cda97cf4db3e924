/**
 * Compacts the key-value history automatically, in either of etcd's two modes. Only the leader compacts, but followers
 * also sample revisions so that a new leader can continue immediately.
 *
 * - `periodic`: the revision is sampled ten times per period, or ten times per hour if the period is longer. After the
 *   first full period, the history is compacted up to the oldest sample once per period, or once per hour if the period
 *   is longer.
 * - `revision`: every five minutes, the history is compacted except for the configured number of newest revisions.
 */
import type { Clock, Logger, Timer } from '@flotilla/base';
import { isStoreError } from '@flotilla/mvcc';
import { isRpcError } from '@flotilla/wire';
import type { AutoCompactionRule } from '../config/options.ts';

const hourMs = 3_600_000;
const revisionIntervalMs = 5 * 60 * 1000;
const samplesPerInterval = 10;

export interface AutoCompactionOptions {
  readonly rule: AutoCompactionRule;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly revision: () => number;
  readonly leads: () => boolean;
  /**
   * Compacts the history up to a revision. Rejects with an RpcError if that fails or the revision is already compacted.
   */
  readonly compact: (revision: number) => Promise<unknown>;
  readonly onFailure: (error: unknown) => void;
}

/** Starts automatic compaction. Returns the timer that stops it. */
export function startAutoCompaction(options: AutoCompactionOptions): Timer {
  const { rule, clock, onFailure } = options;
  const step = rule.mode === 'periodic' ? periodicStep(options, rule.periodMs) : revisionStep(options, rule.retention);
  const intervalMs = rule.mode === 'periodic' ? sampleMs(rule.periodMs) : revisionIntervalMs;
  return clock.every(intervalMs, () => void step().catch(onFailure), { unref: true });
}

function sampleMs(periodMs: number): number {
  return Math.min(periodMs, hourMs) / samplesPerInterval;
}

function periodicStep(options: AutoCompactionOptions, periodMs: number): () => Promise<void> {
  const { clock, revision, leads } = options;
  const kept = Math.floor(periodMs / sampleMs(periodMs)) + 1;
  const samples = [revision()];
  let compactedMs = clock.monotonicMs();
  let compactedTo = 0;
  /**
   * How long to wait before the next compaction. The first compaction waits for the whole retention period. Later ones
   * wait for that period or one hour, whichever is shorter.
   */
  let waitMs = periodMs;
  return async () => {
    const [oldest = 0] = samples;
    samples.push(revision());
    if (samples.length > kept) samples.shift();
    const nowMs = clock.monotonicMs();
    if (!leads() || nowMs - compactedMs < waitMs || oldest === compactedTo) return;
    waitMs = Math.min(periodMs, hourMs);
    if (!(await compactTo(options, oldest))) return;
    compactedTo = oldest;
    compactedMs = nowMs;
  };
}

function revisionStep(options: AutoCompactionOptions, retention: number): () => Promise<void> {
  let compactedTo = 0;
  return async () => {
    const target = options.revision() - retention;
    if (!options.leads() || target <= 0 || target === compactedTo) return;
    if (await compactTo(options, target)) compactedTo = target;
  };
}

/**
 * Compacts up to a revision. Returns true on success or if the revision was already compacted. On failure, logs a
 * warning and returns false, so that the next run retries.
 */
async function compactTo({ compact, logger }: AutoCompactionOptions, revision: number): Promise<boolean> {
  try {
    await compact(revision);
    logger.info('compacted automatically', { revision });
    return true;
  } catch (error) {
    if (!isRpcError(error)) throw error;
    if (isStoreError(error, 'compacted')) return true;
    logger.warn('automatic compaction failed', { revision, reason: error.message });
    return false;
  }
}
