/** Lets a long-running loop yield regularly, so that it does not block other work on the event loop. */
import type { Clock } from '../time/clock.ts';

/**
 * A function to await between the steps of a loop. It yields to the event loop if a slice (default: 10 ms) has passed
 * since it last did so.
 */
export type Pacer = () => Promise<void>;

/** Resolves in the event loop's next iteration, after pending I/O. It suits work that counts its own slices. */
export const yieldToEventLoop = (): Promise<void> => new Promise((resolve) => deferToEventLoop(resolve));

/**
 * Calls `callback` in the event loop's next iteration, after pending I/O. It uses the bare global, because only that is
 * kept real under a test's fake timers (`packages/cli/scripts/real-timers.js`).
 */
export const deferToEventLoop = (callback: () => void): void => void setImmediate(callback);

export function createPacer(clock: Clock, sliceMs = 10): Pacer {
  let beganMs = clock.monotonicMs();
  return async () => {
    if (clock.monotonicMs() - beganMs < sliceMs) return;
    await yieldToEventLoop();
    beganMs = clock.monotonicMs();
  };
}
