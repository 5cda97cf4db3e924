/** Tests the manual clock that tests and simulations use to control time. */
import { getEventListeners } from 'node:events';
import { createManualClock, sleep } from '@flotilla/base';
import t from 'tap';

t.test(
  'the manual clock fires timers in deadline order, including timers that are set while it advances',
  async (t) => {
    const clock = createManualClock();
    const fired: string[] = [];
    clock.after(20, () => fired.push(`b at ${clock.monotonicMs()}`));
    clock.after(10, () => {
      fired.push(`a at ${clock.monotonicMs()}`);
      clock.after(5, () => fired.push(`c at ${clock.monotonicMs()}`));
    });
    const cancelled = clock.after(15, () => fired.push('never'));
    cancelled.cancel();
    await clock.advance(100);
    t.same(fired, ['a at 10', 'c at 15', 'b at 20']);
    t.equal(clock.monotonicMs(), 100);
    t.equal(clock.pending, 0);
  },
);

t.test('advancing the manual clock runs a sleeping loop once for each full sleep interval', async (t) => {
  const clock = createManualClock();
  const stop = new AbortController();
  let turns = 0;
  const loop = (async () => {
    while (!stop.signal.aborted) {
      await sleep(clock, 10, stop.signal);
      turns++;
    }
  })();
  await clock.advance(55);
  t.equal(turns, 5);
  stop.abort();
  await loop;
  t.equal(clock.pending, 0);
});

t.test('sleep ends when any of its signals is aborted, and removes its listeners from all of them', async (t) => {
  const clock = createManualClock();
  const [lasting, nudge] = [new AbortController(), new AbortController()];
  const sleeping = sleep(clock, 10, lasting.signal, nudge.signal);
  nudge.abort();
  await sleeping;
  await sleep(clock, 10, lasting.signal, nudge.signal);
  t.equal(getEventListeners(lasting.signal, 'abort').length, 0);
  t.equal(clock.pending, 0);
});

t.test('an interval on the manual clock repeats until it is canceled', async (t) => {
  const clock = createManualClock();
  let count = 0;
  const timer = clock.every(10, () => count++);
  await clock.advance(35);
  timer.cancel();
  await clock.advance(100);
  t.equal(count, 3);
});
