/**
 * Obtains a `flotilla.v1` lease and keeps it alive in the background, also across reconnects.
 *
 * To be safe, the holder considers the lease lost one TTL after it *sent* the last keep-alive that was acknowledged. A
 * broken connection does not by itself mean that the lease is lost. See `awaitSlowResponses` for the exception.
 */
import {
  type Clock,
  type Logger,
  type Timer,
  errorMessageOf,
  sleep,
  timeoutSignal,
  untilSharedMoment,
  repeat,
} from '@flotilla/base';
import { type BackupRenewal, startBackupRenewal } from '../renewal/backup-renewal.ts';
import type { StoreMemberAccess } from '../renewal/renewal-order.ts';
import type { ElectionService } from '../transport/election-service.ts';

export interface LeaseSession {
  readonly lease: bigint;
  /** The TTL that the client requested. The server may have granted a longer TTL. */
  readonly requestedSeconds: number;
  /** A signal that is aborted when the lease is lost. The abort reason explains why. */
  readonly signal: AbortSignal;
  /**
   * Starts a worker thread that renews the lease whenever the main thread is too busy to do so. No thread is started
   * for a long lease, which outlasts such stalls.
   * @param otherServers returns the `host:port` of additional API servers that the thread may use
   */
  renewWhileBusy(otherServers?: () => readonly string[], storeMember?: StoreMemberAccess): void;
  /**
   * Counts the lease as lost only when the server says so, or after three TTLs without a response. A slow server renews
   * a lease long before its response arrives. Only a holder that does nothing but fenced writes may rely on that.
   */
  awaitSlowResponses(): void;
  /**
   * Stops the keep-alives and revokes the lease (best effort), which deletes all keys that are attached to the lease.
   * Never rejects.
   */
  close(): Promise<void>;
}

/**
 * The reason why a lease ended:
 * - `too slow`: the lease expired, and the server's responses had already been late.
 * - `sudden`: the lease expired without earlier late responses, for example after a process pause or a network
 *   partition.
 * - `fast again`: a lease with an extended TTL was given up, because the cluster is fast enough for the normal TTL
 *   again.
 */
export type LeaseEnding = 'too slow' | 'sudden' | 'fast again';

export interface LeaseSessionOptions {
  readonly elections: ElectionService;
  readonly ttlSeconds: number;
  /**
   * The normal TTL, in seconds. A response that takes at least a sixth of this time is considered late. If `ttlSeconds`
   * is longer, the lease is considered to have been extended for a slow cluster (see lease-stretch.ts). Default:
   * `ttlSeconds`.
   */
  readonly usualSeconds?: number;
  /** Counts the lease as lost a sixth of its TTL early, which gives the holder's work time to stop. */
  readonly endsEarly?: boolean;
  /** Called when the lease is lost. */
  readonly onLost?: (ending: LeaseEnding) => void;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Cancels the initial request for the lease. It has no effect after the lease has been granted. */
  readonly signal: AbortSignal;
}

/** Delay before a broken keep-alive stream is reopened, in milliseconds. */
const reopenMs = 200;
/**
 * A slow cluster counts as recovered once no response has been late for this many milliseconds. A lease whose TTL was
 * extended because of the slowness is then given up.
 */
const calmMs = 300_000;
const slowResponseTtls = 3;
/** Timeout for revoking the lease, in milliseconds. */
export const revokeTimeoutMs = 1000;

