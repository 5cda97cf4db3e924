/**
 * A `flotilla.v1` lease, kept alive in the background across reconnects.
 *
 * The holder is conservative: the lease counts as lost one TTL after the last acknowledged keep-alive was *sent*. A
 * lost connection alone does not lose it.
 */
import {
  type Clock,
  type Logger,
  type Timer,
  errorMessageOf,
  sleep,
  timeoutSignal,
  untilSharedMoment,
} from '@flotilla/base';
import { type BackupRenewal, startBackupRenewal } from '../renewal/backup-renewal.ts';
import type { ElectionService } from '../transport/election-service.ts';

export interface LeaseSession {
  readonly lease: bigint;
  /** The TTL that was asked for. The server may have granted a longer one. */
  readonly requestedSeconds: number;
  /** Aborted, with the reason, when the lease is lost. */
  readonly signal: AbortSignal;
  /**
   * From now on a worker thread renews the lease whenever the main thread is too busy. A long lease needs no thread, and gets none.
   * @param otherServers returns `host:port` of further API servers for that thread
   */
  renewWhileBusy(otherServers?: () => readonly string[]): void;
  /**
   * Stops the keep-alives and revokes the lease (best effort), and with it all keys that are attached to it. Never
   * rejects.
   */
  close(): Promise<void>;
}

/**
 * `too slow`: the lease expired, and the server's answers had been late before. `sudden`: it expired without such a warning, as after a
 * pause or a partition. `fast again`: a stretched lease was given up, because a usual one would do.
 */
export type LeaseEnding = 'too slow' | 'sudden' | 'fast again';

export interface LeaseSessionOptions {
  readonly elections: ElectionService;
  readonly ttlSeconds: number;
  /** An answer that takes a sixth of this is late. A longer `ttlSeconds` counts as stretched. Default: `ttlSeconds`. */
  readonly usualSeconds?: number;
  /** Called when the lease is lost. */
  readonly onLost?: (ending: LeaseEnding) => void;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Aborts only the grant. */
  readonly signal: AbortSignal;
}

/** Delay before a broken keep-alive stream is reopened, in milliseconds. */
const reopenMs = 200;
/** A stretched lease is given up when no answer has been late for this long. */
const calmMs = 300_000;
/** Timeout for revoking the lease, in milliseconds. */
export const revokeTimeoutMs = 1000;

export async function openLeaseSession(options: LeaseSessionOptions): Promise<LeaseSession> {
  const { elections, usualSeconds = options.ttlSeconds, onLost, clock, logger } = options;
  const grantedMs = clock.monotonicMs();
  const { lease, ttlSeconds } = await elections.grant(options.ttlSeconds, { signal: options.signal });
  const ttlMs = ttlSeconds * 1000;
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
  /** When the last keep-alive that was acknowledged on this thread was sent. */
  let renewedMs = grantedMs;
  const ageMs = (): number => clock.monotonicMs() - renewedMs;
  const expireIn = (leftMs: number): Timer => clock.after(Math.max(0, leftMs), checkExpiry);
  const checkExpiry = (): void => {
    const leftMs = ttlMs - (backup?.ageMs() ?? ttlMs);
    if (leftMs > 0) expiry = expireIn(leftMs);
    else lose('no keep-alive response within the TTL');
  };
  let expiry = expireIn(ttlMs - ageMs());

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
      expiry = expireIn(ttlMs - ageMs());
    }
  };
  const keepAlive = async (): Promise<void> => {
    while (!stop.signal.aborted) {
      try {
        await keepAliveOnce();
      } catch (error) {
        if (!stop.signal.aborted) logger.debug('keep-alive was interrupted', { reason: errorMessageOf(error) });
      }
      await sleep(clock, reopenMs, stop.signal);
    }
  };
  const running = keepAlive();

  const close = async (): Promise<void> => {
    stop.abort();
    expiry.cancel();
    backup?.close();
    await running;
    // The server may still hold a lease that counts as lost here. Its keys would keep all candidates waiting until it expires.
    await awaitBestEffort(elections.revoke(lease, { signal: timeoutSignal(revokeTimeoutMs) }), logger);
  };
  let closing: Promise<void> | undefined;

  return {
    lease,
    requestedSeconds: options.ttlSeconds,
    signal: lost.signal,
    renewWhileBusy(otherServers = () => []) {
      const { access } = elections;
      if (!access) return;
      const servers = () => {
        const usual = access();
        return [usual, ...otherServers().map((target) => ({ ...usual, target }))];
      };
      backup = startBackupRenewal({ lease: { type: 'election', id: lease }, ttlMs, ageMs: ageMs(), servers, logger });
    },
    close: () => (closing ??= close()),
  };
}

/** Awaits a best-effort call. If it fails, the lease expires by itself. */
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
    await sleep(clock, untilSharedMoment(clock, periodMs), signal);
  }
}
