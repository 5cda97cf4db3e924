/** Broken, huge, deep and hostile requests to the API server, of every kind and by every way in. `SEED` draws others. */
import { seed } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { attack } from './attack-api.ts';

t.test('each is answered with what is wrong with it, at the cost of its size', async (t) => {
  const faults = await attack(t, { seed, writes: 500, reads: 150, calls: 150, size: 16_000 });
  t.strictSame(faults, [], `SEED=${seed}`);
});
