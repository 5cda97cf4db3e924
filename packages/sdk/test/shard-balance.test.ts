/** Tests how shards are spread over members. */
import t from 'tap';
import { balance } from '../dist/store/recipes/balance.js';

t.test('each shard has one owner, the spread is even, and a join or a leave moves only what it must', (t) => {
  for (const count of [1, 2, 7, 12, 64]) {
    let current = new Map<string, number[]>();
    const names = Array.from({ length: 9 }, (_, index) => `m${index}`);
    const leaving = [4, 0, 8, 1, 6, 2, 7, 3].map((index) => `m${index}`);
    for (const name of [...names, ...leaving]) {
      const given = new Map(current);
      if (!given.delete(name)) given.set(name, []);
      const next = balance(count, given);
      const sizes = [...next.values()].map(({ length }) => length);
      const moved = [...next].flatMap(([id, shards]) => shards.filter((shard) => !current.get(id)?.includes(shard)));
      t.strictSame(
        {
          owned: [...next.values()].flat().sort((a, b) => a - b),
          isEven: Math.max(...sizes) - Math.min(...sizes) <= 1,
          moved: moved.length,
        },
        {
          owned: Array.from({ length: count }, (_, shard) => shard),
          isEven: true,
          moved: current.get(name)?.length ?? Math.floor(count / next.size),
        },
      );
      current = next;
    }
  }
  t.end();
});

t.test('what an interrupted coordinator has left is repaired', (t) => {
  const repaired = balance(4, new Map(Object.entries({ a: [0, 1, 9], b: [1] })));
  t.strictSame(Object.fromEntries(repaired), { a: [0, 1], b: [2, 3] });
  t.end();
});
