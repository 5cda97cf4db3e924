/**
 * Timers that support arbitrarily long delays. Node stores a delay in 32 bits, and treats a delay of 24.8 days or more
 * as 1 ms. Any delay that comes from a flag, an API object or a caller must therefore use these functions, or a
 * `Clock`, which uses them.
 */
import type { Timer } from './clock.ts';

/** Maximum delay of Node's timers, in milliseconds. */
const longestDelayMs = 2 ** 31 - 1;

/** Calls `callback` once, after at least `delayMs`. If the delay is `Infinity`, it is never called. */
export function startTimer(delayMs: number, callback: () => void, options?: { readonly unref?: boolean }): Timer {
  let handle: NodeJS.Timeout;
  const wait = (remainingMs: number): void => {
    const isLong = remainingMs > longestDelayMs;
    handle = isLong
      ? setTimeout(() => wait(remainingMs - longestDelayMs), longestDelayMs)
      : setTimeout(callback, remainingMs);
    if (options?.unref === true) handle.unref();
  };
  // Clamp the delay to 0. A deadline in the past gives a negative delay, for which Node would print a warning.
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
 * Returns a signal that aborts after `delayMs`. Its timer does not keep the process alive. Use this instead of
 * `AbortSignal.timeout`, because Node 20 garbage-collects such a signal when only `AbortSignal.any` refers to it, and
 * the timeout then never fires.
 */
export function timeoutSignal(delayMs: number): AbortSignal {
  const controller = new AbortController();
  const abort = (): void =>
    controller.abort(new DOMException('The operation was aborted due to timeout', 'TimeoutError'));
  startTimer(delayMs, abort, { unref: true });
  return controller.signal;
}
