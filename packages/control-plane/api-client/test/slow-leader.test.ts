/**
 * Tests leader election on a slow machine. A leader whose lease expires keeps its term, unless another candidate has
 * led in the meantime.
 */
import { configMaps, leases } from '@flotilla/api';
import { type ApiClient, type LeaderElectorOptions, createMemoryServer } from '@flotilla/api-client';
import { createManualClock, markHandled, sleep } from '@flotilla/base';
import t, { type Test } from 'tap';
import { type Candidate, configMap, startCandidate } from './support/candidates.ts';

const election = 'kube-test';
const fenced = { name: 'ApiError', reason: 'LeaderFenced' };
const leaseName = { namespace: 'kube-system', name: election };

function setUp(t: Test) {
  const clock = createManualClock();
  const server = createMemoryServer({ clock });
  const candidates: Candidate[] = [];
  t.teardown(async () => {
    for (const { stop } of candidates) stop.abort();
    await clock.advance(2000);
    await Promise.all(candidates.map(({ running }) => running));
  });
  const start = async (identity: string, options: Partial<LeaderElectorOptions> = {}): Promise<Candidate> => {
    const candidate = startCandidate(clock, { client: server.client(), identity, endsTermOnExpiry: false, ...options });
    candidates.push(candidate);
    await clock.advance(10);
    return candidate;
  };
  /**
   * Creates a client that records the lease TTLs that it requests. While `link.isCut` is true, its requests for a new
   * lease fail.
   */
  const observedClient = () => {
    const [client, { elections }] = [server.client(), server];
    const link = { isCut: false, grants: [] as number[] };
    const grant: typeof elections.grant = (ttlSeconds, options) => {
      if (link.isCut) return Promise.reject(new Error('the connection was reset'));
      link.grants.push(ttlSeconds);
      return elections.grant(ttlSeconds, options);
    };
    return { link, client: { ...client, transport: { ...client.transport, elections: { ...elections, grant } } } };
  };
  return { clock, server, start, observedClient };
}

function termClient({ terms }: Candidate): ApiClient {
  if (!terms[0]) throw new Error('the candidate has never led');
  return terms[0].client;
}

/** Starts a write that the test awaits later. A failure in the meantime does not count as an unhandled rejection. */
function write(client: ApiClient, name: string): Promise<unknown> {
  const written = client.resource(configMaps).create(configMap(name));
  markHandled(written);
  return written;
}

t.test(
  'a leader whose lease expired continues its term with a new fencing token if there is no other candidate',
  async (t) => {
    const { clock, server, start } = setUp(t);
    const a = await start('a');
    const client = termClient(a);
    const oldFence = { key: client.fence?.key ?? Buffer.of(), createRevision: client.fence?.createRevision ?? 0 };
    server.elections.expireLease(election);
    const batching = client.withBatchedWrites();
    const writes = [write(client, 'alone'), write(batching, 'first'), write(batching, 'second')];
    await clock.advance(10);
    await t.resolves(Promise.all(writes), 'the writes that met the old fence were sent again');
    t.match(a, { terms: { length: 1, 0: { signal: { aborted: false } } }, elector: { isLeader: true } });
    t.ok((client.fence?.createRevision ?? 0) > oldFence.createRevision);
    await t.rejects(write(server.client().withFence(oldFence), 'late'), fenced);

    server.elections.expireLease(election);
    await clock.advance(60_000);
    t.match([a.terms.length, server.elections.leader(election)], [1, 'a'], 'an idle leader notices an expiry too');
  },
);

t.test(
  "a leader's term ends and its paused writes fail if another candidate led briefly while its lease was expired",
  async (t) => {
    const rivals = {
      'the other candidate used fencing and never wrote the Lease object': async ({
        server: { elections },
      }: ReturnType<typeof setUp>) => {
        const { lease } = await elections.grant(5, {});
        await elections.campaign({ name: election, identity: 'rival', lease }, {});
        await elections.revoke(lease, {});
      },
      'the other candidate used only the Lease object, without fencing': async ({
        server,
      }: ReturnType<typeof setUp>) => {
        const lock = server.client().resource(leases);
        const held = await lock.get(leaseName);
        await lock.update({ ...held, spec: { holderIdentity: '', leaseTransitions: 1 } });
      },
    };
    for (const [kind, leadBriefly] of Object.entries(rivals)) {
      await t.test(kind, async (t) => {
        const setting = setUp(t);
        const { clock, server, start, observedClient } = setting;
        const { link, client } = observedClient();
        const a = await start('a', { client });
        link.isCut = true;
        server.elections.expireLease(election);
        const held = write(termClient(a), 'decided-before-the-rival');
        await clock.advance(10);
        t.equal(a.elector.isLeader, false, 'it does not claim to lead while it campaigns');
        await leadBriefly(setting);
        link.isCut = false;
        await clock.advance(2000);
        await t.rejects(held, fenced);
        t.same(
          a.terms.map(({ signal }) => signal.aborted),
          [true, false],
        );
      });
    }
  },
);

