/** Fuzzes the API server like `manifests.test.ts`, but with many more requests and with larger ones. */
import { seed, sized } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { attack } from './attack-api.ts';

const scale = sized({ small: 0.4, full: 10 });

for (const [name, numbers] of Object.entries({
  'the API server handles many small fuzzed requests without a 5xx or excessive CPU time': {
    writes: 800 * scale,
    reads: 150 * scale,
    calls: 200 * scale,
    size: 4_000,
  },
  'the API server handles large fuzzed requests without a 5xx or excessive CPU time': {
    writes: 80 * scale,
    reads: 0,
    calls: 20 * scale,
    size: 300_000,
  },
})) {
  t.test(name, async (t) => {
    t.strictSame(await attack(t, { seed, ...numbers }), [], `SEED=${seed}`);
  });
}
