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
    const ids = '"signed":-1234567890123456789,"unsigned":18446744073709551615';
    await client.put('ids', `{${ids},"n":1}`);
    await client.json<{ n: number }>().update('ids', (value) => ({ ...value, n: 2 }));
    t.equal(await client.get('ids'), `{${ids},"n":2}`, 'an update keeps the integers that it does not touch');
    await client.put('ids', '{"big":[1e20,1152921504606846976.0,100000000000000000000]}');
    await client.json<object>().update('ids', (value) => ({ ...value, n: 2 }));
    t.strictSame(await client.json().get('ids'), { big: [1e20, 2 ** 60, 10n ** 20n], n: 2 }, 'and the type of each');
    await client.delete('ids');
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
      (options) => client.count(options),
      (options) => client.register('o', '', options),
      (options) => client.transact((tx) => tx.list(options)),
      (options) => client.semaphore('o', 1).acquire(options),
      (options) => client.queue('o').work(String, options),
      (options) => client.shards('o', options, String),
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

  await t.test('updates of one key share commits, and only the one that fails is lost', async (t) => {
    const add = (through = client) => through.json<number>().update('burst', (count = 0) => count + 1);
    const before = await client.put('burst', '0');
    const results = await Promise.all(Array.from({ length: 1000 }, () => add()));
    t.ok(
      results.every((count, index) => count === index + 1),
      'each caller gets its own result, in order',
    );
    t.ok((await client.put('burst', '0')) - before < 200);
    const others = await Promise.all(Array.from({ length: 10 }, () => store.connect(t)));
    await Promise.all(others.flatMap((other) => Array.from({ length: 100 }, () => add(other))));
    t.equal(await client.get('burst'), '1000');

    const cancel = new AbortController();
    const hang = () => new Promise<string>(() => cancel.abort());
    const outcomes = await Promise.allSettled([
      client.update('mixed', () => 'a'),
      client.update('mixed', () => Promise.reject(new Error('refused'))),
      client.update('mixed', hang, { signal: cancel.signal }),
      client.update('mixed', (text) => `${text}b`),
      client.update('mixed', () => 'x'.repeat(1_600_000)),
    ]);
    t.strictSame(
      outcomes.map((one) => (one.status === 'fulfilled' ? one.value : String(one.reason.code ?? one.reason.message))),
      ['a', 'refused', 'ETCD_CANCELLED', 'ab', 'ETCD_REQUEST_TOO_LARGE'],
    );
  });

  await t.test('an update whose function hangs gives way to the next', async (t) => {
    const other = await store.connect(t, { timeoutMs: 3000 });
    const stuck = other.update('stuck', () => new Promise<string>(String));
    const [next] = await Promise.all([other.update('stuck', () => 'next'), t.rejects(stuck, { code: 'ETCD_TIMEOUT' })]);
    t.equal(next, 'next');
  });

  await t.test('a range in a transaction shows its own writes, and conflicts with any change within it', async (t) => {
    const keys = client.text('range/');
    const changes = [
      () => keys.put('bb', ''),
      () => keys.delete('bb'),
      () => keys.put('a', '2'),
      () => keys.put('z', ''),
    ];
    for (const key of 'abcde') await keys.put(key, '1');
    const seen: string[] = [];
    await keys.transact(async (tx) => {
      tx.delete('b');
      tx.put('aa', 'own');
      seen.push((await tx.list({ limit: 3 })).map(({ key, value }) => `${key}=${value}`).join());
      await changes.shift()?.();
    });
    t.strictSame(seen, ['a=1,aa=own,c=1', 'a=1,aa=own,bb=', 'a=1,aa=own,c=1', 'a=2,aa=own,c=1']);
    const counts = [
      keys.count(),
      keys.count({ from: 'b', before: 'z' }),
      keys.transact((tx) => tx.count({ prefix: 'a' })),
    ];
    t.strictSame(await Promise.all(counts), [6, 3, 2]);
  });

  await t.test('keys expire, also after an update, and long ones share a lease that may vanish', async (t) => {
    const keys = client.text('ttl/');
    await keys.transact((tx) => tx.put('short', 'a', { ttlSeconds: 2 }));
    await keys.update('short', () => 'b');
    const leaseOf = async (key: string) => {
      await keys.put(key, '', { ttlSeconds: 3600 });
      return (await client.etcd.kv.range({ key: `ttl/${key}` })).kvs[0]?.lease ?? 0n;
    };
    const lease = await leaseOf('one');
    t.equal(await leaseOf('two'), lease);
    t.equal((await client.etcd.lease.timeToLive(lease)).grantedTtlSeconds, 3660);
    await client.etcd.lease.revoke(lease);
    t.not(await leaseOf('three'), lease);
    await until(() => keys.count(), { equals: 1 });
  });

  await t.test('a list and a watch can go on past an invalid value', async (t) => {
    const [keys, skipped] = [client.json('bad/'), [] as string[]];
    const onInvalid = (_: Error, key: string) => void skipped.push(key);
    const watch = await keys.watch('', { onInvalid });
    await client.put('bad/a', '{');
    await client.put('bad/b', '1');
    await t.rejects(collect(keys.list()), { code: 'ETCD_INVALID_VALUE' });
    t.match(await collect(keys.list({ onInvalid })), [{ key: 'b' }]);
    t.match((await watch[Symbol.asyncIterator]().next()).value, { key: 'b', value: 1 });
    t.strictSame(skipped, ['a', 'a']);
  });

  await t.test('a registration returns after a deletion or a lost lease, and yields to a later one', async (t) => {
    const read = async () => (await client.etcd.kv.range({ key: 'registered' })).kvs[0];
    const first = await client.register('registered', 'first');
    await client.delete('registered');
    await client.etcd.lease.revoke((await until(read)).lease);
    await until(read);
    const second = await client.register('registered', 'second');
    t.equal(await client.get('registered'), 'second');
    await second.close();
    await until(() => client.get('registered'), { equals: 'first' });
    await first.close();
    t.equal(await read(), undefined);
  });

  await t.test('while the store hangs, the client says so and its views are stale', async (t) => {
    const [logged, states] = [[] as string[], [] as string[]];
    const log = (message: string) => void logged.push(message);
    const other = await store.connect(t, { logger: { info: log, warn: log } });
    other.onStateChange((state) => states.push(state));
    const view = await other.view('hang/');
    await other.register('hang/key', '', { ttlSeconds: 2 });
    t.notOk(view.isStale);
    const member = await store.leader();
    await member.pause();
    for await (const _ of view) if (view.isStale) break;
    member.resume();
    await until(() => !view.isStale && view.current.has('hang/key'));
    await other.close();
    t.strictSame(states.slice(-3), ['disconnected', 'connected', 'closed']);
    t.ok(logged.includes('no member of the store is serving'));
  });

  await t.test('a view without onInvalid fails on a value that it cannot parse', async (t) => {
    const keys = client.json('strict-view/');
    const view = await keys.view();
    const invalid = { code: 'ETCD_INVALID_VALUE' };
    await Promise.all([t.rejects(collect(view), invalid), client.put('strict-view/a', '{')]);
    t.throws(() => view.current, invalid);
    await t.rejects(keys.view(), invalid);
    await client.delete('strict-view/a');
  });

  await t.test('a view sets an invalid value aside, and closing the client ends all that it has opened', async (t) => {
    const other = await store.connect(t);
    const view = await other.json('view/').view('', { onInvalid: () => undefined });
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
