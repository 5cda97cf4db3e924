/**
 * Conformance tests for the permissions that each etcd service requires of its callers when authentication is enabled.
 */
import { until } from '@flotilla/base/test/support/until';
import { clampInteger, connectService, etcdserverpb, openChannel, reflectionServices } from '@flotilla/wire';
import { READ, READWRITE, WRITE, authRules, denied, noUser, ok, withToken } from './support/auth-rules.ts';
import { bytes, openStream, text } from './support/client.ts';
import { refusal, unlessExpired } from './support/rules.ts';

const notFound = '5 etcdserver: member not found';
const badToken = '16 etcdserver: invalid auth token';
type TxnCase = readonly [txn: etcdserverpb.TxnRequest.$Properties, answer: string];
const txns = (...cases: readonly TxnCase[]): readonly TxnCase[] => cases;
const everything = { key: bytes('\0'), range_end: bytes('\0') };

authRules((rule) => {
  rule(
    'a Range is permitted only if one permission, or several adjacent ones, cover every key in the requested range',
    async (setting) => {
      const { t, client, enable, addUser, login } = setting;
      await addUser('u', [READ, 'a', 'c'], [READ, 'c', 'e'], [READ, 'e'], [READ, 'g'], [WRITE, 'w'], [READ, 'x', '\0']);
      await enable();
      const asUser = await login('u');
      for (const [key, end, answer] of [
        ['a', '', ok],
        ['a', 'c', ok],
        ['b', 'd', ok],
        ['a', 'e', ok],
        ['a', 'e\0', ok],
        ['a', 'e\0\0', denied],
        ['a', 'f', denied],
        ['e', '', ok],
        ['f', '', denied],
        ['g', 'g\0', ok],
        ['g', 'h', denied],
        ['0', 'b', denied],
        ['w', '', denied],
        ['x', '\0', ok],
        ['z', '\0', ok],
        ['w', '\0', denied],
        ['a', '\0', denied],
        ['\0', '\0', denied],
        ['f', 'a', denied],
        ['f', 'f', denied],
      ] as const) {
        const request = { key: bytes(key), range_end: bytes(end) };
        t.equal(await refusal(client.kv.Range(request, asUser)), answer, `[${key}, ${end})`);
        t.equal(await refusal(client.kv.Range({ ...request, serializable: true }, asUser)), answer, 'serializable');
        t.equal(await refusal(client.kv.Txn({ success: [{ request_range: request }] }, asUser)), answer, 'in a txn');
      }
    },
  );

  rule(
    'reads need READ permission, writes need WRITE, and a write with prev_kv or a compare needs both',
    async ({ t, client: { kv }, enable, addUser, login }) => {
      await addUser('r', [READ, 'a', 'c']);
      await addUser('w', [WRITE, 'a', 'c']);
      await addUser('b', [READWRITE, 'a', 'c']);
      await addUser('n');
      const asRoot = await enable();
      const key = bytes('a');
      const keys = { key, range_end: bytes('c') };
      for (const [as, reads, writes, both] of [
        [await login('r'), ok, denied, denied],
        [await login('w'), denied, ok, denied],
        [await login('b'), ok, ok, ok],
        [await login('n'), denied, denied, denied],
        [asRoot, ok, ok, ok],
        [{}, noUser, noUser, noUser],
      ] as const) {
        t.equal(await refusal(kv.Range(keys, as)), reads);
        t.equal(await refusal(kv.Put({ key }, as)), writes);
        t.equal(await refusal(kv.Put({ key, prev_kv: true }, as)), both);
        t.equal(await refusal(kv.DeleteRange(keys, as)), writes);
        t.equal(await refusal(kv.DeleteRange({ ...keys, prev_kv: true }, as)), both);
        t.equal(await refusal(kv.Txn({ compare: [{ key }], success: [{ request_put: { key } }] }, as)), both);
        t.equal(await refusal(kv.Txn({ success: [{ request_put: { key } }] }, as)), writes);
        t.equal(await refusal(kv.Txn({ failure: [{ request_delete_range: { ...keys, prev_kv: true } }] }, as)), both);
      }
      t.equal(await refusal(kv.Put({ key: bytes('z') }, await login('b'))), denied);
      t.equal(await refusal(kv.Put({}, {})), '3 etcdserver: key is not provided', 'bad requests are found before');
    },
  );

  rule(
    'Txn checks permissions for its compares and for both branches, including the branch that is not executed',
    async ({ t, client: { kv }, enable, addUser, login }) => {
      await addUser('u', [READWRITE, 'a']);
      await enable();
      const asUser = await login('u');
      const put = (key: string) => ({ request_put: { key: bytes(key) } });
      const range = (key: string) => ({ request_range: { key: bytes(key) } });
      for (const [txn, answer] of txns(
        [{ success: [put('a')], failure: [range('a')] }, ok],
        [{ success: [put('a')], failure: [range('b')] }, denied],
        [{ success: [range('a')], failure: [range('b')] }, denied],
        [{ success: [range('a')], failure: [put('b')] }, denied],
        [{ compare: [{ key: bytes('a') }], success: [put('a')] }, ok],
        [{ compare: [{ key: bytes('b') }], success: [put('a')] }, denied],
        [{ compare: [{ key: bytes('a'), range_end: bytes('c') }], success: [put('a')] }, denied],
      )) {
        t.equal(await refusal(kv.Txn(txn, asUser)), answer);
      }
    },
  );

  rule(
    'Txn checks permissions for nested transactions, for prev_kv, and for the keys of an attached lease',
    async (setting) => {
      const { t, client, enable, addUser, login } = setting;
      const { kv, lease } = client;
      await addUser('u', [READWRITE, 'a'], [WRITE, 'w']);
      const asRoot = await enable();
      const asUser = await login('u');
      const { ID } = await lease.LeaseGrant({ TTL: 600 }, asRoot);
      await kv.Put({ key: bytes('secret'), lease: ID }, asRoot);
      const put = (key: string, more: object = {}) => ({ request_put: { key: bytes(key), ...more } });
      const nested = (txn: etcdserverpb.TxnRequest.$Properties) => ({ success: [{ request_txn: txn }] });
      for (const [txn, answer] of txns(
        [nested({ success: [put('a')] }), ok],
        [nested({ success: [put('b')] }), denied],
        [nested({ compare: [{ key: bytes('b') }] }), denied],
        [nested(nested({ failure: [{ request_range: { key: bytes('b') } }] })), denied],
        [{ success: [put('w', { prev_kv: true })] }, denied],
        [{ success: [put('a', { prev_kv: true })] }, ok],
        [{ success: [put('a', { lease: ID })] }, denied],
      )) {
        t.equal(await refusal(kv.Txn(txn, asUser)), answer);
      }
    },
    { since: '3.7' },
  );

  rule(
    'attaching a key to a lease or revoking the lease requires write permission on all keys of that lease',
    async (setting) => {
      const { t, client, enable, addUser, login } = setting;
      const { kv, lease } = client;
      await addUser('u', [WRITE, 'a']);
      await addUser('v', [WRITE, 'a', 'c']);
      const asRoot = await enable();
      const [asU, asV] = [await login('u'), await login('v')];
      const { ID } = await lease.LeaseGrant({ TTL: 600 }, asRoot);
      t.equal(await refusal(kv.Put({ key: bytes('a'), lease: ID }, asU)), ok);
      t.equal(await refusal(kv.Put({ key: bytes('b'), lease: ID }, asV)), ok);
      t.equal(await refusal(kv.Put({ key: bytes('a'), lease: ID }, asU)), denied);
      t.equal(await refusal(lease.LeaseRevoke({ ID }, asU)), denied);
      t.equal(await refusal(lease.LeaseRevoke({ ID }, asV)), ok);
      t.equal((await kv.Range({ ...everything, count_only: true }, asRoot)).kvs.length, 0);
      const unknown = '5 etcdserver: requested lease not found';
      t.equal(await refusal(kv.Put({ key: bytes('a'), lease: ID }, asU)), unknown);
      t.equal(await refusal(lease.LeaseRevoke({ ID }, asU)), unknown);
    },
  );

  rule(
    'with authentication enabled, the server still revokes an expired lease and deletes its keys',
    async ({ t, client: { kv, lease }, enable }) => {
      const asRoot = await enable();
      const askedMs = performance.now();
      const { ID } = await lease.LeaseGrant({ TTL: 1 }, asRoot);
      await unlessExpired(askedMs, kv.Put({ key: bytes('a'), lease: ID }, asRoot));
      const count = async (): Promise<number> =>
        clampInteger((await kv.Range({ key: bytes('a'), count_only: true }, asRoot)).count);
      await t.resolves(until(count, { equals: 0 }), 'its key is deleted');
    },
  );

  rule(
    "lease calls require an authenticated user, and LeaseKeepAlive also requires write permission on the lease's keys",
    async (setting) => {
      const { t, client, enable, addUser, login } = setting;
      const { kv, lease } = client;
      await addUser('r', [READ, 'a']);
      await addUser('w', [WRITE, 'a']);
      const asRoot = await enable();
      const [asR, asW] = [await login('r'), await login('w')];
      const { ID } = await lease.LeaseGrant({ TTL: 600 }, asR);
      await kv.Put({ key: bytes('a'), lease: ID }, asRoot);
      const keepAlive = async function* (): AsyncGenerator<etcdserverpb.LeaseKeepAliveRequest.$Properties, void> {
        yield await Promise.resolve({ ID });
      };
      for (const [as, [grants, keeps, tells, lists]] of [
        [{}, [noUser, noUser, noUser, noUser]],
        [withToken('bad'), [badToken, badToken, badToken, badToken]],
        [asR, [ok, denied, ok, ok]],
        [asW, [ok, ok, denied, denied]],
        [asRoot, [ok, ok, ok, ok]],
      ] as const) {
        t.equal(await refusal(lease.LeaseGrant({ TTL: 600 }, as)), grants);
        t.equal(await refusal(lease.LeaseKeepAlive(keepAlive(), as)), keeps);
        t.equal(await refusal(lease.LeaseTimeToLive({ ID, keys: true }, as)), tells);
        t.equal(await refusal(lease.LeaseTimeToLive({ ID }, as)), grants);
        t.equal(await refusal(lease.LeaseLeases({}, as)), lists);
      }
      t.equal(await refusal(lease.LeaseRevoke({ ID })), noUser);
    },
    { since: '3.7' },
  );

  rule(
    'creating a watch requires read permission on the watched keys',
    async ({ t, client, enable, addUser, login }) => {
      await addUser('u', [READ, 'a', 'c'], [READ, 'z', '\0']);
      await enable();
      const { metadata } = await login('u');
      const created = async (metadata: Readonly<Record<string, string>>, key: string, end = ''): Promise<string> => {
        const watch = openStream(client.watch.Watch, { metadata });
        watch.ask({ create_request: { key: bytes(key), range_end: bytes(end) } });
        const response = await watch.next();
        watch.close();
        const { created, canceled, watch_id, cancel_reason } = response;
        return `${created} ${canceled} ${clampInteger(watch_id)} ${cancel_reason}`;
      };
      const may = 'true false 0 ';
      const refused = (status: string): string => `true true -1 rpc error: code = ${status}`;
      const mayNot = refused('PermissionDenied desc = etcdserver: permission denied');
      t.equal(await created(metadata, 'a'), may);
      t.equal(await created(metadata, 'a', 'c'), may);
      t.equal(await created(metadata, 'a', 'd'), mayNot);
      t.equal(await created(metadata, 'd'), mayNot);
      t.equal(await created({}, 'a'), refused('InvalidArgument desc = etcdserver: user name is empty'));
      t.equal(await created({ token: 'bad' }, 'a'), refused('Unauthenticated desc = etcdserver: invalid auth token'));
      t.equal(
        await created({ token: 'bad' }, 'b', 'a'),
        refused('Unauthenticated desc = etcdserver: invalid auth token'),
      );
    },
    { since: '3.5' },
  );

  rule(
    'an open-ended watch requires read permission on all keys from its start key onward',
    async (setting) => {
      const { t, client, enable, addUser, login } = setting;
      await addUser('u', [READ, 'a'], [READ, 'z', '\0']);
      await enable();
      const watch = openStream(client.watch.Watch, await login('u'));
      t.teardown(() => watch.close());
      watch.ask({ create_request: { key: bytes('a'), range_end: bytes('\0') } });
      watch.ask({ create_request: { range_end: bytes('\0') } });
      watch.ask({ create_request: { key: bytes('z'), range_end: bytes('\0') } });
      watch.ask({ create_request: { key: bytes('a'), start_revision: -1 } });
      const answers = [await watch.next(), await watch.next(), await watch.next(), await watch.next()];
      t.strictSame(
        answers.map(({ canceled, watch_id }) => [canceled, clampInteger(watch_id)]),
        [
          [true, -1],
          [true, -1],
          [false, 0],
          [true, -1],
        ],
      );
      t.equal(answers[3]?.cancel_reason, 'etcdserver: mvcc: required revision has been compacted');
    },
    { since: '3.7' },
  );

  rule(
    'an existing watch keeps receiving events after its user loses the read permission',
    async ({ t, client, enable, addUser, login }) => {
      await addUser('u', [READ, 'a']);
      const asRoot = await enable();
      const watch = openStream(client.watch.Watch, await login('u'));
      t.teardown(() => watch.close());
      watch.ask({ create_request: { key: bytes('a') } });
      await watch.next();
      await client.auth.RoleRevokePermission({ role: 'u', key: bytes('a') }, asRoot);
      await client.kv.Put({ key: bytes('a'), value: bytes('1') }, asRoot);
      t.equal(text((await watch.next()).events[0]?.kv?.value), '1');
    },
  );

  // etcd requires root for a compaction since 3.6.9 (`v3rpc/key.go`). Users other than root may call Status only since
  // 3.7.
  rule(
    'MoveLeader, Compact and alarm changes require root, while any user may call Status and list alarms',
    async (setting) => {
      const { t, client, enable, addUser, login } = setting;
      const { maintenance, kv } = client;
      await addUser('u', [READWRITE, '\0', '\0']);
      const asRoot = await enable();
      const asUser = await login('u');
      const { GET, DEACTIVATE } = etcdserverpb.AlarmRequest.AlarmAction;
      for (const [as, user, root] of [
        [{}, noUser, noUser],
        [asUser, ok, denied],
        [withToken('bad'), badToken, badToken],
      ] as const) {
        t.equal(await refusal(maintenance.Status({}, as)), user);
        t.equal(await refusal(maintenance.Alarm({ action: GET }, as)), user);
        t.equal(await refusal(maintenance.Alarm({ action: DEACTIVATE }, as)), root);
        t.equal(await refusal(maintenance.MoveLeader({ targetID: 1 }, as)), root);
        t.equal(await refusal(kv.Compact({ revision: 1 }, as)), root);
      }
      const { header } = await kv.Put({ key: bytes('a') }, asRoot);
      t.equal(await refusal(kv.Compact({ revision: header?.revision ?? 0 }, asRoot)), ok);
    },
    { since: '3.7' },
  );

  rule(
    'MemberList requires an authenticated user, but not root',
    async ({ t, client: { cluster }, enable, addUser, login }) => {
      await addUser('u');
      await enable();
      const asUser = await login('u');
      t.equal(await refusal(cluster.MemberList({})), noUser);
      t.equal(await refusal(cluster.MemberList({}, asUser)), ok);
    },
    { since: '3.7' },
  );

  rule(
    'gRPC reflection, which only Flotilla serves, requires an authenticated user',
    async ({ t, client, server, enable, addUser, login }) => {
      await addUser('u');
      await enable();
      const channel = openChannel({ target: client.target });
      t.teardown(() => channel.close());
      async function* requests() {
        yield { list_services: '' };
      }
      for (const service of reflectionServices) {
        const list = async (as: Parameters<typeof client.cluster.MemberList>[1]): Promise<void> => {
          for await (const _ of connectService(channel, service).ServerReflectionInfo(requests(), as)) return;
        };
        const answers = [await refusal(list({})), await refusal(list(await login('u')))];
        t.match(answers, server.isOurs ? [noUser, ok] : [/^12 /, /^12 /]);
      }
    },
  );

  rule(
    'MemberAdd, MemberUpdate, MemberPromote and MemberRemove require root',
    async ({ t, client: { cluster }, enable, addUser, login }) => {
      await addUser('u', [READWRITE, '\0', '\0']);
      const asRoot = await enable();
      const asUser = await login('u');
      const calls = (as: Parameters<typeof cluster.MemberAdd>[1]): Promise<string>[] =>
        [
          cluster.MemberAdd({ peerURLs: ['http://127.0.0.1:1'], isLearner: true }, as),
          cluster.MemberUpdate({ ID: 1, peerURLs: ['http://127.0.0.1:1'] }, as),
          cluster.MemberPromote({ ID: 1 }, as),
          cluster.MemberRemove({ ID: 1 }, as),
        ].map(refusal);
      t.strictSame(await Promise.all(calls({})), [noUser, noUser, noUser, noUser]);
      t.strictSame(await Promise.all(calls(asUser)), [denied, denied, denied, denied]);
      t.equal(await refusal(cluster.MemberUpdate({ ID: 1, peerURLs: ['http://127.0.0.1:1'] }, asRoot)), notFound);
    },
  );

  rule(
    'RangeStream requires the same permissions as Range',
    async ({ t, client: { kv }, enable, addUser, login }) => {
      await addUser('u', [READ, 'a', 'c']);
      await enable();
      const asUser = await login('u');
      t.equal(await refusal(kv.RangeStream({ key: bytes('a'), range_end: bytes('c') }, asUser)), ok);
      t.equal(await refusal(kv.RangeStream({ key: bytes('a'), range_end: bytes('d') }, asUser)), denied);
      t.equal(await refusal(kv.RangeStream({ key: bytes('a') })), noUser);
    },
    { since: '3.7' },
  );

  rule(
    'Lock and Election calls require permission on the keys of the lock or election',
    async ({ t, client, enable, addUser, login }) => {
      const { lock, election } = client;
      await addUser('u', [READWRITE, 'mine/', 'mine0']);
      await enable();
      const asUser = await login('u');
      const name = bytes('mine');
      const { key } = await lock.Lock({ name }, asUser);
      t.equal(await refusal(lock.Unlock({ key }, asUser)), ok);
      const { leader } = await election.Campaign({ name, value: bytes('1') }, asUser);
      t.equal(await refusal(election.Proclaim({ leader: leader ?? {}, value: bytes('2') }, asUser)), ok);
      t.equal(text((await election.Leader({ name }, asUser)).kv?.value), '2');
      t.equal(await refusal(election.Resign({ leader: leader ?? {} }, asUser)), ok);
      for (const call of [
        () => lock.Lock({ name: bytes('other') }, asUser),
        () => lock.Unlock({ key: bytes('other/1') }, asUser),
        () => election.Campaign({ name: bytes('other') }, asUser),
        () => election.Leader({ name: bytes('other') }, asUser),
      ]) {
        t.match(await refusal(call()), /permission denied/);
      }
      for (const call of [
        () => lock.Lock({ name }),
        () => election.Campaign({ name }),
        () => election.Leader({ name }),
      ]) {
        t.match(await refusal(call()), /user name is empty/);
      }
    },
    { since: '3.5' },
  );

  rule(
    "Election.Observe requires read permission on the election's keys",
    async ({ t, client: { election }, enable, addUser, login }) => {
      await addUser('u', [READ, 'mine/', 'mine0']);
      await enable();
      t.match(await refusal(election.Observe({ name: bytes('other') }, await login('u'))), /permission denied/);
      t.match(await refusal(election.Observe({ name: bytes('mine') })), /user name is empty/);
    },
    { divergence: 'Observing an election whose keys one may not read' },
  );

  rule(
    'the JSON gateway accepts an auth token in the Authorization header, and maps auth errors to HTTP statuses',
    async ({ t, client: { target }, enable, addUser, login }) => {
      await addUser('u', [READ, 'a']);
      await enable();
      const { metadata } = await login('u');
      const ask = async (path: string, body: object, authorization?: string): Promise<readonly unknown[]> => {
        const headers = authorization === undefined ? {} : { authorization };
        const response = await fetch(`http://${target}/v3/${path}`, {
          method: 'POST',
          body: JSON.stringify(body),
          headers,
        });
        const { code, message } = (await response.json()) as { code?: number; message?: string };
        return [response.status, code, message];
      };
      const range = { key: Buffer.from('a').toString('base64') };
      const token = metadata['token'] ?? '';
      t.strictSame(await ask('kv/range', range, token), [200, undefined, undefined]);
      t.strictSame(await ask('kv/range', range, `Bearer ${token}`), [200, undefined, undefined]);
      t.strictSame(await ask('kv/range', range), [400, 3, 'etcdserver: user name is empty']);
      t.strictSame(await ask('kv/put', range, token), [403, 7, 'etcdserver: permission denied']);
      t.strictSame(await ask('kv/range', range, 'bad'), [401, 16, 'etcdserver: invalid auth token']);
      t.strictSame(await ask('maintenance/hashkv', {}, token), [403, 7, 'etcdserver: permission denied']);
      t.strictSame(await ask('auth/authenticate', { name: 'u', password: 'u' }), [200, undefined, undefined]);
    },
    { since: '3.7' },
  );

  rule(
    'HashKV, Hash, Snapshot and Defragment require root',
    async ({ t, client: { maintenance }, enable, addUser, login }) => {
      await addUser('u', [READWRITE, '\0', '\0']);
      const asRoot = await enable();
      for (const [as, answer] of [
        [{}, noUser],
        [await login('u'), denied],
        [asRoot, ok],
      ] as const) {
        t.equal(await refusal(maintenance.HashKV({}, as)), answer);
        t.equal(await refusal(maintenance.Hash({}, as)), answer);
        t.equal(await refusal(maintenance.Snapshot({}, as)), answer);
        t.equal(await refusal(maintenance.Defragment({}, as)), answer);
      }
    },
    { since: '3.5' },
  );
});
