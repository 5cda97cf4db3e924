/** Tests that a change is compared only with the watchers that may select it, and still reaches all that do. */
import { configMaps } from '@flotilla/api';
import * as fc from 'fast-check';
import t from 'tap';
import { parseSelection } from '../../dist/registry/selection.js';
import { openFedCache } from '../support/fed-cache.ts';

const populations: Readonly<
  Record<string, (id: string) => readonly [namespace: string, labels: string, fields: string]>
> = {
  'a namespace each': (id) => [id, '', ''],
  'one name in a namespace each': (id) => [id, '', 'metadata.name=web'],
  'a label each, after one that all share': (id) => ['', `app=web,instance=${id}`, ''],
  'a set of values each': (id) => ['', `instance in (${id},x${id})`, ''],
};

for (const [name, selectionFor] of Object.entries(populations)) {
  t.test(`a change is compared with at most two of 1,000 watchers of ${name}`, async (t) => {
    const { cache, commit, prefix } = await openFedCache(t);
    let comparisons = 0;
    const watchers = Array.from({ length: 1000 }, (_, index) => {
      const [namespace, labels, fields] = selectionFor(`id-${index}`);
      const start = { ...parseSelection(configMaps, labels, fields), prefix: prefix + (namespace && `${namespace}/`) };
      const watcher = cache.watch({ ...start, after: cache.revision });
      const offer = watcher.offer.bind(watcher);
      watcher.offer = (event) => (comparisons++, offer(event));
      return watcher;
    });
    commit({ name: 'web', namespace: 'id-7', labels: { app: 'web', instance: 'id-7' } });
    t.ok(comparisons <= 2, `${comparisons} comparisons`);
    t.match((await watchers[7]?.next())?.value, [{ type: 'ADDED' }]);
  });
}

t.test('a watcher gets the same events through the index as from a replay of all events', async (t) => {
  const { cache, commit, prefix } = await openFedCache(t);
  const labels = fc.dictionary(fc.constantFrom('a', 'b'), fc.constantFrom('1', '2', ''));
  const put = fc.record({ name: fc.constantFrom('x', 'y'), namespace: fc.constantFrom('n', 'nn'), labels });
  const start = fc.record({
    namespace: fc.constantFrom('', 'n/', 'nn/'),
    labels: fc.subarray(['a=1', 'a in (1,2)', 'b=', 'b!=2', 'b']),
    fields: fc.constantFrom('', 'metadata.name=x', 'metadata.name!=x'),
  });
  let total = 0;
  await fc.assert(
    fc.asyncProperty(fc.array(start), fc.array(put), async (starts, puts) => {
      const after = cache.revision;
      const open = () =>
        starts.map((one) =>
          cache.watch({
            ...parseSelection(configMaps, one.labels.join(), one.fields),
            prefix: prefix + one.namespace,
            after,
          }),
        );
      const live = open();
      for (const one of puts) commit(one);
      const [indexed, replayed] = await Promise.all(
        [live, open()].map(async (watchers) => {
          const seen: string[] = [];
          for (const [index, watcher] of watchers.entries()) {
            watcher.end();
            for await (const batch of watcher)
              seen.push(...batch.map((one) => `${index} ${one.type} ${'version' in one && one.version.revision}`));
          }
          return seen;
        }),
      );
      total += indexed?.length ?? 0;
      return indexed?.join() === replayed?.join();
    }),
  );
  t.ok(total > 100, `${total} events`);
});
