/**
 * Schedules callbacks for the end of the current event loop iteration, after socket reads were handled and
 * before the next poll. Work that was collected during the iteration can then be processed as one batch, and its output
 * is still sent in the same iteration.
 */

/** The callbacks to run once the microtask queue has drained, or undefined if no such run is scheduled. */
let behind: (() => void)[] | undefined;

const settled = Promise.resolve();

/**
 * Runs `callback` at the end of the current event loop iteration. If called from such a callback, it runs at the end of
 * the next iteration.
 */
export function atIterationEnd(callback: () => void): void {
  setImmediate(runAtEnd, callback);
}

/**
 * Runs `callback` as soon as the currently executing callback has returned. Use it instead of `atIterationEnd` when there is
 * no other work to batch with.
 */
export function withoutBatching(callback: () => void): void {
  process.nextTick(runAtEnd, callback);
}

/** Runs `callback` after the currently executing callback has returned and the microtask queue has drained. */
export function behindPromises(callback: () => void): void {
  gather().push(callback);
}

function runAtEnd(callback: () => void): void {
  gather();
  callback();
}

function gather(): (() => void)[] {
  if (behind) return behind;
  behind = [];
  // Schedule `nextTick` from a microtask, because it then runs only after all other microtasks have finished.
  void settled.then(endAfterPromises);
  return behind;
}

function endAfterPromises(): void {
  process.nextTick(endNow);
}

function endNow(): void {
  const callbacks = behind ?? [];
  behind = undefined;
  for (const callback of callbacks) callback();
}
