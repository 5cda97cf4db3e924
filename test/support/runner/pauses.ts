/**
 * A preload module that the test runner adds when `PAUSES=1` is set. It blocks the test's thread at random moments, as
 * a busy machine would, while sockets, disks and other processes continue. A race that normally fails once in a hundred
 * runs then fails in most runs.
 */

/** The maximum fraction of the elapsed time that may be spent in pauses. */
const maxShare = 0.35;
const cell = new Int32Array(new SharedArrayBuffer(4));
const { setTimeout: later, setImmediate: nextTurn } = globalThis;
let pausedMs = 0;

function pause(ms: number): void {
  if (pausedMs > performance.now() * maxShare) return;
  Atomics.wait(cell, 0, 0, ms);
  pausedMs += ms;
}

function pauseNowAndThen(): void {
  // Most pauses are short, and a few take up to 300 ms.
  pause(1 + 10 * Math.random() + 290 * Math.random() ** 30);
  later(pauseNowAndThen, 80 * Math.random()).unref();
}

pauseNowAndThen();
// Also pause at random in `setImmediate`, so that code that counts event loop turns sees time pass between them.
globalThis.setImmediate = new Proxy(nextTurn, {
  apply(target, self, args) {
    if (Math.random() < 0.3) pause(1 + 6 * Math.random());
    return Reflect.apply(target, self, args) as unknown;
  },
});