t.test(
  'a leader whose lease expired ends its term if it cannot campaign again within one lease duration',
  async (t) => {
    const { clock, server, start, observedClient } = setUp(t);
    const { link, client } = observedClient();
    const a = await start('a', { client });
    link.isCut = true;
    server.elections.expireLease(election);
    const held = write(termClient(a), 'held');
    await clock.advance(4900);
    t.equal(a.terms[0]?.signal.aborted, false);
    await clock.advance(200);
    t.equal(a.terms[0]?.signal.aborted, true);
    await t.rejects(held, fenced);
  },
);

t.test("by default, a cut-off leader's signal ends a sixth of the TTL before its lease can expire", async (t) => {
  const { clock, server, start } = setUp(t);
  const client = server.client();
  const keepAlive: typeof server.elections.keepAlive = async function* (_lease, _ticks, { signal }) {
    yield* await sleep(clock, Infinity, signal).then(() => []);
  };
  const silent = { ...client, transport: { ...client.transport, elections: { ...server.elections, keepAlive } } };
  const a = await start('a', { client: silent, ttlSeconds: 12, endsTermOnExpiry: undefined });
  await clock.advance(9900);
  t.equal(a.terms[0]?.signal.aborted, false);
  await clock.advance(200);
  t.equal(a.terms[0]?.signal.aborted, true);
});

t.test("with endsTermOnExpiry, the elector ends the leader's term as soon as its lease expires", async (t) => {
  const { clock, server, start } = setUp(t);
  const a = await start('a', { endsTermOnExpiry: true });
  server.elections.expireLease(election);
  await clock.advance(2000);
  t.equal(a.terms[0]?.signal.aborted, true);
});

t.test(
  'a leader that fails to renew the Lease object in time keeps its term, and its standby does not take over',
  async (t) => {
    const { clock, server, start } = setUp(t);
    const [a, b] = [await start('a'), await start('b')];
    server.intercept = ({ verb }) => {
      if (verb === 'update' && a.elector.isLeader) throw new Error('too slow');
    };
    await clock.advance(60_000);
    t.same([a.terms.length, b.terms.length, a.elector.isLeader], [1, 0, true]);
  },
);

t.test('a sole replica remains the leader while its Lease object cannot be written for 50 s', async (t) => {
  const { clock, server, start } = setUp(t);
  const a = await start('a', { replication: { isSoleReplica: () => true } });
  server.intercept = ({ verb }) => {
    if (verb === 'update') throw new Error('too slow');
  };
  // The first renewal is due within 24 s, so after 74 s the renewals have been failing for at least 50 s.
  await clock.advance(74_000);
  t.ok(a.elector.isLeader);
  const { spec } = await server.client().resource(leases).get(leaseName);
  t.equal(spec?.leaseDurationSeconds, 90, 'a candidate without a fence waits for at least as long');
});

t.test(
  'the elector requests a 90 s lease for a sole replica, and switches to a short lease when a second replica appears',
  async (t) => {
    const { clock, start, observedClient } = setUp(t);
    const { link, client } = observedClient();
    let isSole = true;
    const a = await start('a', { client, replication: { isSoleReplica: () => isSole } });
    await clock.advance(100_000);
    t.same(link.grants, [90]);
    isSole = false;
    await clock.advance(2200);
    t.same(link.grants, [90, 5]);
    t.same([a.terms.length, a.elector.isLeader], [1, true]);
  },
);

