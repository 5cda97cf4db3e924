/** Tests that a credential is not reported as invalid when the store is too slow to look it up. */
import { OperatingError, systemClock } from '@flotilla/base';
import t from 'tap';
import { bootstrapTokens } from '../../dist/authentication/bootstrap-tokens.js';
import { serverTokenUsers } from '../../dist/authentication/server-tokens.js';
import { createFreshness } from '../../dist/cache/freshness.js';
import type { KindCaches } from '../../dist/cache/kind-caches.js';
import { knownObjects } from '../../dist/cache/known-objects.js';

void t.test('authenticating a join token fails with 503, not 401, when the store times out', async (t) => {
  const emptyCaches = { of: () => ({ isReady: false }) } as unknown as KindCaches;
  const freshness = createFreshness(() => Promise.reject(new OperatingError('ETCD_TIMEOUT', 'request timed out')));
  const objects = knownObjects(emptyCaches, freshness);
  const { signal } = new AbortController();
  for (const [create, length] of [
    [bootstrapTokens, 16],
    [serverTokenUsers, 32],
  ] as const) {
    const question = { token: `abcdef.${'0'.repeat(length)}`, audiences: [], signal };
    await t.rejects(async () => create(objects, systemClock)(question), { name: 'ApiError', code: 503 });
  }
});
