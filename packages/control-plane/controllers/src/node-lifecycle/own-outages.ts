/**
 * Notices when this controller could not have heard the nodes: its process was paused, its API server did not answer, or its
 * leadership was in doubt. A term can outlast all three, and the nodes must not be blamed for the silence.
 *
 * It also notices when it is only slow. A heartbeat passes through several processes that are then probably as slow, and waits in each.
 */
import { type Fence, isRenewableFence } from '@flotilla/api-client';
import type { Clock } from '@flotilla/base';

export interface OwnOutages {
  /** Milliseconds since the end of the last outage; Infinity if there was none. */
  msSinceLast(): number;
  /** Milliseconds by which the nodes' grace period is longer now, because this process or its API server is slow. */
  extraGraceMs(): number;
  /** Runs a read from the API server. One that fails, or is slow, counts as an outage. */
  read<T>(call: () => Promise<T>): Promise<T>;
  close(): void;
}

export interface OwnOutagesOptions {
  readonly clock: Clock;
  /** The nodes' grace period. A node renews its Lease four times in it. */
  readonly graceMs: number;
  readonly fence: Fence | undefined;
}

/** A timer or a read that is less late says nothing about slowness. */
const leastDelayMs = 500;
/** Clients that have timed out on a slow server need minutes to connect and list again. */
const delayMemoryMs = 300_000;
const maxDelays = 32;
const gracePerDelay = 20;
/** A dead node must be noticed on a slow cluster too. */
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
      // The longest delay is left out: a single pause is an outage, and not slowness.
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
