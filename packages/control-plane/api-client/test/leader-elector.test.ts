/** Tests the leader elector against the in-memory API server, with fenced elections and with plain Lease objects. */
import { configMaps, leases } from '@flotilla/api';
import { type LeaderTerm, createInformerFactory, createMemoryServer, isLeaderFenced } from '@flotilla/api-client';
import { createManualClock, createTaskGroup, sleep } from '@flotilla/base';
import t from 'tap';
import { type Candidate, aborted, configMap, startCandidate } from './support/candidates.ts';

t.test(
  "a standby takes over when the leader loses its lease, and the old leader's writes are then rejected",
  async (t) => {
    const clock = createManualClock();
    const server = createMemoryServer({ clock });
    const a = startCandidate(clock, { client: server.client(), identity: 'a' });
    await clock.advance(10);
    const b = startCandidate(clock, { client: server.client(), identity: 'b' });
    await clock.advance(30_000);
    t.same([a.elector.isLeader, b.elector.isLeader], [true, false], 'keep-alives hold the lead');

    const [first] = a.terms;
    await first?.client.resource(configMaps).create(configMap('by-a'));
    const lastOfA = server.history.revision;
    server.elections.deposeLeader('kube-test');
    await clock.advance(10);
    const [second] = b.terms;
    t.equal(b.elector.isLeader, true);
    t.ok((second?.fence?.createRevision ?? 0) < lastOfA, 'b joined the line before a wrote');
    t.ok((second?.electedRevision ?? 0) > lastOfA, 'and still waits for all that a wrote');
    const late = async () => await first?.client.resource(configMaps).create(configMap('late'));
    await t.rejects(late, /no longer leads the election/);

    await clock.advance(10_000);
    t.equal(first?.signal.aborted, true);
    t.equal(a.elector.isLeader, false, 'a stands in the line again');
    for (const { stop, running } of [a, b]) {
      stop.abort();
      await clock.advance(10);
      await running;
    }
    t.equal(clock.pending, 0, 'no timer is left');
  },
);

t.test(
  "the elector ends the term and campaigns again when one of the term's writes is rejected by fencing",
  async (t) => {
    const clock = createManualClock();
    const server = createMemoryServer({ clock });
    const terms: LeaderTerm[] = [];
    const a = startCandidate(clock, {
      client: server.client(),
      identity: 'a',
      async onStartedLeading(term) {
        terms.push(term);
        if (terms.length > 1) return await aborted(term.signal);
        server.elections.deposeLeader('kube-test');
        await term.client.resource(configMaps).create(configMap('late'));
      },
    });
    await clock.advance(5000);
    t.equal(terms.length, 2, 'it campaigned again');
    t.equal(terms[0]?.signal.aborted, true);
    a.stop.abort();
    await a.running;
  },
);

t.test(
  'the elector releases the leadership and rejects if onStartedLeading fails with an error other than LeaderFenced',
  async (t) => {
    const clock = createManualClock();
    const server = createMemoryServer({ clock });
    const a = startCandidate(clock, {
      client: server.client(),
      identity: 'a',
      onStartedLeading: () => Promise.reject(new Error('broken')),
    });
    await t.rejects(a.running, /broken/);
    t.equal(server.elections.leader('kube-test'), undefined);
  },
);

t.test("the election's Lease object names the current leader and counts leadership transitions", async (t) => {
  const clock = createManualClock();
  const server = createMemoryServer({ clock });
  const spec = async () =>
    (await server.client().resource(leases).get({ namespace: 'kube-system', name: 'kube-test' })).spec;
  const a = startCandidate(clock, { client: server.client(), identity: 'a' });
  await clock.advance(24_000);
  const held = await spec();
  t.match(held, { holderIdentity: 'a', leaseDurationSeconds: 45, leaseTransitions: 0 });
  t.ok((held?.renewTime ?? '') > (held?.acquireTime ?? ''), 'it is renewed');
  const b = startCandidate(clock, { client: server.client(), identity: 'b' });
  a.stop.abort();
  await clock.advance(6000);
  await a.running;
  t.match(await spec(), { holderIdentity: 'b', leaseTransitions: 1 });
  b.stop.abort();
  await b.running;
});

t.test('a leader keeps its term when its keep-alive stream repeatedly breaks and is reopened', async (t) => {
  const clock = createManualClock();
  const server = createMemoryServer({ clock });
  const client = server.client();
  const { elections } = server;
  let broken = true;
  const keepAlive: typeof elections.keepAlive = async function* (...call) {
    for await (const ttl of elections.keepAlive(...call)) {
      yield ttl;
      if (broken) throw new Error('the connection was reset');
    }
  };
  const flaky = { ...client, transport: { ...client.transport, elections: { ...elections, keepAlive } } };
  const a = startCandidate(clock, { client: flaky, identity: 'a' });
  await clock.advance(60_000);
  t.equal(a.terms.length, 1);
  broken = false;
  a.stop.abort();
  await a.running;
});

t.test(
  'the leader elector revokes a lease that was granted too late to use, so that the lease does not delay the next election attempt',
  async (t) => {
    const clock = createManualClock();
    const server = createMemoryServer({ clock });
    const client = server.client();
    const { elections } = server;
    let firstLease: bigint | undefined;
    // The server takes almost a whole TTL to grant the first lease, and then never responds to that lease's keep-alives.
    const slow: typeof elections = {
      ...elections,
      async grant(ttlSeconds, options) {
        if (firstLease === undefined) await sleep(clock, 4_900, options.signal);
        const granted = await elections.grant(ttlSeconds, options);
        firstLease ??= granted.lease;
        return granted;
      },
      async *keepAlive(lease, ticks, options) {
        if (lease !== firstLease) yield* elections.keepAlive(lease, ticks, options);
      },
    };
    const a = startCandidate(clock, {
      client: { ...client, transport: { ...client.transport, elections: slow } },
      identity: 'a',
    });
    await clock.advance(6_500);
    t.equal(a.elector.isLeader, true, 'the first lease would live until 9.9 s');
    a.stop.abort();
    await a.running;
  },
);

