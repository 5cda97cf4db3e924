/**
 * The end of a turn of the event loop: after the sockets were read, and before they are polled again. Work that was
 * collected during the turn is done then, and its output is still sent in the same turn.
 */

/** Callbacks deferred until the microtask queue has drained; undefined when no drain is scheduled. */
let behind: (() => void)[] | undefined;

const settled = Promise.resolve();

/** Runs `callback` at the end of this turn. If called during that end, it runs at the end of the next turn. */
export function atTurnEnd(callback: () => void): void {
  setImmediate(runAtEnd, callback);
}

/**
 * Like `atTurnEnd`, but runs `callback` as soon as the current callback has returned, because there is nothing to
 * batch.
 */
export function withoutBatching(callback: () => void): void {
  process.nextTick(runAtEnd, callback);
}

/** Runs `callback` once the current callback has returned and the microtask queue has drained. */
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
  // A `nextTick` that a microtask schedules runs after all microtasks.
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
