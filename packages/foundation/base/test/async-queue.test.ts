/** Tests `createAsyncQueue`: ordering, the capacity limit, and how iteration ends. */
import t from 'tap';
import { createAsyncQueue } from '@flotilla/base';

async function drain<T>(queue: AsyncIterable<T>): Promise<T[]> {
  const items: T[] = [];
  for await (const item of queue) items.push(item);
  return items;
}

t.test('an AsyncQueue yields its items in FIFO order and finishes after the last one once end is called', async (t) => {
  const queue = createAsyncQueue<number>(Infinity);
  const drained = drain(queue);
  for (let i = 0; i < 5; i++) queue.push(i);
  queue.end();
  t.same(await drained, [0, 1, 2, 3, 4]);
  t.equal(queue.push(9), false, 'an ended queue takes nothing');
});

t.test('AsyncQueue.push returns false when the queue is full', (t) => {
  const queue = createAsyncQueue<number>(2);
  t.same([queue.push(1), queue.push(2), queue.push(3)], [true, true, false]);
  t.equal(queue.size, 2);
  t.end();
});

t.test('AsyncQueue.fail rejects the consumer only after it has read the items that were already queued', async (t) => {
  const queue = createAsyncQueue<number>(Infinity);
  queue.push(1);
  queue.fail(new Error('broken'));
  const iterator = queue[Symbol.asyncIterator]();
  t.same(await iterator.next(), { value: 1, done: false });
  await t.rejects(iterator.next(), { message: 'broken' });
});

t.test('AsyncQueue.push returns false after the consumer has stopped iterating', async (t) => {
  const queue = createAsyncQueue<number>(Infinity);
  queue.push(1);
  for await (const _item of queue) break;
  t.equal(queue.push(2), false);
});
