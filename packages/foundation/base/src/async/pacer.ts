/** Keeps a long loop from holding the thread, on which other work must go on meanwhile. */
import { setImmediate as yieldTurn } from 'node:timers/promises';
import type { Clock } from '../time/clock.ts';

/** Await it between the steps of a loop. It lets the event loop turn if the loop has run for 10 ms since the last such turn. */
export type Pacer = () => Promise<void>;

const sliceMs = 10;

export function createPacer(clock: Clock): Pacer {
  let beganMs = clock.monotonicMs();
  return async () => {
    if (clock.monotonicMs() - beganMs < sliceMs) return;
    await yieldTurn();
    beganMs = clock.monotonicMs();
  };
}
