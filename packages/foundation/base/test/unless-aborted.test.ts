/** Tests `unlessAborted`, which makes the wait for a promise abortable. */
import { getEventListeners } from 'node:events';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { unlessAborted, withAnySignal } from '@flotilla/base';
import t from 'tap';

t.test(
  'unlessAborted passes on the result or error of work that finishes first, and removes its abort listener',
  async (t) => {
    const { signal } = new AbortController();
    t.equal(await unlessAborted(Promise.resolve(1), signal), 1);
    await t.rejects(unlessAborted(Promise.reject(new Error('broken')), signal), { message: 'broken' });
    await nextTurn();
    t.strictSame(getEventListeners(signal, 'abort'), []);
  },
);

for (const when of ['before', 'during']) {
  t.test(`unlessAborted causes no unhandled rejection if the work fails after an abort ${when} the wait`, async (t) => {
    const stop = new AbortController();
    const work = nextTurn().then(() => Promise.reject(new Error('too late')));
    if (when === 'before') stop.abort();
    const waiting = unlessAborted(work, stop.signal);
    stop.abort();
    await t.rejects(waiting, { code: 'ABORTED' });
    await nextTurn();
  });
}

t.test(
  "withAnySignal forwards an input signal's abort reason to the signal that its callback receives, and leaves no abort listeners behind",
  async (t) => {
    const [lasting, stop] = [new AbortController(), new AbortController()];
    const run = () =>
      withAnySignal([lasting.signal, stop.signal], async (signal) => {
        await nextTurn();
        return String(signal.reason);
      });
    t.equal(await run(), 'undefined');
    const running = run();
    stop.abort('stopped');
    t.equal(await running, 'stopped');
    t.equal(await run(), 'stopped');
    t.strictSame(getEventListeners(lasting.signal, 'abort'), []);
  },
);
