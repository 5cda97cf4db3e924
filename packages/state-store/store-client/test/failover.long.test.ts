/** Tests the etcd client's failover and retries against real etcd members and faulty peers. */
import { errorCodeOf, silentLogger, systemClock } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import { type EtcdClient, createEtcdClient } from '@flotilla/store-client';
import t from 'tap';
import { type EtcdMember, startEtcd } from './support/etcd-process.ts';
import { listenMute, listenRelay } from './support/faulty-peers.ts';

void t.test('the etcd client skips an endpoint that refuses connections, for both reads and writes', async (t) => {
  const cluster = await startEtcd(1);
  t.teardown(cluster.close);
  // Start once at each endpoint, so that one of the two clients tries the dead endpoint first.
  for (const start of [0, 0.9]) {
    const client = createEtcdClient({
      endpoints: ['127.0.0.1:1', ...cluster.endpoints],
      randomness: { next: () => start, bytes: (length) => new Uint8Array(length) },
    });
    t.teardown(client.close);
    await client.kv.put({ key: 'k', value: 'v' });
    t.equal((await client.kv.range({ key: 'k' })).count, 1);
  }
});

void t.test(
  'with all endpoints down, the etcd client retries until the timeout, and reads and writes fail with ETCD_UNAVAILABLE',
  async (t) => {
    for (const kind of ['range', 'put'] as const) {
      const dead = deadClient((failures) => {
        if (failures === 6) dead.pass(callMs);
      });
      t.teardown(dead.client.close);
      const call: Promise<unknown> = dead.client.kv[kind]({ key: 'k' });
      await t.rejects(call, { code: 'ETCD_UNAVAILABLE' });
      t.equal(dead.failures(), 6, `${kind}: while there is time another attempt is made, and none after it`);
    }
  },
);

void t.test(
  'a write that is canceled between two attempts fails with ETCD_CANCELLED, not with an unknown outcome',
  async (t) => {
    const cancel = new AbortController();
    const dead = deadClient((failures) => {
      // After both endpoints have failed twice, the client backs off. Cancel the call during that pause.
      if (failures === 4) setImmediate(() => cancel.abort());
    });
    t.teardown(dead.client.close);
    await t.rejects(dead.client.kv.put({ key: 'k' }, { signal: cancel.signal }), { code: 'ETCD_CANCELLED' });
    t.equal(dead.failures(), 4);
  },
);

void t.test(
  'a write fails with ETCD_TIMEOUT rather than an unknown outcome if the endpoint accepts the connection but never completes the HTTP/2 handshake',
  async (t) => {
    const mute = await listenMute();
    t.teardown(mute.close);
    const client = createEtcdClient({ endpoints: [mute.endpoint] });
    t.teardown(client.close);
    // The client knows that the write was never sent, because gRPC opens no stream before it has received the peer's
    // first SETTINGS frame.
    await t.rejects(client.kv.put({ key: 'k' }, { timeoutMs: 200 }), { code: 'ETCD_TIMEOUT' });
  },
);

void t.test(
  "the etcd client's reads, writes and watches skip a peer that accepts the connection but never responds",
  async (t) => {
    const mute = await listenMute();
    t.teardown(mute.close);
    const cluster = await startEtcd(1);
    t.teardown(cluster.close);
    const fromMute = (): EtcdClient => {
      const endpoints = [mute.endpoint, ...cluster.endpoints];
      // Use very long timeouts, so that only the connect timeout can make the client skip the silent peer.
      const client = createEtcdClient({
        endpoints,
        randomness: firstChoice,
        timeoutMs: callMs,
        attemptTimeoutMs: callMs,
      });
      t.teardown(client.close);
      return client;
    };
    await fromMute().kv.put({ key: 'k', value: 'v' });
    t.equal((await fromMute().kv.range({ key: 'k' })).count, 1);
    for await (const { type } of fromMute().watch({ key: 'k' })) {
      t.equal(type, 'created');
      break;
    }
  },
);

void t.test('a write whose connection breaks after it was sent fails with ETCD_UNKNOWN_OUTCOME', async (t) => {
  const cluster = await startEtcd(1);
  t.teardown(cluster.close);
  const member = cluster.members[0] as EtcdMember;
  const relay = await listenRelay(member.endpoint);
  t.teardown(relay.close);
  const client = createEtcdClient({ endpoints: [relay.endpoint] });
  t.teardown(client.close);
  const observer = createEtcdClient({ endpoints: [member.endpoint] });
  t.teardown(observer.close);
  await client.kv.put({ key: 'k', value: '1' });
  relay.holdAnswers();
  const put = client.kv.put({ key: 'k', value: '2' }, { timeoutMs: callMs });
  // Wait until a second client sees the write. Bytes that etcd sends to the relay would not prove that it has applied
  // the write, because they can be HTTP/2 control frames.
  await until(async () => (await observer.kv.range({ key: 'k' })).kvs[0]?.version !== 1);
  relay.cut();
  await t.rejects(put, { code: 'ETCD_UNKNOWN_OUTCOME' });
  const { kvs } = await client.kv.range({ key: 'k' });
  t.equal(Buffer.from(kvs[0]?.value ?? []).toString(), '2', 'the write was applied although the call failed');
  t.equal(kvs[0]?.version, 2, 'the client did not repeat the write');
});

