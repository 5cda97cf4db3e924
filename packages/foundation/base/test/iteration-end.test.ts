/**
 * Tests the order in which `atIterationEnd`, `withoutBatching` and `behindPromises` run their callbacks within an event loop
 * iteration.
 */
import t from 'tap';
import { atIterationEnd, behindPromises, withoutBatching } from '@flotilla/base';

const turnOver = (): Promise<void> => new Promise((resolve) => void setImmediate(resolve));

t.test(
  'a callback passed to behindPromises runs after the current atIterationEnd callback and its promise chains, in the same event loop iteration',
  async (t) => {
    const order: string[] = [];
    const answer = async (): Promise<void> => {
      for (let hop = 0; hop < 20; hop++) await Promise.resolve();
      order.push('answered');
      behindPromises(() => order.push('written'));
    };
    atIterationEnd(() => {
      behindPromises(() => order.push('written before the answer'));
      void answer();
      void answer();
      order.push('worked');
    });
    setImmediate(() => order.push('next'));
    await turnOver();
    t.strictSame(order, ['worked', 'answered', 'answered', 'written before the answer', 'written', 'written', 'next']);
  },
);

t.test(
  'a callback passed to behindPromises runs as soon as pending promise callbacks are done, before the end of the event loop iteration',
  async (t) => {
    const order: string[] = [];
    atIterationEnd(() => order.push('worked'));
    process.nextTick(() => order.push('ticked'));
    const hops = async (): Promise<void> => {
      for (let hop = 0; hop < 20; hop++) await Promise.resolve();
      order.push('answered');
    };
    void hops();
    behindPromises(() => order.push('written'));
    await turnOver();
    t.strictSame(
      order.filter((what) => what !== 'ticked'),
      ['answered', 'written', 'worked'],
    );
  },
);

t.test('atIterationEnd called from an atIterationEnd callback runs in the next event loop iteration', async (t) => {
  const order: string[] = [];
  atIterationEnd(() => atIterationEnd(() => order.push('later')));
  await turnOver();
  t.strictSame(order, []);
  await turnOver();
  t.strictSame(order, ['later']);
});

t.test(
  'withoutBatching runs its callback, and then any behindPromises callbacks, right after the current code returns',
  async (t) => {
    const order: string[] = [];
    setImmediate(() => order.push('next'));
    withoutBatching(() => {
      order.push('worked');
      behindPromises(() => order.push('written'));
      void Promise.resolve().then(() => order.push('answered'));
    });
    order.push('returned');
    await turnOver();
    t.strictSame(order, ['returned', 'worked', 'answered', 'written', 'next']);
  },
);
