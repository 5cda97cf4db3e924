/** Tests timers and timeout signals, especially with delays beyond Node's 32-bit limit of 24.8 days. */
import { setImmediate } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { systemClock, timeoutSignal, type Timer } from '@flotilla/base';
import t, { type Test } from 'tap';

const dayMs = 86_400_000;

/**
 * Replaces `setTimeout` and `clearTimeout` with fakes that reproduce Node's 32-bit delay overflow. Returns a function
 * that advances the fake time.
 */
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

t.test(
  'systemClock.after fires a 60-day timer exactly once and on time, and does not fire a 61-day timer that was canceled',
  (t) => {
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
  },
);

t.test('systemClock.after fires a timer with a negative delay without triggering a Node warning', async (t) => {
  const warnings = t.capture(process, 'emitWarning');
  await new Promise<void>((resolve) => systemClock.after(-300, resolve));
  t.same(warnings(), []);
});

t.test('systemClock.every fires a 30-day interval every 30 days until it is canceled', (t) => {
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

t.test('timeoutSignal with a 60-day delay does not abort immediately', async (t) => {
  const long = timeoutSignal(60 * dayMs);
  const short = timeoutSignal(0.5);
  await new Promise((resolve) => {
    const alive = setInterval(() => undefined, 1000);
    short.addEventListener('abort', () => (clearInterval(alive), resolve(undefined)));
  });
  await new Promise((resolve) => setTimeout(resolve, 5));
  t.notOk(long.aborted);
});

t.test('timeoutSignal still fires after a garbage collection when only AbortSignal.any refers to it', async (t) => {
  setFlagsFromString('--expose-gc');
  const collect = runInNewContext('gc') as () => void;
  const combined = AbortSignal.any([new AbortController().signal, timeoutSignal(50)]);
  // This 100 ms timer always fires after the 50 ms timeout, even on a busy machine, because timers fire in deadline
  // order.
  const later = new Promise((resolve) => setTimeout(resolve, 100));
  await setImmediate();
  collect();
  await later;
  t.ok(combined.aborted);
});
