/** Tests that the watch cache keeps its keys sorted and wakes its watchers in order. */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { seededRandomness } from '@flotilla/base';
import t from 'tap';
import { SortedKeys } from '../../dist/cache/sorted-keys.js';
import { queueWake } from '../../dist/request/scheduler.js';

t.test('SortedKeys keeps its keys sorted while it grows to thousands of keys and shrinks to none', (t) => {
  const randomness = seededRandomness(1);
  const draw = (count: number): number => Math.floor(randomness.next() * count);
  const [keys, model] = [new SortedKeys(), new Set<string>()];
  const prefixes = ['', '0/', '1/', '1/5', '2/', '3/'];
  const compare = (): void => {
    const sorted = [...model].sort();
    t.strictSame(
      prefixes.map((prefix) => [...keys.below(prefix)].flat().join()),
      prefixes.map((prefix) => sorted.filter((key) => key.startsWith(prefix)).join()),
    );
  };
  while (model.size < 4_000) {
    const key = `${draw(3)}/${draw(100_000)}`;
    if (!model.has(key)) keys.add(key);
    if (model.add(key).size % 1_000 === 0) compare();
  }
  for (const key of model) {
    keys.delete(key);
    keys.delete(`${key} is absent`);
    if (model.delete(key) && model.size % 1_000 === 0) compare();
  }
  keys.add('1/5');
  model.add('1/5');
  compare();
  t.end();
});

t.test(
  'queueWake wakes 5,000 watchers in order, spread over more than 8 and fewer than 50 event loop iterations',
  async (t) => {
    const woken: number[] = [];
    const all = Array.from({ length: 5_000 }, (_, index) => index);
    for (const index of all) queueWake(() => woken.push(index));
    let turns = 0;
    for (; woken.length < all.length; turns++) await nextTurn();
    t.strictSame(woken, all);
    t.ok(turns > 8 && turns < 50, `${turns} turns`);
  },
);
