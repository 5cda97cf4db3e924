import { setImmediate } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { systemClock, timeoutSignal, type Timer } from '@flotilla/base';
import t, { type Test } from 'tap';

const dayMs = 86_400_000;

/** Puts Node's own timers under a clock of the test, with their 32 bits; returns how to let time pass. */
function ownTimers(t: Test): (ms: number) => void {
  const pending = new Set<{ readonly atMs: number; readonly callback: () => void }>();
  let nowMs = 0;
  const setTimeout = (callback: () => void, delayMs: number) => {
    const timer = { atMs: nowMs + (delayMs > 2 ** 31 - 1 ? 1 : delayMs), callback, unref: () => undefined };
    pending.add(timer);
    return timer;
  };
  const clearTimeout = (timer: ReturnType<typeof setTimeout>) => pending.delete(timer);
  t.intercept(globalThis, 'setTimeout', { value: setTimeout });
  t.intercept(globalThis, 'clearTimeout', { value: clearTimeout });
  return (ms) => {
    const untilMs = nowMs + ms;
    for (;;) {
      const [next] = [...pending].sort((a, b) => a.atMs - b.atMs);
      if (!next || next.atMs > untilMs) break;
      pending.delete(next);
      nowMs = next.atMs;
      next.callback();
    }
    nowMs = untilMs;
  };
}

t.test('a timer of sixty days fires after sixty days, once, and can be cancelled on the way', (t) => {
  const pass = ownTimers(t);
  const fired: string[] = [];
  systemClock.after(60 * dayMs, () => fired.push('sixty'));
  const cancelled = systemClock.after(61 * dayMs, () => fired.push('cancelled'));
  systemClock.after(Infinity, () => fired.push('never'));
  pass(60 * dayMs - 1);
  t.same(fired, []);
  pass(1);
  t.same(fired, ['sixty']);
  cancelled.cancel();
  pass(300 * dayMs);
  t.same(fired, ['sixty']);
  t.end();
});

t.test('a timer whose time has passed fires without a warning from Node', async (t) => {
  const warnings = t.capture(process, 'emitWarning');
  await new Promise<void>((resolve) => systemClock.after(-300, resolve));
  t.same(warnings(), []);
});

t.test('an interval of thirty days comes every thirty days until it is cancelled', (t) => {
  const pass = ownTimers(t);
  let count = 0;
  const timer: Timer = systemClock.every(30 * dayMs, () => void (count += 1));
  pass(91 * dayMs);
  t.equal(count, 3);
  timer.cancel();
  pass(91 * dayMs);
  t.equal(count, 3);
  t.end();
});

t.test('a signal with a long time limit is not aborted at once', async (t) => {
  const long = timeoutSignal(60 * dayMs);
  const short = timeoutSignal(0.5);
  await new Promise((resolve) => {
    const alive = setInterval(() => undefined, 1000);
    short.addEventListener('abort', () => (clearInterval(alive), resolve(undefined)));
  });
  await new Promise((resolve) => setTimeout(resolve, 5));
  t.notOk(long.aborted);
});

t.test('a time limit outlives a garbage collection while only a combined signal refers to it', async (t) => {
  setFlagsFromString('--expose-gc');
  const collect = runInNewContext('gc') as () => void;
  const combined = AbortSignal.any([new AbortController().signal, timeoutSignal(50)]);
  // Timers fire in the order of their times, however busy the machine is.
  const later = new Promise((resolve) => setTimeout(resolve, 100));
  await setImmediate();
  collect();
  await later;
  t.ok(combined.aborted);
});
