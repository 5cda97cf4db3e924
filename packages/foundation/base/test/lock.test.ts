import t from 'tap';
import { createKeyedLock, createLock, createManualClock, sleep } from '@flotilla/base';

t.test('a lock runs calls one at a time and in order, also after one has failed', async (t) => {
  const [lock, clock, events] = [createLock(), createManualClock(), [] as string[]];
  const call = (name: string, ms: number) =>
    lock(async () => {
      events.push(`${name} begins`);
      await sleep(clock, ms);
      events.push(`${name} ends`);
      if (name === 'a') throw new Error('broken');
      return name;
    });
  const results = Promise.allSettled([call('a', 20), call('b', 10)]);
  await clock.advance(30);
  t.strictSame(events, ['a begins', 'a ends', 'b begins', 'b ends']);
  t.match(await results, [{ reason: { message: 'broken' } }, { value: 'b' }]);
});

t.test('a keyed lock holds up only the calls with the same key', async (t) => {
  const [lock, clock, ended] = [createKeyedLock(), createManualClock(), [] as string[]];
  for (const key of ['a', 'a', 'b']) void lock(key, () => sleep(clock, 10).then(() => ended.push(key)));
  await clock.advance(10);
  t.strictSame(ended, ['a', 'b']);
  await clock.advance(10);
  t.strictSame(ended, ['a', 'b', 'a']);
});
