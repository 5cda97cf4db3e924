/** Lets a long-running loop yield regularly, so that it does not block other work on the event loop. */
import { setImmediate as yieldTurn } from 'node:timers/promises';
import type { Clock } from '../time/clock.ts';

/**
 * A function to await between the iterations of a loop. It yields to the event loop if at least 10 ms have passed since
 * it last did so.
 */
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
