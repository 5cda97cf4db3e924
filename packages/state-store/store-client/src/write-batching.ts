/**
 * Batches writes, like Nagle's algorithm. One round of Raft replication costs the members about the same for one write
 * as for ten. So while several writes are awaiting a response, further writes are held and then sent together when a
 * response arrives:
 *
 *     1 2 are sent immediately; 3 4 5 6 7 wait
 *     1 is answered -> 3 4 5 6 7 are sent together, and share one round
 */
import type { Clock, Timer } from '@flotilla/base';

/**
 * Once this many writes are awaiting a response, further writes are held back to be sent as a batch. Below this number
 * nothing is held, so a client that writes little gets no added latency.
 */
const busyWrites = 2;
/**
 * Maximum time in milliseconds for which a write is held. It bounds the added latency when the store is distant or
 * slow.
 */
const waitMaxMs = 10;

/** Calls `send` immediately or after a short batching delay, and returns its result. */
export type SendWrite = <Res>(send: () => Promise<Res>) => Promise<Res>;

export function batchWrites(clock: Clock): SendWrite {
  let unanswered = 0;
  let waiting: (() => void)[] = [];
  let timer: Timer | undefined;

  const release = (): void => {
    timer?.cancel();
    timer = undefined;
    const released = waiting;
    waiting = [];
    for (const resume of released) resume();
  };

  return async (send) => {
    if (unanswered >= busyWrites) {
      timer ??= clock.after(waitMaxMs, release);
      await new Promise<void>((resolve) => {
        waiting.push(resolve);
      });
    }
    unanswered++;
    try {
      return await send();
    } finally {
      if (--unanswered < busyWrites && waiting.length > 0) release();
    }
  };
}
