/** Conformance tests for `v3lockpb.Lock`: the order of waiters, lock keys, lost leases and canceled waits. */
import { until } from '@flotilla/base/test/support/until';
import { type v3lockpb, fromId, toId } from '@flotilla/wire';
import { type Client, bytes, number, text } from './support/client.ts';
import { type Setting, conformance, refusal } from './support/rules.ts';

type LockResponse = v3lockpb.LockResponse;

async function leaseOf({ client }: Setting, TTL = 600): Promise<bigint> {
  return toId((await client.lease.LeaseGrant({ TTL })).ID);
}

/** Returns the number of clients that hold the lock or wait for it. */
async function contenders({ client, key, end }: Setting): Promise<number> {
  return number((await client.kv.Range({ key: key(), range_end: end, count_only: true })).count);
}

const lock = (client: Client, name: Uint8Array, lease: bigint, signal?: AbortSignal): Promise<LockResponse> =>
  client.lock.Lock({ name, lease: fromId(lease) }, signal ? { signal } : {});

conformance('Lock', ({ rule }) => {
  rule(
    'Lock creates a key that consists of the lock name, a slash and the lease id in hexadecimal',
    async (setting) => {
      const { t, client, key } = setting;
      const lease = await leaseOf(setting);
      const held = await lock(client, key('l'), lease);
      t.equal(text(held.key), `${text(key('l'))}/${lease.toString(16)}`);
      const { kvs, header } = await client.kv.Range({ key: held.key });
      t.strictSame([text(kvs[0]?.value), toId(kvs[0]?.lease)], ['', lease]);
      t.equal(number(held.header?.revision), number(header?.revision));
      t.ok(number(held.header?.raft_term) > 0);
    },
  );

  rule('a second Lock call by the holder succeeds and returns the same key', async (setting) => {
    const { t, client, key } = setting;
    const lease = await leaseOf(setting);
    const first = await lock(client, key('l'), lease);
    const again = await lock(client, key('l'), lease);
    t.equal(text(again.key), text(first.key));
    t.equal(number((await client.kv.Range({ key: first.key })).kvs[0]?.version), 1, 'it is written once');
  });

  rule('waiters acquire a lock one after another, in the order of their Lock calls', async (setting) => {
    const { t, client, clients, key } = setting;
    const first = await lock(client, key('l'), await leaseOf(setting));
    const order: number[] = [];
    const waiting: Promise<LockResponse>[] = [];
    for (let i = 0; i < 4; i++) {
      const lease = await leaseOf(setting);
      const held = lock(clients[i % clients.length] ?? client, key('l'), lease);
      waiting.push(held);
      void held.then(() => order.push(i));
      await until(async () => (await contenders(setting)) === i + 2);
    }
    t.strictSame(order, []);
    await client.lock.Unlock({ key: first.key });
    for (const [i, held] of waiting.entries()) {
      const { key: own } = await held;
      t.strictSame(
        order,
        Array.from({ length: i + 1 }, (_, n) => n),
      );
      await client.lock.Unlock({ key: own });
    }
    t.equal(await contenders(setting), 0);
  });

  rule("revoking the lease of a lock's holder passes the lock to the next waiter", async (setting) => {
    const { t, client, key } = setting;
    const [one, two] = [await leaseOf(setting), await leaseOf(setting)];
    const held = await lock(client, key('l'), one);
    const next = lock(client, key('l'), two);
    await until(() => contenders(setting), { equals: 2 });
    await client.lease.LeaseRevoke({ ID: fromId(one) });
    const { key: own, header } = await next;
    t.not(text(own), text(held.key));
    t.ok(number(header?.revision) > number(held.header?.revision));
  });

  rule('a canceled Lock call deletes its waiter key', async (setting) => {
    const { t, client, key } = setting;
    const held = await lock(client, key('l'), await leaseOf(setting));
    const abort = new AbortController();
    const waiting = lock(client, key('l'), await leaseOf(setting), abort.signal);
    await until(() => contenders(setting), { equals: 2 });
    abort.abort();
    t.match(await refusal(waiting), /^1 /);
    await until(() => contenders(setting), { equals: 1 });
    t.equal(number((await client.kv.Range({ key: held.key })).count), 1);
  });

  rule('when a waiter cancels its Lock call, later waiters keep waiting for the holder', async (setting) => {
    const { t, client, key } = setting;
    const held = await lock(client, key('l'), await leaseOf(setting));
    const middle = await leaseOf(setting);
    const abort = new AbortController();
    const leaving = lock(client, key('l'), middle, abort.signal);
    await until(() => contenders(setting), { equals: 2 });
    let got = false;
    const last = lock(client, key('l'), await leaseOf(setting)).then((response) => {
      got = true;
      return response;
    });
    await until(() => contenders(setting), { equals: 3 });
    abort.abort();
    await refusal(leaving);
    await until(() => contenders(setting), { equals: 2 });
    t.notOk(got);
    await client.lock.Unlock({ key: held.key });
    t.equal(number((await client.kv.Range({ key: (await last).key })).count), 1);
  });

  rule(
    'a waiting Lock call fails with "session is expired" if its own lease is revoked',
    { since: '3.5' },
    async (setting) => {
      const { t, client, key } = setting;
      const held = await lock(client, key('l'), await leaseOf(setting));
      const lost = await leaseOf(setting);
      const waiting = refusal(lock(client, key('l'), lost));
      await until(() => contenders(setting), { equals: 2 });
      await client.lease.LeaseRevoke({ ID: fromId(lost) });
      await client.lock.Unlock({ key: held.key });
      t.equal(await waiting, '2 mutex: session is expired');
    },
  );

  rule('Lock without a lease grants a new lease with a TTL of 60 seconds', async ({ t, client, key }) => {
    const { key: own } = await client.lock.Lock({ name: key('l') });
    const { kvs } = await client.kv.Range({ key: own });
    const { grantedTTL } = await client.lease.LeaseTimeToLive({ ID: kvs[0]?.lease ?? null });
    t.equal(number(grantedTTL), 60);
  });

  rule(
    'Lock rejects an unknown lease with "requested lease not found" and the gRPC status Unknown',
    async ({ t, client, key }) => {
      t.equal(await refusal(lock(client, key('l'), 4711n)), '2 etcdserver: requested lease not found');
    },
  );

  rule('Unlock deletes the given key, even if it is not a lock key', async ({ t, client, key }) => {
    const { header } = await client.kv.Put({ key: key('any') });
    const unlocked = await client.lock.Unlock({ key: key('any') });
    t.equal(number(unlocked.header?.revision), number(header?.revision) + 1);
    const nothing = await client.lock.Unlock({ key: key('any') });
    t.equal(number(nothing.header?.revision), number(header?.revision) + 1);
    t.equal(await refusal(client.lock.Unlock({ key: bytes('') })), '2 etcdserver: key is not provided');
  });
});
