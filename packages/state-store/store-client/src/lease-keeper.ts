/**
 * Keeps one lease alive. The keeper counts the TTL from the moment a confirmed renewal was *sent*. The server starts
 * counting at that moment or later, so the lease exists as long as the keeper has not reported it lost. If a whole TTL
 * passes without a confirmed renewal, the lease may have expired, and the keeper reports it lost even if no server is
 * reachable.
 */
import { type NextRound, type Clock, errorCodeOf, withAnySignal, repeat } from '@flotilla/base';
import type { CallLimits } from './kv-shapes.ts';
import type { KeepAliveOptions, LeaseKeeper, LeaseLoss, LeaseRenewal } from './lease-shapes.ts';

interface LeaseKeeperParts {
  readonly id: bigint;
  readonly clock: Clock;
  readonly options: KeepAliveOptions;
  /** Aborted when the client is closed. */
  readonly closed: AbortSignal;
  readonly renew: (id: bigint, limits: CallLimits) => Promise<LeaseRenewal>;
}

/** Pause after a renewal that failed on every endpoint, milliseconds. */
const retryPauseMs = 100;

/** Timeout of a renewal in milliseconds while the lease's TTL is not known yet. */
const firstRenewalMs = 10_000;

export function startLeaseKeeper(parts: LeaseKeeperParts): LeaseKeeper {
  const { id, clock, options, closed, renew } = parts;
  const lost = new AbortController();
  const stopping = new AbortController();
  const stops = [stopping.signal, closed, ...(options.signal ? [options.signal] : [])];

  const keep = async (stop: AbortSignal): Promise<LeaseLoss | undefined> => {
    let ttlMs = options.ttlSeconds === undefined ? undefined : options.ttlSeconds * 1000;
    let confirmedMs = clock.monotonicMs();
    let loss: LeaseLoss | undefined;
    const lose = (reason: LeaseLoss): 'stop' => {
      loss = reason;
      return 'stop';
    };
    const round = async (): Promise<NextRound> => {
      const sentMs = clock.monotonicMs();
      const leftMs = ttlMs === undefined ? firstRenewalMs : confirmedMs + ttlMs - sentMs;
      if (leftMs <= 0) return lose('unconfirmed');
      const ttlSeconds = await renewal(leftMs, stop);
      if (ttlSeconds === 0) return lose('expired');
      if (ttlSeconds === undefined) return { delayMs: Math.min(retryPauseMs, leftMs) };
      // A response that arrives after the previous TTL ran out is too late: the lease already counts as lost.
      if (ttlMs !== undefined && clock.monotonicMs() >= confirmedMs + ttlMs) return lose('unconfirmed');
      confirmedMs = sentMs;
      ttlMs = ttlSeconds * 1000;
      options.onRenewed?.(sentMs);
      return { delayMs: Math.max(0, sentMs + ttlMs / 3 - clock.monotonicMs()) };
    };
    await repeat(round, { clock, signal: stop, initialDelayMs: options.delayMs, periodMs: retryPauseMs });
    return loss;
  };

  /**
   * Renews the lease once. Returns the new TTL in seconds, 0 if the lease does not exist, or undefined if the renewal
   * failed or timed out.
   */
  const renewal = async (timeoutMs: number, stop: AbortSignal): Promise<number | undefined> => {
    try {
      return (await renew(id, { signal: stop, timeoutMs })).ttlSeconds;
    } catch (error) {
      // Other errors are not fatal: the keeper retries until a renewal succeeds or the TTL runs out.
      return errorCodeOf(error) === 'ETCD_LEASE_NOT_FOUND' ? 0 : undefined;
    }
  };

  const ended = withAnySignal(stops, async (stop) => {
    const loss = await keep(stop);
    if (loss === undefined || stop.aborted) return undefined;
    lost.abort(loss);
    return loss;
  });

  return {
    id,
    lost: lost.signal,
    ended,
    async close() {
      stopping.abort();
      await ended;
    },
  };
}
