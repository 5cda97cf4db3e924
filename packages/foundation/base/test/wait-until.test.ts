/** Tests when `waitUntil` and the related functions give up, and when they keep waiting. */
import t from 'tap';
import {
  type Check,
  type WaitMonitor,
  findLastingProblem,
  withoutInterruption,
  waitFor,
  waitUntil,
} from '../dist/async/wait-until.js';
import { createManualClock, errorCodeOf, errorMessageOf, sleep } from '../dist/index.js';

const stallMs = 10_000;
const describeFailure = (wait: Promise<unknown>) =>
  wait.catch((error: unknown) => `${errorCodeOf(error)}: ${errorMessageOf(error)}`);

function setUp(monitor: Partial<WaitMonitor> = {}) {
  const clock = createManualClock(0, () => Promise.resolve().then().then().then().then());
  const [interrupt, shown] = [new AbortController(), new Set<() => string>()];
  const waits: WaitMonitor = {
    hasTimeout: false,
    isBusy: () => false,
    show(describe) {
      shown.add(describe);
      return () => void shown.delete(describe);
    },
    ...monitor,
  };
  const context = { clock, signal: interrupt.signal, waits };
  /**
   * Advances the clock until the wait ends, and returns the elapsed seconds. Returns Infinity if it has not ended after
   * 200 s.
   */
  const secondsOf = async (wait: Promise<unknown>): Promise<number> => {
    let endedMs = Infinity;
    void Promise.allSettled([wait]).then(() => (endedMs = clock.monotonicMs()));
    while (endedMs === Infinity && clock.monotonicMs() < 200_000) {
      await new Promise(setImmediate);
      await clock.advance(100);
    }
    return endedMs / 1000;
  };
  return { clock, context, interrupt, shown, secondsOf };
}

type Bench = ReturnType<typeof setUp>;
const stuck: Check = () => Promise.resolve('stuck');
const second = ({ clock }: Bench): number => Math.floor(clock.monotonicMs() / 1000);

const cases: readonly (readonly [string, Partial<WaitMonitor>, (bench: Bench) => Check, number])[] = [
  ['nothing changes', {}, () => stuck, 10],
  [
    "the check's message keeps changing for a minute",
    {},
    (b) => () => Promise.resolve(`step ${Math.min(second(b), 60)}`),
    70,
  ],
  ['the check alternates between two messages', {}, (b) => () => Promise.resolve(`step ${second(b) % 2}`), 11],
  ['the check throws a different error each time', {}, (b) => () => Promise.reject(new Error(`port ${second(b)}`)), 10],
  [
    'the check calls noteProgress for a minute',
    {},
    (b) => (round) => Promise.resolve(second(b) < 60 ? round.noteProgress() : undefined).then(() => 'stuck'),
    70,
  ],
  ['the machine is busy', { isBusy: (pids) => pids.includes(7) }, () => stuck, 150],
  ['the server answers slowly', {}, (b) => (round) => round.measure(sleep(b.clock, 800)).then(() => 'stuck'), 150],
  [
    'the server is slow to fail',
    {},
    (b) => (round) => round.measure(sleep(b.clock, 800).then(() => Promise.reject(new Error('down')))),
    10,
  ],
  ['the user has given --timeout', { hasTimeout: true }, () => stuck, Infinity],
];
for (const [situation, monitor, createCheck, expected] of cases) {
  void t.test(`if ${situation}, waitUntil with a stall limit of 10 s waits ${expected} s`, async (t) => {
    const bench = setUp(monitor);
    const seconds = await bench.secondsOf(waitUntil(bench.context, createCheck(bench), { stallMs, pids: () => [7] }));
    t.ok(seconds >= expected - 1 && seconds <= expected + 3, `it lasted ${seconds} s`);
    bench.interrupt.abort();
  });
}

void t.test(
  'waitUntil shows what is still missing while it waits, and includes that in its error when it gives up',
  async (t) => {
    const { clock, context, shown, secondsOf } = setUp();
    const failure = describeFailure(waitUntil(context, () => Promise.reject(new Error('down')), { stallMs }));
    await clock.advance(1_000);
    t.strictSame(
      [...shown].map((describe) => describe()),
      ['down'],
    );
    await secondsOf(failure);
    t.strictSame([await failure, shown.size], ['NOT_READY: gave up after 10 s without progress: down', 0]);
  },
);

void t.test(
  'waitUntil and findLastingProblem end immediately on an interrupt or on an error that is not retried',
  async (t) => {
    const { context, interrupt } = setUp();
    const broken = new Error('broken');
    await t.rejects(
      findLastingProblem(context, () => Promise.reject(broken), { retries: () => false }),
      broken,
    );
    interrupt.abort(new Error('interrupted'));
    await t.rejects(waitUntil(context, stuck), { message: 'interrupted' });
  },
);

void t.test(
  'waitUntil ignores interrupts and --timeout if its context comes from withoutInterruption, but still gives up when there is no progress',
  async (t) => {
    const { context, interrupt, secondsOf } = setUp({ hasTimeout: true });
    interrupt.abort();
    const seconds = await secondsOf(waitUntil(withoutInterruption(context), stuck, { stallMs }));
    t.ok(seconds >= 10 && seconds < 12);
  },
);

void t.test(
  'waitFor aborts work that makes no progress, and leaves no pending timer when the work finishes',
  async (t) => {
    const { clock, context, secondsOf } = setUp();
    let given: AbortSignal | undefined;
    const endless = (signal: AbortSignal) => new Promise(() => (given = signal));
    const failure = describeFailure(waitFor(context, endless, () => 'not started', { stallMs }));
    await secondsOf(failure);
    t.strictSame(
      [await failure, given?.aborted],
      ['NOT_READY: gave up after 10 s without progress: not started', true],
    );
    const quick = waitFor(
      context,
      () => sleep(clock, 1_000).then(() => 'done'),
      () => 'not started',
    );
    await secondsOf(quick);
    t.strictSame([await quick, clock.pending], ['done', 0]);
  },
);
