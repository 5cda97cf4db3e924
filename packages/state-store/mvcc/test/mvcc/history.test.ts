/** Tests when the history evicts a page from memory. */
import t from 'tap';
import { History } from '../../dist/mvcc/history.js';

t.test(
  'the MVCC history evicts a page of key versions from memory only after the write of that page to disk has finished',
  async (t) => {
    for (const isSettled of [true, false]) {
      const archived = new Map<number, Uint8Array>();
      const reads: number[] = [];
      const read = ({ main }: { readonly main: number }): Uint8Array => {
        reads.push(main);
        return archived.get(main) ?? new Uint8Array();
      };
      const history = new History({ archive: { read }, cacheMaxBytes: 0 });
      // The value is so large that each version needs its own page.
      const version = { key: Buffer.from('k'), value: Buffer.alloc(10_000), createRevision: 1, version: 1, lease: 0n };
      for (const main of [1, 2, 3]) {
        history.append({ main, sub: 0 }, { ...version, modRevision: main });
        const taken = history.takeChanges(main);
        for (const { name, records = new Uint8Array() } of taken.changes) archived.set(name.main, records);
        if (isSettled) taken.settle();
      }
      t.ok(history.version({ main: 1, sub: 0 }).length > 10_000);
      t.same(reads, isSettled ? [1] : []);
    }
  },
);