t.test(
  'without fencing tokens, a sole replica holds a 90 s Lease, and starts a new term with a 5 s Lease when a second replica appears',
  async (t) => {
    const { clock, server, start } = setUp(t);
    const seconds = async () => (await server.client().resource(leases).get(leaseName)).spec?.leaseDurationSeconds;
    let isSole = true;
    const replication = { isSoleReplica: () => isSole };
    const a = await start('a', { client: server.client({ elections: false }), replication });
    t.equal(await seconds(), 90);
    isSole = false;
    await clock.advance(2200);
    t.same([await seconds(), a.terms.length], [5, 2]);
  },
);

t.test(
  'a restarted replica takes over from a dead leader immediately only if the two have the same identity',
  async (t) => {
    for (const [dead, takesOver] of [
      ['a', true],
      ['b', false],
    ] as const) {
      const { server, start } = setUp(t);
      const { lease } = await server.elections.grant(90, {});
      await server.elections.campaign({ name: election, identity: dead, lease }, {});
      const a = await start('a', { replication: { isSoleReplica: () => true } });
      t.equal(a.elector.isLeader, takesOver, `the dead leader is ${dead}`);
    }
  },
);

t.test('two live candidates with the same identity do not keep deposing each other', async (t) => {
  const { clock, start } = setUp(t);
  const replication = { isSoleReplica: () => false };
  const [first, second] = [await start('a', { replication }), await start('a', { replication })];
  await clock.advance(60_000);
  t.same(
    [first.terms.length, first.elector.isLeader, second.terms.length, second.elector.isLeader],
    [1, false, 1, true],
  );
});

t.test(
  'the elector requests longer leases while the server responds too slowly, and a short lease again once the server is fast',
  async (t) => {
    const { clock, server, start, observedClient } = setUp(t);
    const { link, client } = observedClient();
    let delayMs = 5_000;
    const { elections } = client.transport;
    const slowElections: typeof elections = {
      ...elections,
      async grant(ttlSeconds, options) {
        await sleep(clock, delayMs, options.signal);
        return elections.grant(ttlSeconds, options);
      },
      async *keepAlive(lease, ticks, options) {
        for await (const remaining of server.elections.keepAlive(lease, ticks, options)) {
          await sleep(clock, delayMs, options.signal);
          yield remaining;
        }
      },
    };
    const slowClient = { ...client, transport: { ...client.transport, elections: slowElections } };
    await start('a', { client: slowClient, ttlSeconds: 6, replication: { isSoleReplica: () => false } });
    await clock.advance(200_000);
    t.strictSame(link.grants.splice(0), [6, 6, 12, 24]);
    delayMs = 0;
    await clock.advance(290_000);
    t.strictSame(link.grants, []);
    await clock.advance(30_000);
    t.strictSame(link.grants, [6]);
  },
);

for (const [name, isKept] of [
  ['kube-scheduler', true],
  [election, false],
] as const) {
  t.test(
    `the leader of ${name} ${isKept ? 'keeps' : 'loses'} its term if its keep-alives are answered late`,
    async (t) => {
      const { clock, server, start } = setUp(t);
      const client = server.client();
      // Each response arrives three keep-alives late, which is 6 s.
      let heldBack = 0;
      const keepAlive: typeof server.elections.keepAlive = async function* (lease, ticks, options) {
        for await (const remaining of server.elections.keepAlive(lease, ticks, options)) {
          if (++heldBack > 3) yield remaining;
        }
      };
      const slow = { ...client, transport: { ...client.transport, elections: { ...server.elections, keepAlive } } };
      const [a, b] = [await start('a', { name, client: slow, ttlSeconds: 6 }), await start('b', { name })];
      await clock.advance(30_000);
      t.same([a.elector.isLeader, b.elector.isLeader], [isKept, !isKept]);
    },
  );

  t.test(
    `the leader of ${name} ${isKept ? 'keeps' : 'loses'} its term if its Lease object cannot be written for 55 s`,
    async (t) => {
      const { clock, server, start } = setUp(t);
      const [a, b] = [await start('a', { name }), await start('b', { name })];
      const failsUntilMs = clock.monotonicMs() + 55_000;
      server.intercept = ({ verb }) => {
        if (verb === 'update' && clock.monotonicMs() < failsUntilMs) throw new Error('too slow');
      };
      await clock.advance(120_000);
      t.same([a.elector.isLeader, b.elector.isLeader], [isKept, !isKept]);
    },
  );
}
