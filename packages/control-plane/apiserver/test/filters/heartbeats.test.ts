import t from 'tap';
import { gatherHeartbeats } from '../../dist/flow-control/heartbeats.js';

t.test('a few renewals begin at once, and many wait for each other until the load is over', async (t) => {
  const waits = Array.from({ length: 20 }, gatherHeartbeats);
  t.equal(waits.filter((wait) => !wait).length, 5);
  t.equal(new Set(waits.filter((wait) => wait !== undefined)).size, 1);
  await waits.at(-1);
  const next = gatherHeartbeats();
  t.ok(next, 'the period after a busy one gathers from its start');
  await next;
  t.equal(gatherHeartbeats(), undefined);
});
