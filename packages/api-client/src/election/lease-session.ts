/**
 * A `flotilla.v1` lease, kept alive in the background across reconnects.
 *
 * The holder is conservative: the lease counts as lost one TTL after the last acknowledged keep-alive was *sent*. A
 * lost connection alone does not lose it.
 */
import { type Clock, type Logger, messageOf, sleep, timeoutSignal, untilSharedMoment } from '@flotilla/base';
import type { ElectionService } from '../transport/election-service.ts';

export interface LeaseSession {
  readonly lease: bigint;
  /** Aborted, with the reason, when the lease is lost. */
  readonly signal: AbortSignal;
  /**
   * Stops the keep-alives and revokes the lease (best effort), and with it all keys that are attached to it. Never
   * rejects.
   */
  close(): Promise<void>;
}

export interface LeaseSessionOptions {
  readonly elections: ElectionService;
  readonly ttlSeconds: number;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Aborts only the grant. */
  readonly signal: AbortSignal;
}

/** Delay before a broken keep-alive stream is reopened, in milliseconds. */
const reopenMs = 200;
/** Timeout for revoking the lease, in milliseconds. */
export const revokeTimeoutMs = 1000;

export async function openLeaseSession(options: LeaseSessionOptions): Promise<LeaseSession> {
  const { elections, clock, logger } = options;
  const grantedMs = clock.monotonicMs();
  const { lease, ttlSeconds } = await elections.grant(options.ttlSeconds, { signal: options.signal });
  const ttlMs = ttlSeconds * 1000;
  const lost = new AbortController();
  const stop = new AbortController();

  const lose = (reason: string): void => {
    lost.abort(new Error(reason));
    stop.abort();
  };
  const expireAt = (atMs: number) =>
    clock.after(Math.max(0, atMs - clock.monotonicMs()), () => lose('no keep-alive response within the TTL'));
  let expiry = expireAt(grantedMs + ttlMs);

  const keepAliveOnce = async (): Promise<void> => {
    const sentMs: number[] = [];
    const ticks = ticksEvery({ periodMs: ttlMs / 3, clock, signal: stop.signal, onTick: (atMs) => sentMs.push(atMs) });
    for await (const remaining of elections.keepAlive(lease, ticks, { signal: stop.signal })) {
      if (remaining <= 0) return lose('the lease expired');
      expiry.cancel();
      if (stop.signal.aborted) return;
      expiry = expireAt((sentMs.shift() ?? grantedMs) + ttlMs);
    }
  };
  const keepAlive = async (): Promise<void> => {
    while (!stop.signal.aborted) {
      try {
        await keepAliveOnce();
      } catch (error) {
        if (!stop.signal.aborted) logger.debug('keep-alive was interrupted', { reason: messageOf(error) });
      }
      await sleep(clock, reopenMs, stop.signal);
    }
  };
  const running = keepAlive();

  return {
    lease,
    signal: lost.signal,
    async close() {
      stop.abort();
      expiry.cancel();
      await running;
      // The server may still hold a lease that counts as lost here. Its keys would keep all candidates waiting until it expires.
      await farewell(elections.revoke(lease, { signal: timeoutSignal(revokeTimeoutMs) }), logger);
    },
  };
}

/** Awaits a best-effort call. If it fails, the lease expires by itself. */
export async function farewell(call: Promise<void>, logger: Logger): Promise<void> {
  try {
    await call;
  } catch (error) {
    logger.debug('failed to revoke the lease; it will expire', { reason: messageOf(error) });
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
