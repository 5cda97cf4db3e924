import t from 'tap';
import { Wakeup, createManualClock, poll, repeat, retry, silentLogger, sleep, within } from '@flotilla/base';

/** Returns a step that plays `script`, in which an Error is thrown, and records when it is called and what is warned. */
function scripted(script: readonly unknown[]) {
  const [clock, stop] = [createManualClock(), new AbortController()];
  const [calledAtMs, warned] = [[] as number[], [] as object[]];
  const logger = { ...silentLogger, warn: (message: string, fields?: object) => warned.push({ message, ...fields }) };
  const step = () => {
    const next = script[Math.min(calledAtMs.push(clock.monotonicMs()), script.length) - 1];
    if (next instanceof Error) throw next;
    return next as never;
  };
  const warning = { logger, message: 'it failed', fields: { pod: 'web' } };
  return { step, clock, stop, calledAtMs, warned, warning, options: { clock, signal: stop.signal } };
}

type Run = ReturnType<typeof scripted>;

const [down, full] = [new Error('down'), new Error('full')];
const doubling = { initialMs: 10, maxMs: 40, jitter: 0 };

t.test('retry backs off until a success, and warns once for each reason', async (t) => {
  const { step, clock, calledAtMs, warned, warning, options } = scripted([down, down, down, full, 'done']);
  const result = retry(step, { ...options, backoff: doubling, warning });
  await clock.advance(1000);
  t.equal(await result, 'done');
  t.strictSame(calledAtMs, [0, 10, 30, 70, 110]);
  t.strictSame(warned, [
    { message: 'it failed', pod: 'web', reason: 'down' },
    { message: 'it failed', pod: 'web', reason: 'full' },
  ]);
});

for (const [when, limit, expected] of [
  ['an error is not retried', { retries: (error: unknown) => error !== full }, [0, 10]],
  ['the attempts are used up', { maxAttempts: 3 }, [0, 10, 20]],
  ['the time is up', { timeoutMs: 25 }, [0, 10, 20, 25]],
  ['the attempts at the pace that errors ask for are used up', { maxAttempts: 2, delayAfter: () => 70 }, [0, 70]],
] as const)
  t.test(`retry throws the last error when ${when}`, async (t) => {
    const { step, clock, calledAtMs, options } = scripted([down, full]);
    await Promise.all([t.rejects(retry(step, { ...options, backoff: 10, ...limit }), full), clock.advance(1000)]);
    t.strictSame(calledAtMs, expected);
  });

for (const [name, start] of Object.entries({
  retry: ({ options }: Run) => retry(() => Promise.reject(down), options),
  poll: ({ options }: Run) => poll(() => false, { ...options, interval: 10 }),
}))
  t.test(`${name} throws the reason of its aborted signal, and leaves no timer`, async (t) => {
    const run = scripted([]);
    const rejected = t.rejects(start(run), { message: 'interrupted' });
    await run.clock.advance(5);
    run.stop.abort(new Error('interrupted'));
    await rejected;
    t.equal(run.clock.pending, 0);
  });

t.test(
  'poll returns the first result, which may be 0, or undefined after a last check at its time limit',
  async (t) => {
    const found = scripted([undefined, false, 0]);
    const missing = scripted([false]);
    const results = Promise.all(
      [found, missing].map(({ step, options }) => poll(step, { ...options, interval: 10, timeoutMs: 25 })),
    );
    await Promise.all([found.clock.advance(100), missing.clock.advance(100)]);
    t.strictSame(await results, [0, undefined]);
    t.strictSame(missing.calledAtMs, [0, 10, 20, 25]);
  },
);

t.test('repeat keeps its period, backs off after failures, and warns again only after a success', async (t) => {
  const script = [undefined, down, down, { delayMs: 5 }, down, 'stop'];
  const { step, clock, calledAtMs, warned, warning, options } = scripted(script);
  const ended = repeat(step, { ...options, initialDelayMs: 1, periodMs: 100, backoff: doubling, warning });
  await clock.advance(1000);
  await ended;
  t.strictSame(calledAtMs, [1, 101, 111, 131, 136, 146]);
  t.equal(warned.length, 2);
});

t.test('repeat ends with the error of a round if it has no warning to log', async (t) => {
  const { step, options } = scripted([down]);
  await t.rejects(repeat(step, { ...options, periodMs: 10 }), down);
});

t.test('a wake ends the pause of repeat, and one during a round is not lost', async (t) => {
  const [{ step, clock, stop, calledAtMs, options }, wakeup] = [scripted([undefined]), new Wakeup()];
  const ended = repeat(() => sleep(clock, 10).then(step), { ...options, periodMs: 1000, wakeup });
  await clock.advance(50);
  wakeup.wake();
  await clock.advance(5);
  wakeup.wake();
  await clock.advance(500);
  stop.abort();
  await ended;
  t.strictSame(calledAtMs, [10, 60, 70]);
  t.equal(clock.pending, 0);
});

t.test('within returns the result of work that ends in time, and otherwise undefined', async (t) => {
  const clock = createManualClock();
  const limit = { clock, timeoutMs: 10 };
  t.equal(await within(Promise.resolve('done'), limit), 'done');
  await t.rejects(within(Promise.reject(down), limit), down);
  t.equal(clock.pending, 0);
  const late = within(new Promise(() => {}), limit);
  await clock.advance(10);
  t.equal(await late, undefined);
});

t.test('a wake signal ends the pause, and leaves the outcome to the next attempt', async (t) => {
  const { step, clock, stop, calledAtMs } = scripted([down, 'done']);
  const result = retry(step, { clock, backoff: 1000, wakeSignals: [undefined, stop.signal] });
  await clock.advance(5);
  stop.abort();
  t.equal(await result, 'done');
  t.strictSame(calledAtMs, [0, 5]);
});

t.test('repeat handles the wakes within gatherMs in one round', async (t) => {
  const [{ step, clock, stop, calledAtMs, options }, wakeup] = [scripted([undefined]), new Wakeup()];
  const ended = repeat(step, { ...options, periodMs: Infinity, gatherMs: 20, wakeup });
  for (const delayMs of [50, 5, 5]) {
    await clock.advance(delayMs);
    wakeup.wake();
  }
  await clock.advance(500);
  stop.abort();
  await ended;
  t.strictSame(calledAtMs, [20, 70]);
});
