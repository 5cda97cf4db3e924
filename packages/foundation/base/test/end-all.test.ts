/** Tests `endAll` and `endAfter`, which run every cleanup step even if some steps fail. */
import t from 'tap';
import { endAfter, endAll } from '@flotilla/base';

t.test('endAll and endAfter run every step in order despite failures, and throw the first error', async (t) => {
  const taken: string[] = [];
  const steps = [
    () => void taken.push('ports'),
    () => {
      taken.push('log');
      throw new Error('the log');
    },
    async () => {
      await Promise.resolve();
      taken.push('state');
      throw new Error('the state');
    },
    () => void taken.push('timers'),
  ];
  await t.rejects(endAll(steps), { message: 'the log' });
  t.strictSame(taken.splice(0), ['ports', 'log', 'state', 'timers']);
  await t.rejects(endAfter(new Error('the start'), steps), { message: 'the start' });
  t.strictSame(taken, ['ports', 'log', 'state', 'timers']);
});

t.test('endAll resolves when no step fails', async (t) => {
  let isOver = false;
  await endAll([() => void (isOver = true)]);
  t.ok(isOver);
});
