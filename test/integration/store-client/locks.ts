/** The tests of sessions, locks and elections. */
import { setTimeout as delay } from 'node:timers/promises';
import { timeoutMs, until } from '@flotilla/base/test/support/until';
import type { Leader, Lock } from 'flotilla/store';
import type { Test } from 'tap';
import { type Members, collect } from './members.ts';

const lost = { code: 'ETCD_LOCK_LOST' };

export async function testLocks(t: Test, store: Members): Promise<void> {
  const client = await store.connect(t);
  const queueOf = (name: string) => collect(client.text(`${name}/`).list());
  const untilQueued = (name: string, count: number) =>
    until(async () => (await queueOf(name)).length, { equals: count });

  await t.test('callers of one client exclude each other, and their tokens grow', async (t) => {
    const tokens: number[] = [];
    const work = async ({ token }: Lock) => {
      tokens.push(token);
      await client.put('tally', `${(await client.get('tally')) ?? ''}|`);
    };
    await Promise.all(Array.from({ length: 12 }, () => client.withLock('mutex', work)));
    t.equal(await client.get('tally'), '|'.repeat(12));
    t.strictSame(
      tokens,
      [...new Set(tokens)].sort((a, b) => a - b),
    );
  });

  await t.test('the store refuses every kind of write by a holder that has not heard of its loss', async (t) => {
    await client.put('fenced', '1');
    const writes: readonly ((lock: Lock) => Promise<unknown>)[] = [
      (lock) => lock.json().put('fenced', 2),
      (lock) => lock.delete('fenced'),
      (lock) => lock.deletePrefix('fenced'),
      (lock) => lock.transact((tx) => tx.in(client).put('fenced', '2')),
      (lock) => client.transact((tx) => tx.in(lock).put('fenced', '2')),
    ];
    for (const write of writes) {
      const lock = await client.lock('fence');
      store.etcdctl('lease', 'revoke', lock.leaseId);
      t.notOk(lock.signal.aborted);
      await t.rejects(write(lock), lost);
    }
    t.equal(await client.get('fenced'), '1');
  });

  await t.test('a waiter that gives up leaves the queue, and one that loses its lease joins it again', async (t) => {
    const [holder, cancel] = [await client.lock('wait'), new AbortController()];
    t.equal(await client.tryLock('wait'), undefined);
    const canceled = t.rejects(client.lock('wait', { signal: cancel.signal }), { code: 'ETCD_CANCELLED' });
    await untilQueued('wait', 2);
    cancel.abort();
    await Promise.all([canceled, untilQueued('wait', 1)]);
    const waiting = client.lock('wait');
    const { key } = await until(async () => (await queueOf('wait')).find(({ key }) => key !== holder.leaseId));
    store.etcdctl('lease', 'revoke', key);
    await untilQueued('wait', 2);
    await holder.release();
    t.not((await waiting).leaseId, key);
  });

  await t.test('a lock ignores the locks below its name, and refuses to wait for data', async (t) => {
    await client.lock('users/7');
    t.ok(await client.tryLock('users'));
    await client.put('data/1', '');
    await t.rejects(client.lock('data'), /"data\/1" is data/);
    await untilQueued('data', 1);
  });

  await t.test('when the key is deleted, withLock fails, and lead runs its work again', async (t) => {
    const deposed = async ({ signal }: Lock) => {
      await client.deletePrefix('boss/');
      await until(() => signal.aborted);
    };
    await t.rejects(client.withLock('boss', deposed), lost);
    let terms = 0;
    const leading = client.lead('boss', 'me', async (leadership) => {
      if (++terms === 3) throw new TypeError('a bug');
      await deposed(leadership);
      if (terms === 2) await delay(timeoutMs, undefined, { signal: leadership.signal });
    });
    await t.rejects(leading, /a bug/);
    t.equal(await client.leader('boss'), undefined);
  });

  await t.test('aborting the signal of lead ends the term, and resigns when the work has ended', async (t) => {
    const stop = new AbortController();
    const work = async (leadership: Lock) => {
      stop.abort();
      await t.rejects(leadership.put('late', ''), lost);
      t.ok(await client.leader('stopped'));
    };
    await t.rejects(client.lead('stopped', 'me', work, { signal: stop.signal }), { code: 'ETCD_CANCELLED' });
    t.equal(await client.leader('stopped'), undefined);
  });

  await t.test('a contender finds the one ahead behind many deeper locks', async (t) => {
    const holder = await client.lock('deep');
    await Promise.all(Array.from({ length: 20 }, (_, index) => client.lock(`deep/${index}`)));
    t.equal(await client.tryLock('deep'), undefined);
    await holder.release();
    t.ok(await client.tryLock('deep'));
  });

  for (const words of [
    ['lock', 'shared-lock'],
    ['elect', 'shared-election', 'theirs'],
  ]) {
    const [verb, name = '', value = ''] = words;
    await t.test(`the client and etcdctl ${verb} wait for each other and observe each other`, async (t) => {
      const [seen, stop] = [[] as (Leader | undefined)[], new AbortController()];
      const ours = await client.campaign(name, 'ours');
      const observing = collect(client.observe(name, { signal: stop.signal }), seen);
      await until(() => seen.length);
      const [theirs, listener] = [store.spawnEtcdctl(t, ...words), store.spawnEtcdctl(t, 'elect', '--listen', name)];
      await untilQueued(name, 2);
      await ours.proclaim('changed');
      await until(listener.output, { includes: 'changed' });
      t.equal(theirs.output(), '');
      await ours.release();
      await until(theirs.output, { includes: name });
      t.equal(await client.tryLock(name), undefined);
      const next = client.campaign(name, 'again');
      await untilQueued(name, 2);
      theirs.interrupt();
      const { token } = await next;
      await until(() => seen.at(-1)?.token === token);
      stop.abort();
      t.strictSame(
        (await observing).map((leader) => leader?.value),
        ['ours', 'changed', value, 'again'],
      );
    });
  }

  await t.test('a holder gives up while the store hangs, and a write in flight has an unknown outcome', async (t) => {
    const member = await store.leader();
    const lock = await client.lock('cut-off', { ttlSeconds: 2 });
    const { signal } = lock;
    let attempts = 0;
    const update = client.update('unknown', async () => {
      await member.pause();
      return String(++attempts);
    });
    const failed = t.rejects(update, { code: 'ETCD_UNKNOWN_OUTCOME' });
    await until(() => signal.aborted && attempts > 0);
    await t.rejects(lock.put('late', ''), lost);
    await member.kill();
    await member.start();
    await failed;
    t.equal(attempts, 1);
  });
}
