/**
 * Timers of any length. Node stores a timer's delay in 32 bits, and treats 24.8 days or more as 1 ms. So every delay
 * that comes from a flag, an object or a caller must go through this file. A Clock does that already.
 */
import type { Timer } from './clock.ts';

/** Maximum delay of Node's timers, in milliseconds. */
const longestDelayMs = 2 ** 31 - 1;

/** Calls `callback` once after at least `delayMs`; with `Infinity` never. */
export function startTimer(delayMs: number, callback: () => void, options?: { readonly unref?: boolean }): Timer {
  let handle: NodeJS.Timeout;
  const wait = (remainingMs: number): void => {
    const isLong = remainingMs > longestDelayMs;
    handle = isLong
      ? setTimeout(() => wait(remainingMs - longestDelayMs), longestDelayMs)
      : setTimeout(callback, remainingMs);
    if (options?.unref === true) handle.unref();
  };
  // A deadline that has passed gives a negative delay, for which Node prints a warning.
  wait(Math.max(0, delayMs));
  return { cancel: () => clearTimeout(handle) };
}

/** Calls `callback` every `periodMs` until cancelled. */
export function startInterval(periodMs: number, callback: () => void, options?: { readonly unref?: boolean }): Timer {
  if (periodMs > longestDelayMs) {
    const again = (): void => {
      timer = startTimer(periodMs, again, options);
      callback();
    };
    let timer = startTimer(periodMs, again, options);
    return { cancel: () => timer.cancel() };
  }
  const handle = setInterval(callback, periodMs);
  if (options?.unref === true) handle.unref();
  return { cancel: () => clearInterval(handle) };
}

/**
 * A signal that aborts after `delayMs`; its timer is unref'd. Use it instead of `AbortSignal.timeout`: Node 20
 * garbage-collects such a signal when only `AbortSignal.any` refers to it, and the timeout never fires.
 */
export function timeoutSignal(delayMs: number): AbortSignal {
  const controller = new AbortController();
  const abort = (): void =>
    controller.abort(new DOMException('The operation was aborted due to timeout', 'TimeoutError'));
  startTimer(delayMs, abort, { unref: true });
  return controller.signal;
}
