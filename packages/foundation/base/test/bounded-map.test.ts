/** Tests the LRU map, and shows why two tables keep their own order of use. */
import { createBoundedMap } from '@flotilla/base';
import { LRUCache } from 'lru-cache';
import t from 'tap';

void t.test('a bounded map evicts the least recently used entry, and reports only evictions', async (t) => {
  const evicted: number[] = [];
  const map = createBoundedMap<string, number>(2, (value) => evicted.push(value));
  map.set('a', 0);
  map.set('b', 1);
  t.equal(map.get('a'), 0);
  map.set('c', 2);
  map.set('c', 3);
  map.delete('a');
  t.strictSame(evicted, [1]);
  t.strictSame(
    ['a', 'b', 'c'].map((key) => map.get(key)),
    [undefined, undefined, 3],
  );
});

void t.test("lru-cache can't hold the store's history, which must track a page that exceeds the limit", async (t) => {
  const pages = new LRUCache<number, string>({ maxSize: 1, dispose: () => t.fail('the page is never released') });
  t.notOk(pages.set(1, 'page', { size: 2 }).has(1));
});

void t.test(
  "lru-cache can't limit a pod's UDP flows, because it opens a new one before closing the oldest",
  async (t) => {
    const steps: string[] = [];
    const flows = new LRUCache<number, number>({
      max: 1,
      memoMethod: () => steps.push('open'),
      dispose: () => steps.push('close'),
    });
    for (const key of [1, 2]) flows.memo(key);
    t.strictSame(steps, ['open', 'open', 'close']);
  },
);
