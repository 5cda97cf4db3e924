/** Tests `untilSharedMoment`, which aligns the periodic timers of different processes. */
import t from 'tap';
import { createManualClock, untilSharedMoment } from '@flotilla/base';

t.test('untilSharedMoment makes periodic timers that start at different times fire at the same moments', async (t) => {
  const clock = createManualClock();
  const rungAtMs: number[][] = [];
  const repeat = (periodMs: number, rung: number[]): void => {
    clock.after(untilSharedMoment(clock, periodMs), () => {
      rung.push(clock.monotonicMs());
      repeat(periodMs, rung);
    });
  };
  for (const periodMs of [2_000, 2_000, 4_000]) {
    const rung: number[] = [];
    rungAtMs.push(rung);
    repeat(periodMs, rung);
    await clock.advance(777);
  }
  await clock.advance(60_000);
  const [first = [], second = [], slower = []] = rungAtMs;
  t.ok(second.length >= 23);
  t.strictSame(second, first.slice(-second.length));
  t.ok(
    slower.every((atMs) => first.includes(atMs)),
    'a multiple of the period meets them too',
  );
});

t.test(
  'untilSharedMoment returns a delay of at most about one period, and skips to the following period if the delay would be tiny',
  (t) => {
    const clock = createManualClock();
    const untilNext = untilSharedMoment(clock, 1_000);
    t.ok(untilNext > 0 && untilNext <= 1_063);
    const justBefore = { ...clock, wallMs: () => clock.wallMs() + untilNext - 1 };
    t.equal(untilSharedMoment(justBefore, 1_000), 1_001);
    t.end();
  },
);
