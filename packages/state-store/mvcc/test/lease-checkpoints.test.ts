/**
 * Tests lease checkpoints, which record each lease's remaining time in the log so that a new leader does not restart
 * its TTL.
 */
import t from 'tap';
import { fromId } from '@flotilla/wire';
import {
  type LeaseRemainder,
  type Store,
  createLessor,
  createStore,
  encodeLeaseCheckpoint,
  hashState,
} from '@flotilla/mvcc';
import { applyAndFlush, createMachine } from './support/persistence-harness.ts';
import { applyData, entryData, entryOfBody, execute } from './support/server.ts';
import { createTestClock } from './support/test-clock.ts';

const grant = (store: Store, id: bigint, ttl: number) =>
  execute(store, { type: 'leaseGrant', request: { ID: fromId(id), TTL: ttl } });
const checkpoint = (store: Store, leases: readonly LeaseRemainder[], term = 1) =>
  applyData(store, entryOfBody('leaseCheckpoint', encodeLeaseCheckpoint({ term, leases })));
const remaindersOf = (store: Store) => store.leases.list().map(({ id, remainingMs }) => [id, remainingMs]);

function lead(store: Store) {
  const clock = createTestClock();
  const lessor = createLessor(store, { clock });
  lessor.promote({ extendMs: 0 });
  const fallen = (withinMs = 0, limit = 1000) => lessor.fallen(clock.monotonicMs(), { withinMs, limit });
  return { clock, lessor, fallen };
}

t.test('a lease checkpoint sets the remaining time of several leases and skips leases that no longer exist', (t) => {
  const store = createStore();
  grant(store, 7n, 10);
  grant(store, -8n, 20);
  const before = store.revision;
  t.match(
    checkpoint(store, [
      { id: 7n, remainingMs: 4321 },
      { id: 9n, remainingMs: 1 },
      { id: -8n, remainingMs: 99_999 },
    ]),
    { ok: true, revision: before },
  );
  t.same(remaindersOf(store), [
    [-8n, 20_000],
    [7n, 4321],
  ]);
  t.end();
});

t.test('the store rejects a lease checkpoint whose Raft term differs from the term of its log entry', (t) => {
  const store = createStore();
  grant(store, 7n, 10);
  t.match(checkpoint(store, [{ id: 7n, remainingMs: 1000 }], 2), { error: { code: 'notPrimaryLessor' } });
  t.same(remaindersOf(store), [[7n, 10_000]]);
  t.end();
});

t.test('the lessor never checkpoints a lease that is renewed every third of its TTL', (t) => {
  const store = createStore();
  const ttlSeconds = 5;
  grant(store, 7n, ttlSeconds);
  const { clock, lessor, fallen } = lead(store);
  for (let renewals = 0; renewals < 10; renewals++) {
    clock.advance((ttlSeconds * 1000) / 3);
    t.same(fallen(200), []);
    t.equal(lessor.renew(7n), ttlSeconds);
  }
  t.end();
});

t.test(
  'the lessor checkpoints a lease whenever its remaining time has dropped by 40% of the TTL or by one second, whichever is more',
  (t) => {
    const store = createStore();
    grant(store, 7n, 40);
    grant(store, 8n, 2);
    const { clock, fallen } = lead(store);
    clock.advance(999);
    t.same(fallen(), []);
    clock.advance(1);
    t.same(fallen(), [{ id: 8n, remainingMs: 1000 }]);
    t.same(fallen(), [], 'once');
    checkpoint(store, [{ id: 8n, remainingMs: 1000 }]);
    clock.advance(14_999);
    t.same(fallen(), [], 'what has expired has nothing left to write down');
    t.same(fallen(1), [{ id: 7n, remainingMs: 24_001 }], 'a little ahead of time, when told');
    clock.advance(3001);
    t.same(fallen(), [{ id: 7n, remainingMs: 21_000 }], 'again, when it did not come to the log');
    checkpoint(store, [{ id: 7n, remainingMs: 21_000 }]);
    clock.advance(15_999);
    t.same(fallen(), []);
    clock.advance(1);
    t.same(fallen(), [{ id: 7n, remainingMs: 5_000 }]);
    t.end();
  },
);

t.test('renewing a lease postpones its next checkpoint', (t) => {
  const store = createStore();
  grant(store, 7n, 40);
  const { clock, lessor, fallen } = lead(store);
  clock.advance(9000);
  t.equal(lessor.renew(7n), 40);
  clock.advance(15_999);
  t.same(fallen(), []);
  clock.advance(1);
  t.same(fallen(), [{ id: 7n, remainingMs: 24_000 }]);
  t.end();
});

