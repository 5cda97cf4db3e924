/** Tests `until`, the polling function of all tests. */
import t from 'tap';
import { until } from './support/until.ts';

/** Returns a probe that goes through `answers` and then repeats the last one. It throws those that are errors. */
function answering(...answers: unknown[]): () => unknown {
  return () => {
    const answer = answers.length > 1 ? answers.shift() : answers[0];
    if (answer instanceof Error) throw answer;
    return answer;
  };
}

t.test('until waits for the first value that is truthy, or that meets the expectation', async (t) => {
  t.equal(await until(answering(undefined, false, 0, '', 'first', 'second')), 'first');
  const probe = answering(2, 0, 'starting', 'is ready', ['unready'], ['ready'], 'end', 'too far');
  await until(probe, { equals: 0 });
  await until(probe, { includes: 'ready' });
  await until(probe, { includes: 'ready' });
  t.equal(probe(), 'end');
});

t.test('until reports the last value or error that it saw before it gave up', async (t) => {
  await t.rejects(until('the pod runs', answering('Pending'), { equals: 'Running', timeoutMs: 1 }), {
    message: "timed out waiting until the pod runs; wanted: 'Running'; last seen: 'Pending'",
  });
  const refusing = answering(new Error('refused'));
  await t.rejects(until(refusing, { retryOn: () => true, timeoutMs: 1 }), /last seen: Error: refused/);
});

t.test('until retries only the errors that the caller names', async (t) => {
  const [early, fatal] = [new Error('early'), new Error('fatal')];
  await t.rejects(until(answering(early, true)), early);
  await t.rejects(until(answering(early, fatal, true), { retryOn: (error) => error === early }), fatal);
});

t.test('until pauses and gives up while the global timers and clocks stand still', async (t) => {
  const stopped = [t.capture(globalThis, 'setTimeout'), t.capture(performance, 'now', () => 0)];
  const [outcome] = await Promise.allSettled([until(() => false, { timeoutMs: 10 })]);
  for (const { restore } of stopped) restore();
  t.match(outcome, { reason: { message: /timed out/ } });
});
