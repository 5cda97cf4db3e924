/**
 * `PAUSES=1` makes the runner load this before each test. It holds the thread still at random moments, as a busy machine does, while sockets,
 * disks and other processes go on. A race that fails once in a hundred runs then fails in most of them.
 */

/** Pauses take at most this share of the time. */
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
// Code that counts turns of the event loop meets a pause between them.
globalThis.setImmediate = new Proxy(nextTurn, {
  apply(target, self, args) {
    if (Math.random() < 0.3) pause(1 + 6 * Math.random());
    return Reflect.apply(target, self, args) as unknown;
  },
});
