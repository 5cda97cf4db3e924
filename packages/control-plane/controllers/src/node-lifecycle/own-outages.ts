/**
 * Detects periods in which the node lifecycle controller could not receive heartbeats: its process was paused, its API
 * server did not respond, or its leadership was uncertain. A leadership term can survive all three, and nodes must not
 * be marked unhealthy for heartbeats missed in such a period.
 *
 * It also detects when the controller is merely slow. A heartbeat passes through several processes, which are then
 * probably just as slow, and is delayed in each of them.
 */
import { type Fence, isRenewableFence } from '@flotilla/api-client';
import type { Clock } from '@flotilla/base';

export interface OwnOutages {
  /** Returns the milliseconds since the controller's last outage ended, or Infinity if there has been no outage. */
  msSinceLast(): number;
  /**
   * Returns the milliseconds by which the nodes' grace period is currently extended, because this process or its API
   * server is slow.
   */
  extraGraceMs(): number;
  /** Runs a read from the API server and measures it. A read that fails or is very slow counts as an outage. */
  read<T>(call: () => Promise<T>): Promise<T>;
  close(): void;
}

export interface OwnOutagesOptions {
  readonly clock: Clock;
  /** The nodes' grace period, in milliseconds. A node renews its Lease four times per grace period. */
  readonly graceMs: number;
  readonly fence: Fence | undefined;
}

/** The smallest timer delay or read latency, in milliseconds, that counts as a sign of a slow control plane. */
const leastDelayMs = 500;
/**
 * How long the nodes' grace period stays extended after a late timer or a slow API read, in milliseconds. It is this
 * long because clients that timed out on a slow API server need minutes to reconnect and relist.
 */
const delayMemoryMs = 300_000;
const maxDelays = 32;
const gracePerDelay = 20;
/**
 * Upper limit for the extension of the grace period, in multiples of the normal grace period. The limit ensures that a
 * dead node is detected even on a slow cluster.
 */
const maxExtraGracePeriods = 4;

export function watchOwnOutages({ clock, graceMs, fence }: OwnOutagesOptions): OwnOutages {
  const periodMs = graceMs / 4;
  let ranMs = clock.monotonicMs();
  let outageEndedMs = -Infinity;
  const noticePause = (): void => {
    const nowMs = clock.monotonicMs();
    if (nowMs - ranMs > 2 * periodMs) outageEndedMs = nowMs;
    ranMs = nowMs;
  };
  let delays: readonly { readonly atMs: number; readonly ms: number }[] = [];
  const noteDelay = (ms: number): void => {
    if (ms >= leastDelayMs) delays = [...delays.slice(1 - maxDelays), { atMs: clock.monotonicMs(), ms }];
  };
  let tickedMs = clock.monotonicMs();
  const timer = clock.every(periodMs, () => {
    noticePause();
    noteDelay(ranMs - tickedMs - periodMs);
    tickedMs = ranMs;
  });
  return {
    msSinceLast() {
      noticePause();
      return Math.min(ranMs - outageEndedMs, isRenewableFence(fence) ? fence.uninterruptedMs() : Infinity);
    },
    extraGraceMs() {
      const recent = delays.filter(({ atMs }) => clock.monotonicMs() - atMs < delayMemoryMs);
      // Use the second-longest delay, because a single long delay indicates a one-time outage and not a slow control
      // plane.
      const [, delayMs = 0] = recent.map(({ ms }) => ms).sort((a, b) => b - a);
      return Math.min(gracePerDelay * delayMs, maxExtraGracePeriods * graceMs);
    },
    async read(call) {
      const startedMs = clock.monotonicMs();
      try {
        const result = await call();
        noteDelay(clock.monotonicMs() - startedMs);
        if (clock.monotonicMs() - startedMs > periodMs) outageEndedMs = clock.monotonicMs();
        return result;
      } catch (error) {
        outageEndedMs = clock.monotonicMs();
        throw error;
      }
    },
    close: () => timer.cancel(),
  };
}
