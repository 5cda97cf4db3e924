/** Tests the rate limiting of `limitedWarnings`. */
import { createManualClock, limitedWarnings, silentLogger } from '@flotilla/base';
import t from 'tap';

t.test('limitedWarnings logs at most 60 warnings per minute and then reports how many it suppressed', async (t) => {
  const clock = createManualClock();
  const lines: unknown[] = [];
  const warn = limitedWarnings({ ...silentLogger, warn: (...line) => void lines.push(line) }, clock);
  const flood = (count: number): void => {
    for (let i = 0; i < count; i++) warn('refused', { i });
  };
  flood(60);
  t.equal(lines.length, 60);
  flood(1000);
  t.equal(lines.length, 60);
  await clock.advance(60_000);
  flood(1);
  t.strictSame(lines.slice(60), [
    ['warnings were suppressed', { count: 1000 }],
    ['refused', { i: 0 }],
  ]);
  await clock.advance(60_000);
  flood(1);
  t.equal(lines.length, 63, 'nothing was left out since');
});
