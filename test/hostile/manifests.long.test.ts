/** As `manifests.test.ts`, with many more requests, and larger ones. */
import { seed, sized } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { attack } from './attack-api.ts';

const scale = sized({ small: 0.4, full: 10 });

for (const [name, numbers] of Object.entries({
  'many small ones': { writes: 800 * scale, reads: 150 * scale, calls: 200 * scale, size: 4_000 },
  'large ones': { writes: 80 * scale, reads: 0, calls: 20 * scale, size: 300_000 },
})) {
  t.test(name, async (t) => {
    t.strictSame(await attack(t, { seed, ...numbers }), [], `SEED=${seed}`);
  });
}
