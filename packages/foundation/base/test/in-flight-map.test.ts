/** Tests `InFlightMap`: iteration during changes, and that deleted entries are garbage collected promptly. */
import { execFileSync } from 'node:child_process';
import { InFlightMap } from '@flotilla/base';
import t from 'tap';

t.test('iterating over an InFlightMap sees the entries that are added and deleted during the iteration', async (t) => {
  const map = new InFlightMap<number, number>();
  map.set(0, 0);
  let last = 0;
  for (last of map.values()) {
    map.delete(last);
    if (last < 500) map.set(last + 1, last + 1);
  }
  t.strictSame([last, map.size], [500, 0]);
});

t.test('entries deleted from an InFlightMap are freed by a minor garbage collection', async (t) => {
  // The program measures only the V8 heap spaces that hold objects. The space for compiled code grows by whole pages of
  // 256 KiB, and their number depends on when the background compiler finishes.
  const program = `
    import { getHeapSpaceStatistics } from 'node:v8';
    import { InFlightMap } from ${JSON.stringify(new URL('../dist/cache/in-flight-map.js', import.meta.url))};
    const objectBytes = () => getHeapSpaceStatistics()
      .filter((space) => ['new_space', 'old_space'].includes(space.space_name))
      .reduce((sum, space) => sum + space.space_used_size, 0);
    const map = new InFlightMap();
    gc();
    gc();
    const before = objectBytes();
    for (let key = 0; key < 5000; key++) {
      map.set(key, new Array(128).fill(0));
      map.delete(key - 10);
    }
    gc({ type: 'minor' });
    console.log(String(objectBytes() - before), map.size);`;
  const flags = ['--expose-gc', '--min-semi-space-size=16', '--input-type=module'];
  const keptBytes = Number.parseInt(
    execFileSync(process.execPath, [...flags, '-e', program], { encoding: 'utf8' }),
    10,
  );
  t.ok(keptBytes < 500_000, `${keptBytes} bytes of 5 MB are kept`);
});