t.test(
  "once a checkpoint has lowered a lease's remaining time, the lessor renews the lease only after its full TTL is written to the Raft log again",
  (t) => {
    const store = createStore();
    grant(store, 7n, 40);
    const { clock, lessor, fallen } = lead(store);
    clock.advance(16_000);
    t.equal(fallen().length, 1);
    t.equal(lessor.renew(7n), 'lowered', 'the entry may be under way');
    const lowering = lessor.lowering(7n) ?? -1;
    checkpoint(store, [{ id: 7n, remainingMs: 24_000 }]);
    t.equal(lessor.renew(7n), 'lowered');
    checkpoint(store, [{ id: 7n, remainingMs: 40_000 }]);
    lessor.restored(7n, lowering);
    t.equal(lessor.renew(7n), 40);
    t.same(remaindersOf(store), [[7n, 40_000]]);
    t.end();
  },
);

t.test(
  "restoring a lease's full TTL does not make the lease renewable if the lessor has issued a newer checkpoint in the meantime",
  (t) => {
    const store = createStore();
    grant(store, 7n, 40);
    const { clock, lessor, fallen } = lead(store);
    clock.advance(16_000);
    fallen();
    const lowering = lessor.lowering(7n) ?? -1;
    clock.advance(16_000);
    t.equal(fallen().length, 1);
    lessor.restored(7n, lowering);
    t.equal(lessor.renew(7n), 'lowered');
    t.end();
  },
);

t.test(
  'a new leader resumes a lease with its checkpointed remaining time, and does not renew the lease until its full TTL is back in the Raft log',
  (t) => {
    const store = createStore();
    grant(store, 7n, 40);
    grant(store, 8n, 40);
    checkpoint(store, [{ id: 7n, remainingMs: 12_000 }]);
    const clock = createTestClock();
    const lessor = createLessor(store, { clock });
    lessor.promote({ extendMs: 1000 });
    t.equal(lessor.remainingSeconds(7n), 13);
    t.equal(lessor.remainingSeconds(8n), 41);
    t.equal(lessor.renew(7n), 'lowered');
    t.equal(lessor.renew(8n), 40);
    clock.advance(13_000);
    t.same(lessor.expired(clock.monotonicMs(), 10), [7n]);
    t.equal(lessor.renew(7n), 'expired');
    t.end();
  },
);

t.test('Lessor.allFallen returns every unexpired lease that has less time left than its last checkpoint says', (t) => {
  const store = createStore();
  grant(store, 7n, 40);
  grant(store, 8n, 1);
  const { clock, lessor } = lead(store);
  clock.advance(2000);
  grant(store, 9n, 40);
  t.same(lessor.allFallen(clock.monotonicMs()), [{ id: 7n, remainingMs: 38_000 }]);
  t.equal(lessor.renew(7n), 'lowered');
  t.equal(lessor.renew(9n), 40);
  t.end();
});

t.test(
  "each leader change prolongs a lease by at most the time between two checkpoints plus the new leader's grace period",
  (t) => {
    const store = createStore();
    grant(store, 7n, 8);
    let lived = 0;
    let changes = 0;
    for (; changes < 100; changes++) {
      const clock = createTestClock();
      const lessor = createLessor(store, { clock });
      lessor.promote({ extendMs: 500 });
      // Each leader lasts 3,900 ms, and its successor knows only the checkpoints in the log.
      let ended = false;
      for (let ms = 0; ms < 3900 && !ended; ms += 50) {
        clock.advance(50);
        lived += 50;
        const fallen = lessor.fallen(clock.monotonicMs(), { withinMs: 50, limit: 10 });
        if (fallen.length > 0) checkpoint(store, fallen);
        ended = lessor.expired(clock.monotonicMs(), 1).length > 0;
      }
      lessor.close();
      if (ended) break;
    }
    t.ok(changes >= 2, `${changes} changes`);
    t.ok(lived <= 8000 + changes * 3700 + 500, `${lived} ms`);
    t.end();
  },
);

t.test("a lease's checkpointed remaining time survives a restart of the store", async (t) => {
  const machine = createMachine();
  const first = await machine.open();
  const body = encodeLeaseCheckpoint({ term: 1, leases: [{ id: 7n, remainingMs: 12_345 }] });
  await applyAndFlush(first, [
    entryData('leaseGrant', { ID: fromId(7n), TTL: 40 }),
    entryData('leaseGrant', { ID: fromId(8n), TTL: 40 }),
    entryOfBody('leaseCheckpoint', body),
  ]);
  await first.state.close();
  const second = await machine.open();
  t.same(remaindersOf(second.store), [
    [7n, 12_345],
    [8n, 40_000],
  ]);
  t.equal(hashState(second.store), hashState(first.store));
  await second.state.close();
});
