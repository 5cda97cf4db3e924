/** Tests the decisions of the store's client that need no server. test/integration/store-client/ has the others. */
import { createManualClock, silentLogger, sleep } from '@flotilla/base';
import type { EtcdClient, KeepAliveOptions } from '@flotilla/store-client';
import t from 'tap';
import type { Connection } from '../dist/store/connection.js';
import { Connectivity } from '../dist/store/connectivity.js';
import { createRootKeys } from '../dist/store/keys.js';
import { openSession } from '../dist/store/session.js';
import { resolveSettings } from '../dist/store/client/settings.js';

/** Opens a session with a TTL of 10 s, whose grant is sent at 0 s and confirmed at 2 s. */
async function openSlowSession() {
  const clock = createManualClock();
  const state = { blockedMs: 0, keeper: {} as KeepAliveOptions };
  const lease = {
    grant: () => sleep(clock, 2000).then(() => ({ id: 1n, ttlSeconds: 10 })),
    keepAlive(_: bigint, options: KeepAliveOptions) {
      state.keeper = options;
      return { ended: new Promise(() => undefined) };
    },
  };
  const opening = openSession(
    {
      etcd: { lease } as unknown as EtcdClient,
      clock: { ...clock, monotonicMs: () => clock.monotonicMs() + state.blockedMs },
      logger: silentLogger,
      connectivity: new Connectivity(silentLogger),
      timeoutMs: 1,
      closed: new AbortController().signal,
      sessions: new Set(),
    },
    { ttlSeconds: 10 },
  );
  await clock.advance(2000);
  return { clock, state, ...(await opening) };
}

t.test('a session ends nine tenths of its TTL after its last confirmed grant or renewal was sent', async (t) => {
  for (const sentMs of [0, 4000]) {
    const { clock, state, session } = await openSlowSession();
    const { signal } = session;
    await clock.advance(3000);
    if (sentMs > 0) state.keeper.onRenewed?.(sentMs);
    await clock.advance(sentMs + 8999 - clock.monotonicMs());
    t.notOk(signal.aborted);
    await clock.advance(1);
    t.match(signal.reason, { code: 'ETCD_SESSION_LOST' });
  }
});

t.test('a holder that has blocked the event loop past its deadline sees the loss before any timer fires', async (t) => {
  const { state, session } = await openSlowSession();
  state.blockedMs = 7000;
  t.ok(session.signal.aborted);
});

t.test('connect refuses options that would reach the wrong store or drop TLS', (t) => {
  const env = { FLOTILLA_STORE_ENDPOINTS: 'a:1,b:2' };
  const ca = '-----BEGIN CERTIFICATE-----';
  const cases: readonly [object, NodeJS.ProcessEnv, RegExp][] = [
    [{}, {}, /flotilla endpoints/],
    [{ hosts: ['c:3'] }, env, /hosts: there is no such option/],
    [{ tls: { ca, servername: 'a' } }, env, /tls.servername: there is no/],
    [{ login: { username: 'a' } }, env, /login.username: there is no/],
    [{ endpoints: 'c:3' }, env, /must be an array/],
    [{ timeoutMs: NaN }, env, /timeoutMs must be/],
    [{ tls: { ca: 'ca.crt' } }, env, /tls.ca must be the content/],
    [{ tls: { ca, cert: ca } }, env, /tls.key must be/],
    [{ tls: { ca }, endpoints: ['http://c:3'] }, env, /cannot be used with TLS/],
    [
      {},
      { ...env, FLOTILLA_STORE_CACERT: '/missing' },
      /FLOTILLA_STORE_CACERT: ENOENT.*eval "\$\(flotilla endpoints\)"/,
    ],
  ];
  for (const [options, variables, message] of cases) t.throws(() => resolveSettings(options, variables), message);
  t.strictSame(resolveSettings({}, env).endpoints, ['a:1', 'b:2']);
  t.equal(resolveSettings({ endpoints: ['c:3'] }, { FLOTILLA_STORE_CACERT: '/missing' }).tls, undefined);
  t.end();
});

t.test('put refuses options that would leave a key permanent by mistake', async (t) => {
  const { clock, session } = await openSlowSession();
  const write = () => Promise.resolve({ header: { revision: 1 }, succeeded: true });
  const connection = { etcd: { kv: { put: write, txn: write } }, clock, closed: new AbortController().signal };
  const keys = createRootKeys(connection as unknown as Connection);
  const invalid = { code: 'ETCD_INVALID_ARGUMENT', message: /expected \{ session/ };
  const mistakes: readonly object[] = [session, { ttl: 5 }, { lease: session.leaseId }];
  for (const options of mistakes) {
    await t.rejects(keys.put('key', '', options), invalid);
    await t.rejects(
      keys.transact((tx) => tx.put('key', '', options)),
      invalid,
    );
  }
  await t.resolves(keys.put('key', '', { session, signal: session.signal }));
});
