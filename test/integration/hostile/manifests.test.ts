/**
 * Fuzzes the API server with malformed, huge and deeply nested requests for every kind, over REST and gRPC. Set the
 * environment variable `SEED` to generate different requests.
 */
import { seed } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { attack } from './attack-api.ts';

t.test(
  'the API server answers fuzzed requests with a proper Status, never a 5xx, and in CPU time proportional to their size',
  async (t) => {
    const faults = await attack(t, { seed, writes: 500, reads: 150, calls: 150, size: 16_000 });
    t.strictSame(faults, [], `SEED=${seed}`);
  },
);
