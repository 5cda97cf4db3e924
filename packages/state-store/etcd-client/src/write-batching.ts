/**
 * Batches writes, like Nagle's algorithm. A round of the store's log costs its members about the same for one write as
 * for ten. So while several writes are unanswered, further ones wait, and leave together when the answers come:
 *
 *     1 2 leave at once; 3 4 5 6 7 wait
 *     1 is answered      -> 3 4 5 6 7 leave in one piece, and share a round
 */
import type { Clock, Timer } from '@flotilla/base';

/** With fewer unanswered writes nothing waits: a client that writes little loses no time. */
const busyWrites = 2;
/** The longest wait, milliseconds. It bounds what a far or slow store adds to a write. */
const waitMaxMs = 10;

/** Sends a write, now or soon. */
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
