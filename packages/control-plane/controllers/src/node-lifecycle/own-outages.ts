/**
 * Notices when this controller could not have heard the nodes: its process was paused, its API server did not answer, or its
 * leadership was in doubt. A term can outlast all three, and the nodes must not be blamed for the silence.
 */
import { type Fence, isRenewableFence } from '@flotilla/api-client';
import type { Clock } from '@flotilla/base';

export interface OwnOutages {
  /** Milliseconds since the end of the last outage; Infinity if there was none. */
  msSinceLast(): number;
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

export function watchOwnOutages({ clock, graceMs, fence }: OwnOutagesOptions): OwnOutages {
  const periodMs = graceMs / 4;
  let ranMs = clock.monotonicMs();
  let outageEndedMs = -Infinity;
  const noticePause = (): void => {
    const nowMs = clock.monotonicMs();
    if (nowMs - ranMs > 2 * periodMs) outageEndedMs = nowMs;
    ranMs = nowMs;
  };
  const timer = clock.every(periodMs, noticePause);
  return {
    msSinceLast() {
      noticePause();
      return Math.min(ranMs - outageEndedMs, isRenewableFence(fence) ? fence.uninterruptedMs() : Infinity);
    },
    async read(call) {
      const startedMs = clock.monotonicMs();
      try {
        const result = await call();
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
