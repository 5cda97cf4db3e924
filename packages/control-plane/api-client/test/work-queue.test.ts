/** Tests the work queue, including a property test that compares it with a simple reference model. */
import { createManualClock, seededRandomness } from '@flotilla/base';
import { createWorkQueue } from '@flotilla/api-client';
import fc from 'fast-check';
import t from 'tap';

const keys = ['a', 'b', 'c', 'd'];
type Step = {
  readonly does: 'add' | 'addAfter' | 'next' | 'done' | 'advance';
  readonly key: string;
  readonly ms: number;
};

const steps = fc.array(
  fc.record<Step>({
    does: fc.constantFrom('add', 'addAfter', 'next', 'done', 'advance'),
    key: fc.constantFrom(...keys),
    ms: fc.integer({ min: 1, max: 50 }),
  }),
  { maxLength: 60 },
);

/**
 * Creates a slow but obviously correct model of the work queue, which keeps waiting and delayed keys in plain arrays.
 */
function createModel() {
  let nowMs = 0;
  let waiting: string[] = [];
  let again: string[] = [];
  let delayed: { atMs: number; key: string; order: number }[] = [];
  const processing = new Set<string>();
  let order = 0;
  const add = (key: string): void => {
    if (processing.has(key)) {
      if (!again.includes(key)) again.push(key);
    } else if (!waiting.includes(key)) waiting.push(key);
  };
  return {
    processing,
    add,
    addAfter(key: string, ms: number) {
      const earlier = delayed.find((one) => one.key === key);
      if (earlier && earlier.atMs <= nowMs + ms) return;
      delayed = [...delayed.filter((one) => one.key !== key), { atMs: nowMs + ms, key, order: order++ }];
    },
    next(): string | undefined {
      const [key, ...rest] = waiting;
      waiting = rest;
      if (key !== undefined) processing.add(key);
      return key;
    },
    done(key: string) {
      if (!processing.delete(key) || !again.includes(key)) return;
      again = again.filter((one) => one !== key);
      waiting.push(key);
    },
    advance(_key: string, ms: number) {
      nowMs += ms;
      const due = delayed.filter(({ atMs }) => atMs <= nowMs).sort((x, y) => x.atMs - y.atMs || x.order - y.order);
      delayed = delayed.filter(({ atMs }) => atMs > nowMs);
      for (const { key } of due) add(key);
    },
  };
}

t.test('the work queue returns the same keys in the same order as a simple reference model', async () => {
  await fc.assert(
    fc.asyncProperty(steps, async (script) => {
      const clock = createManualClock();
      const queue = createWorkQueue({ clock });
      const model = createModel();
      for (const { does, key, ms } of script) {
        if (does === 'next') {
          const expected = model.next();
          const given = queue.size === 0 ? undefined : await queue.next();
          if (given !== expected) throw new Error(`the queue gave ${given}, the model ${expected}`);
          continue;
        }
        if (does === 'advance') await clock.advance(ms);
        else queue[does](key, ms);
        model[does](key, ms);
      }
      queue.close();
      if (clock.pending > 0) throw new Error('the closed queue still has a pending timer');
    }),
    { numRuns: 200 },
  );
});

t.test(
  'the work queue hands new keys to waiting workers immediately, in the order in which the workers started waiting',
  async (t) => {
    const queue = createWorkQueue();
    const first = queue.next();
    const second = queue.next();
    queue.add('a');
    queue.add('b');
    t.equal(await first, 'a');
    t.equal(await second, 'b');
  },
);

t.test('the work queue does not lose a key to a worker that has aborted its call to next', async (t) => {
  const queue = createWorkQueue();
  const stop = new AbortController();
  const gone = queue.next(stop.signal);
  stop.abort();
  t.equal(await gone, undefined);
  queue.add('a');
  t.equal(await queue.next(), 'a');
});

t.test("the work queue doubles a key's backoff until forget resets it, without affecting other keys", async (t) => {
  const clock = createManualClock();
  const backoff = { initialMs: 100, maxMs: 1000, jitter: 0 };
  const queue = createWorkQueue({ clock, backoff, randomness: seededRandomness(1) });
  const delayOf = async (key: string): Promise<number> => {
    const startMs = clock.monotonicMs();
    queue.addRateLimited(key);
    while (queue.size === 0) await clock.advance(10);
    queue.done((await queue.next()) ?? '');
    return clock.monotonicMs() - startMs;
  };
  t.same([await delayOf('a'), await delayOf('a'), await delayOf('a')], [100, 200, 400]);
  t.equal(await delayOf('b'), 100);
  t.equal(queue.retries('a'), 3);
  queue.forget('a');
  t.equal(await delayOf('a'), 100);
});

t.test(
  'the work queue returns low-priority keys from addToBacklog after normal keys, but does not starve the low-priority keys',
  async (t) => {
    const queue = createWorkQueue();
    for (const key of ['new-1', 'new-2', 'hurried']) queue.addToBacklog(key);
    queue.add('hurried');
    queue.add('busy');
    queue.addToBacklog('busy');
    const taken: string[] = [];
    for (let i = 0; i < 150; i++) {
      const key = (await queue.next()) ?? '';
      taken.push(key);
      if (key === 'busy') queue.add(key);
      queue.done(key);
    }
    t.same(taken.slice(0, 3), ['hurried', 'busy', 'busy']);
    t.same([taken.indexOf('new-1'), taken.indexOf('new-2'), queue.size], [100, -1, 2]);
  },
);