t.test(
  "if the server has no election service, candidates elect a leader with a plain Lease, and each measures the Lease's expiry on its own clock",
  async (t) => {
    const clock = createManualClock();
    const server = createMemoryServer({ clock });
    const plain = () => server.client({ elections: false });
    const a = startCandidate(clock, { client: plain(), identity: 'a' });
    await clock.advance(2000);
    const b = startCandidate(clock, { client: plain(), identity: 'b' });
    await clock.advance(30_000);
    t.same([a.elector.isLeader, b.elector.isLeader], [true, false]);

    const blockA = { identity: 'a' };
    server.intercept = ({ verb, body }) => {
      const lease = body as { spec?: { holderIdentity?: string } } | undefined;
      const holder = lease?.spec?.holderIdentity;
      const isReleaseByA = holder === '' && b.terms.length === 0;
      if (verb === 'update' && (holder === blockA.identity || isReleaseByA)) throw new Error('a is cut off');
    };
    await clock.advance(4000);
    t.equal(a.elector.isLeader, false, 'a steps down before b may take over');
    t.equal(b.elector.isLeader, false);
    await clock.advance(8000);
    t.equal(b.elector.isLeader, true);
    b.stop.abort();
    await clock.advance(10);
    await b.running;
    const lease = await plain().resource(leases).get({ namespace: 'kube-system', name: 'kube-test' });
    t.equal(lease.spec?.holderIdentity, '', 'it was released');
    blockA.identity = 'nobody';
    await clock.advance(3000);
    t.equal(a.elector.isLeader, true, 'and taken at once');
    a.stop.abort();
    await clock.advance(10);
    await a.running;
  },
);

t.test(
  'a candidate that uses fencing tokens and a candidate that uses only the plain Lease object are never leader at the same time',
  async (t) => {
    const clock = createManualClock();
    const server = createMemoryServer({ clock });
    const stop = async (candidate: Candidate): Promise<void> => {
      candidate.stop.abort();
      await clock.advance(10);
      await candidate.running;
    };
    let cutOff = 'nobody';
    server.intercept = ({ verb, body }) => {
      if (verb === 'update' && JSON.stringify(body).includes(`"holderIdentity":"${cutOff}"`))
        throw new Error('cut off');
    };
    const plain = startCandidate(clock, { client: server.client({ elections: false }), identity: 'plain' });
    await clock.advance(10);
    const fenced = startCandidate(clock, { client: server.client(), identity: 'fenced' });
    const leadersDuring = async (seconds: number): Promise<readonly string[]> => {
      const seen = new Set<string>();
      for (let step = 0; step < seconds * 4; step++) {
        await clock.advance(250);
        seen.add([plain.elector.isLeader && 'plain', fenced.elector.isLeader && 'fenced'].filter(Boolean).join('+'));
      }
      return [...seen];
    };
    t.same(await leadersDuring(30), ['plain']);
    t.equal(server.elections.leader('kube-test'), undefined, 'a candidacy would block the writes of the same user');

    cutOff = 'plain';
    t.same(await leadersDuring(12), ['plain', '', 'fenced']);
    cutOff = 'nobody';
    t.same(await leadersDuring(60), ['fenced']);

    cutOff = 'fenced';
    t.same(await leadersDuring(60), ['fenced', '', 'plain']);
    t.equal(server.elections.leader('kube-test'), undefined);
    await stop(fenced);
    await stop(plain);
    t.equal(clock.pending, 0, 'no timer is left');
  },
);

t.test(
  "a new leader's caches contain all writes of earlier leaders once they have reached electedRevision",
  async (t) => {
    const clock = createManualClock();
    const server = createMemoryServer({ clock });
    const standby = server.client();
    const factory = createInformerFactory(standby, { clock });
    const informer = factory.informer(configMaps);
    const group = createTaskGroup();
    factory.start(group);
    await factory.waitForSync(group.signal);

    const a = startCandidate(clock, { client: server.client(), identity: 'a' });
    await clock.advance(10);
    const seen: number[] = [];
    const b = startCandidate(clock, {
      client: standby,
      identity: 'b',
      async onStartedLeading(term) {
        await factory.waitForRevision(term.electedRevision, term.signal);
        seen.push(informer.size);
        await aborted(term.signal);
      },
    });
    await clock.advance(10);
    server.history.breakWatches(new Error('the standby lost its watch'));
    for (let i = 0; i < 10; i++) await a.terms[0]?.client.resource(configMaps).create(configMap(`m${i}`));
    server.elections.deposeLeader('kube-test');
    await clock.advance(3000);
    t.same(seen, [10]);
    for (const { stop, running } of [a, b]) {
      stop.abort();
      await clock.advance(10);
      await running;
    }
    await group.close();
  },
);

t.test('a write with an invalid fencing token fails with the reason LeaderFenced, not with a conflict', async (t) => {
  const server = createMemoryServer();
  const fenced = server.client().withFence({ key: Buffer.from('/flotilla/elections/x/1'), createRevision: 1 });
  const error = await t.rejects(fenced.resource(configMaps).create(configMap('a')), {
    name: 'ApiError',
    reason: 'LeaderFenced',
  });
  t.equal(isLeaderFenced(error), true);
});