void t.test('the etcd client fails over between the members of a three-member cluster', async (t) => {
  const cluster = await startEtcd(3);
  t.teardown(cluster.close);

  await t.test("the etcd client's reads and writes continue when the member in use is killed", async (t) => {
    const client = createEtcdClient({ endpoints: cluster.endpoints, randomness: firstChoice });
    t.teardown(client.close);
    await client.kv.put({ key: 'count', value: '0' });
    const inUse = cluster.members[0] as EtcdMember;
    await inUse.kill();
    t.equal((await client.kv.range({ key: 'count' })).count, 1);
    await client.kv.put({ key: 'count', value: '1' });
    await inUse.start();
  });

  await t.test('the etcd client retries a read on another member when the member in use hangs', async (t) => {
    const client = createEtcdClient({
      endpoints: cluster.endpoints,
      randomness: firstChoice,
      attemptTimeoutMs: 1000,
      timeoutMs: callMs,
    });
    t.teardown(client.close);
    await client.kv.put({ key: 'hang', value: '0' });
    const inUse = cluster.members[0] as EtcdMember;
    t.teardown(() => inUse.thaw());
    await inUse.freeze();
    t.equal((await client.kv.range({ key: 'hang' })).count, 1);
  });

  await t.test(
    'the etcd client loses no acknowledged write while each member is killed and restarted in turn',
    async (t) => {
      const client = createEtcdClient({ endpoints: cluster.endpoints, timeoutMs: callMs });
      t.teardown(client.close);
      const acknowledged = new Set<number>();
      const failures: unknown[] = [];
      const end = new AbortController();
      const writing = (async () => {
        for (let i = 0; !end.signal.aborted; i++) {
          await client.kv.put({ key: `w/${i}`, value: 'x' }).then(
            () => acknowledged.add(i),
            (error: unknown) => failures.push(errorCodeOf(error)),
          );
        }
      })();
      t.teardown(() => end.abort());
      for (const member of cluster.members) {
        const before = acknowledged.size;
        await member.kill();
        await until(() => acknowledged.size > before + 20);
        await member.start();
      }
      end.abort();
      await writing;
      t.same(
        failures.filter((code) => code !== 'ETCD_UNKNOWN_OUTCOME'),
        [],
        'what failed may have happened',
      );
      const { kvs } = await client.kv.range({ key: 'w/', rangeEnd: 'w0', keysOnly: true });
      const present = new Set(kvs.map(({ key }) => Number(Buffer.from(key).toString().slice(2))));
      t.same(
        [...acknowledged].filter((i) => !present.has(i)),
        [],
      );
    },
  );
});

const firstChoice = { next: () => 0, bytes: (length: number) => new Uint8Array(length) };

/** A timeout in milliseconds that is long enough never to fire, even on a busy machine. */
const callMs = 300_000;

/** Returns a client whose two endpoints both refuse connections. `pass` advances the client's clock. */
function deadClient(onFailure: (failures: number) => void) {
  let failures = 0;
  let passedMs = 0;
  const client = createEtcdClient({
    endpoints: ['127.0.0.1:1', '127.0.0.1:2'],
    timeoutMs: callMs,
    attemptTimeoutMs: callMs,
    clock: { ...systemClock, monotonicMs: () => systemClock.monotonicMs() + passedMs },
    // The client logs each failed attempt at info level, which lets the test count them.
    logger: { ...silentLogger, info: () => onFailure(++failures) },
  });
  return { client, failures: () => failures, pass: (ms: number) => void (passedMs += ms) };
}

void t.test(
  'an etcd client that prefers its first endpoint (prefersFirst) never fails over to an endpoint of another cluster',
  async (t) => {
    const [own, other] = await Promise.all([startEtcd(1), startEtcd(1)]);
    const client = createEtcdClient({ endpoints: [...own.endpoints, ...other.endpoints], prefersFirst: true });
    const observer = createEtcdClient({ endpoints: other.endpoints });
    for (const { close } of [own, other, client, observer]) t.teardown(close);
    await client.kv.put({ key: 'own' });
    await own.members[0]?.kill();
    await t.rejects(client.kv.range({ key: 'own' }, { timeoutMs: 500 }), { code: /^ETCD_/ });
    await t.rejects(client.kv.put({ key: 'stray' }, { timeoutMs: 500 }), { code: /^ETCD_/ });
    t.equal((await observer.kv.range({ key: 'stray' })).count, 0);
    await own.members[0]?.start();
    t.equal((await client.kv.range({ key: 'own' })).count, 1);
  },
);