export async function openLeaseSession(options: LeaseSessionOptions): Promise<LeaseSession> {
  const { elections, usualSeconds = options.ttlSeconds, onLost, clock, logger } = options;
  const grantedMs = clock.monotonicMs();
  const { lease, ttlSeconds } = await elections.grant(options.ttlSeconds, { signal: options.signal });
  const ttlMs = ttlSeconds * 1000;
  let trustedMs = options.endsEarly ? (ttlMs * 5) / 6 : ttlMs;
  const lost = new AbortController();
  const stop = new AbortController();

  let lateAnswerMs: number | undefined;
  const noteAnswer = (sentMs: number): void => {
    if (clock.monotonicMs() - sentMs >= (usualSeconds * 1000) / 6) lateAnswerMs = clock.monotonicMs();
  };
  noteAnswer(grantedMs);
  const isCalm = (): boolean => clock.monotonicMs() - (lateAnswerMs ?? grantedMs) >= calmMs;
  const lose = (
    reason: string,
    ending: LeaseEnding = lateAnswerMs === undefined || isCalm() ? 'sudden' : 'too slow',
  ): void => {
    if (!stop.signal.aborted) onLost?.(ending);
    lost.abort(new Error(reason));
    stop.abort();
  };
  let backup: BackupRenewal | undefined;
  /** The time at which this thread sent the most recent keep-alive that the server acknowledged. */
  let renewedMs = grantedMs;
  const ageMs = (): number => clock.monotonicMs() - renewedMs;
  const expireIn = (leftMs: number): Timer => clock.after(Math.max(0, leftMs), checkExpiry);
  const checkExpiry = (): void => {
    const leftMs = trustedMs - (backup?.ageMs() ?? ageMs());
    if (leftMs > 0) expiry = expireIn(leftMs);
    else lose('no keep-alive response within the TTL');
  };
  let expiry = expireIn(trustedMs - ageMs());

  const keepAliveOnce = async (): Promise<void> => {
    const sentMs: number[] = [];
    const ticks = ticksEvery({ periodMs: ttlMs / 3, clock, signal: stop.signal, onTick: (atMs) => sentMs.push(atMs) });
    for await (const remaining of elections.keepAlive(lease, ticks, { signal: stop.signal })) {
      if (remaining <= 0) return lose('the lease expired');
      expiry.cancel();
      if (stop.signal.aborted) return;
      renewedMs = sentMs.shift() ?? grantedMs;
      noteAnswer(renewedMs);
      if (options.ttlSeconds > usualSeconds && isCalm())
        return lose('the cluster is fast enough for a short lease again', 'fast again');
      backup?.renewed(ageMs());
      expiry = expireIn(trustedMs - ageMs());
    }
  };
  const onInterrupted = (error: unknown): void => {
    if (!stop.signal.aborted) logger.debug('keep-alive was interrupted', { reason: errorMessageOf(error) });
  };
  const running = repeat(() => keepAliveOnce().catch(onInterrupted), {
    clock,
    signal: stop.signal,
    periodMs: reopenMs,
  });

  const close = async (): Promise<void> => {
    stop.abort();
    expiry.cancel();
    backup?.close();
    await running;
    // Revoke the lease even if this client considers it lost, because it may still exist on the server. Its election
    // keys would then block all candidates until it expires.
    await awaitBestEffort(elections.revoke(lease, { signal: timeoutSignal(revokeTimeoutMs) }), logger);
  };
  let closing: Promise<void> | undefined;

  return {
    lease,
    requestedSeconds: options.ttlSeconds,
    signal: lost.signal,
    renewWhileBusy(otherServers = () => [], storeMember) {
      const { access } = elections;
      if (!access) return;
      const servers = () => {
        const usual = access();
        return [usual, ...otherServers().map((target) => ({ ...usual, target }))];
      };
      const renewed = { type: 'election', id: lease, storeMember } as const;
      backup = startBackupRenewal({ lease: renewed, ttlMs, ageMs: ageMs(), servers, logger });
    },
    awaitSlowResponses: () => void (trustedMs = slowResponseTtls * ttlMs),
    close: () => (closing ??= close()),
  };
}

/**
 * Awaits a call that revokes or releases a lease, and only logs a failure, because the lease then expires by itself.
 */
export async function awaitBestEffort(call: Promise<void>, logger: Logger): Promise<void> {
  try {
    await call;
  } catch (error) {
    logger.debug('failed to revoke the lease; it will expire', { reason: errorMessageOf(error) });
  }
}

interface Ticking {
  readonly periodMs: number;
  readonly clock: Clock;
  readonly signal: AbortSignal;
  onTick(atMs: number): void;
}

async function* ticksEvery({ periodMs, clock, signal, onTick }: Ticking): AsyncGenerator<void, void> {
  while (!signal.aborted) {
    onTick(clock.monotonicMs());
    yield;
    // oxlint-disable-next-line mechanisms/no-sleep-loop -- a generator paces the keep-alive stream
    await sleep(clock, untilSharedMoment(clock, periodMs), signal);
  }
}
