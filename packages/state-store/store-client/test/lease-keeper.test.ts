/** Tests the lease keeper's schedule on a manual clock. */
import { createManualClock, sleep } from '@flotilla/base';
import t from 'tap';
import { toResponseHeader } from '../dist/header.js';
import { startLeaseKeeper } from '../dist/lease-keeper.js';

t.test('the lease keeper reports when each renewal was sent, and slow responses do not delay the next', async (t) => {
  const clock = createManualClock();
  const sent: number[] = [];
  const keeper = startLeaseKeeper({
    id: 1n,
    clock,
    options: { delayMs: 1000, onRenewed: (sentMs) => void sent.push(sentMs) },
    closed: new AbortController().signal,
    renew: () => sleep(clock, 2000).then(() => ({ header: toResponseHeader(undefined), ttlSeconds: 9 })),
  });
  await clock.advance(9500);
  t.strictSame(sent, [1000, 4000, 7000]);
  await keeper.close();
});
