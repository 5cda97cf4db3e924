/** The tests of keys, transactions, watches and views. */
import { until } from '@flotilla/base/test/support/until';
import type { KeyListOptions } from 'flotilla/store';
import type { Test } from 'tap';
import { type Members, collect } from './members.ts';

export async function testKeys(t: Test, store: Members): Promise<void> {
  const client = await store.connect(t);

  await t.test('values keep their type, and bad arguments change nothing', async (t) => {
    await client.bytes('é/').put('b', Uint8Array.of(0, 255));
    await client.put('é/empty', '');
    t.strictSame(await client.text('é').bytes('/').get('b'), Buffer.of(0, 255));
    t.strictSame([await client.get('é/empty'), await client.get('é/none')], ['', undefined]);
    await t.rejects(client.json().get('é/b'), { code: 'ETCD_INVALID_VALUE', message: /é\/b/ });
    const invalid = { code: 'ETCD_INVALID_ARGUMENT' };
    await t.rejects(client.put('é/b', 5 as never), invalid);
    await t.rejects(
      client.json().update('é/none', () => undefined),
      invalid,
    );
    await t.rejects(client.deletePrefix(''), invalid);
    await t.rejects(client.text('é/').deletePrefix(undefined as never), invalid);
    t.strictSame([await client.delete('é/none'), await client.deletePrefix('é/')], [false, 2]);
  });

  await t.test('every call refuses options that it does not know', async (t) => {
    const leadership = await client.campaign('options', '');
    const calls: readonly ((options: never) => Promise<unknown>)[] = [
      (options) => client.get('o', options),
      (options) => client.put('o', '', options),
      (options) => client.delete('o', options),
      (options) => client.deletePrefix('o/', options),
      (options) => client.update('o', String, options),
      (options) => client.transact(String, options),
      (options) => client.watch('o', options),
      (options) => client.view('o', options),
      (options) => client.session(options),
      (options) => client.lock('o', options),
      (options) => client.tryLock('o', options),
      (options) => client.withLock('o', String, options),
      (options) => client.campaign('o', '', options),
      (options) => client.lead('o', '', String, options),
      (options) => client.leader('o', options),
      (options) => collect(client.list(options)),
      (options) => client.observe('o', options)[Symbol.asyncIterator]().next(),
      (options) => leadership.proclaim('', options),
    ];
    const code = 'ETCD_INVALID_ARGUMENT';
    for (const call of calls) {
      await t.rejects(call({ ttl: 5 } as never), { code, message: /^ttl: there is no such option/ }, String(call));
      await t.rejects(call(5 as never), { code, message: /^options: expected/ }, String(call));
    }
    await leadership.release();
  });

  await t.test('a list stays within its bounds, and all of its pages show one revision', async (t) => {
    const keys = client.text('list/');
    for (const key of ['list/a', 'list/b', 'list/ba', 'list/c', 'list0']) await client.put(key, '');
    const cases: readonly [KeyListOptions, string][] = [
      [{}, 'a,b,ba,c'],
      [{ from: 'b', before: 'c' }, 'b,ba'],
      [{ prefix: 'b', from: 'a', before: 'z' }, 'b,ba'],
      [{ prefix: 'a', from: 'c' }, ''],
      [{ before: '' }, ''],
    ];
    for (const [options, expected] of cases) {
      t.equal((await collect(keys.list({ ...options, pageSize: 1 }))).map(({ key }) => key).join(), expected);
    }
    const deleted = [];
    for await (const _ of keys.list({ pageSize: 1 })) deleted.push(await keys.deletePrefix(''));
    t.strictSame(deleted, [4, 0, 0, 0]);
  });

  await t.test('concurrent updates lose no increment, and keep the key in its session', async (t) => {
    const [numbers, session] = [client.json<number>(), await client.session()];
    await numbers.put('count', 0, { session });
    await Promise.all(Array.from({ length: 12 }, () => numbers.update('count', (count = 0) => count + 1)));
    t.equal(await numbers.get('count'), 12);
    await session.release();
    t.equal(await numbers.get('count'), undefined);
    await t.rejects(numbers.put('count', 0, { session }), { code: 'ETCD_SESSION_LOST' });
  });

  await t.test('a transaction reads a snapshot, and runs again after a conflict or a compaction', async (t) => {
    const seen: unknown[] = [];
    let attempts = 0;
    const ended = await client.transact(async (tx) => {
      await tx.get('tx/a');
      if (++attempts === 1) await client.put('tx/b', 'created');
      if (attempts === 2) await store.admin.kv.compact({ revision: await client.put('tx/b', 'changed') });
      seen.push(await tx.get('tx/b'));
      tx.in(client.json('tx/')).put('a', attempts);
      t.equal(await tx.get('tx/a'), String(attempts));
      return tx;
    });
    t.strictSame([...seen, await client.get('tx/a')], [undefined, 'changed', '3']);
    t.throws(() => ended.delete('tx/a'), /has ended/);
    await t.rejects(collect(await client.watch('tx/', { fromRevision: 1 })), { code: 'ETCD_COMPACTED' });
  });

  await t.test('a view sets an invalid value aside, and closing the client ends all that it has opened', async (t) => {
    const other = await store.connect(t);
    const view = await other.json('view/').view();
    const loops = [collect(view), collect(await other.watch('view/')), collect(other.observe('closing'))];
    await client.put('view/a', '{');
    await until(() => view.invalid.has('a'));
    await client.put('view/a', '1');
    await until(() => view.current.get('a') === 1 && view.invalid.size === 0);
    const lock = await other.lock('closing');
    await Promise.all([t.rejects(other.lock('closing'), { code: 'ETCD_CLOSED' }), other.close(), ...loops]);
    t.strictSame([lock.signal.aborted, await client.leader('closing')], [true, undefined]);
    t.throws(() => view.current, { code: 'ETCD_CLOSED' });
  });

  await t.test('a view catches up after a compaction that it missed, and after the revision went back', async (t) => {
    const view = await client.text('view/').view();
    const member = await store.leader();
    await member.kill();
    await member.start();
    store.etcdctl('del', 'view/a');
    const { header } = JSON.parse(store.etcdctl('put', 'view/b', '2', '-w=json')) as { header: { revision: number } };
    store.etcdctl('compact', String(header.revision));
    await until(() => [...view.current].join(), { equals: 'b,2' });
    await member.kill();
    member.wipe();
    await member.start();
    store.etcdctl('put', 'view/c', '3');
    await until(() => [...view.current].join(), { equals: 'c,3' });
    t.equal(view.revision, 2);
  });
}
