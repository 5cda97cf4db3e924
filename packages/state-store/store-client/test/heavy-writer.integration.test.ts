/** Tests the etcd client's `isHeavyWriter` mode: write batching and following the leader. */
import { errorCodeOf, createManualClock } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import { type EtcdClient, type EtcdClientOptions, createEtcdClient, prefixRange } from '@flotilla/store-client';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import t, { type Test } from 'tap';
import { type EtcdMember, startEtcd } from './support/etcd-process.ts';
import { listenRelay } from './support/faulty-peers.ts';

/** Creates a client whose timeouts are too long to fire during the test, and closes it when the test ends. */
function connect(t: Test, options: EtcdClientOptions): EtcdClient {
  const client = createEtcdClient({ timeoutMs: 300_000, attemptTimeoutMs: 300_000, ...options });
  t.teardown(client.close);
  return client;
}

const putMany = (client: EtcdClient, prefix: string, count: number): Promise<unknown>[] =>
  Array.from({ length: count }, (_, i) => client.kv.put({ key: `${prefix}${i}` }));

void t.test('a client with isHeavyWriter batches concurrent writes', needs('etcd'), async (t) => {
  const cluster = await startEtcd(1);
  t.teardown(cluster.close);
  const observer = connect(t, { endpoints: cluster.endpoints });
  const count = async (prefix: string): Promise<number> => (await observer.kv.range(prefixRange(prefix))).count;

  await t.test(
    'a batching etcd client sends its queued writes as soon as its earlier writes are answered, without waiting for the timer',
    async (t) => {
      const clock = createManualClock();
      const client = connect(t, { endpoints: cluster.endpoints, isHeavyWriter: true, clock });
      await Promise.all(putMany(client, 'answered/', 50));
      t.equal(await count('answered/'), 50);
      t.equal(clock.pending, 0);
    },
  );

  await t.test(
    'a batching etcd client sends its queued writes after 10 ms if its earlier writes get no response',
    async (t) => {
      const relay = await listenRelay(cluster.endpoints[0] ?? '');
      t.teardown(relay.close);
      const clock = createManualClock();
      const client = connect(t, { endpoints: [relay.endpoint], isHeavyWriter: true, clock });
      await client.kv.range({ key: 'connected' });
      relay.holdAnswers();
      const puts = Promise.allSettled(putMany(client, 'held/', 10));
      await until(async () => (await count('held/')) >= 2);
      await clock.advance(9);
      t.equal(await count('held/'), 2);
      await clock.advance(1);
      await until(() => count('held/'), { equals: 10 });
      relay.cut();
      await puts;
    },
  );
});

void t.test(
  'an etcd client with isHeavyWriter connects to the leader, and moves its requests and its watch to another member when that leader hangs',
  needs('etcd'),
  async (t) => {
    // Use a long election timeout, so that a busy machine does not cause an unplanned election.
    const cluster = await startEtcd(3, ['--election-timeout=2000']);
    t.teardown(cluster.close);
    const observer = connect(t, { endpoints: cluster.endpoints });
    const statusOf = ({ endpoint }: EtcdMember) => observer.maintenance.status(endpoint);
    const leads = async (member: EtcdMember): Promise<boolean> => {
      const { leader, header } = await statusOf(member);
      return leader === header.memberId;
    };
    const roles = await Promise.all(cluster.members.map(leads));
    const follower = roles.indexOf(false);
    const randomness = { next: () => (follower + 0.5) / 3, bytes: (length: number) => new Uint8Array(length) };
    const client = connect(t, { endpoints: cluster.endpoints, isHeavyWriter: true, randomness });

    const first = await client.kv.put({ key: 'start' });
    const seen: number[] = [];
    const watching = (async () => {
      for await (const batch of client.watch({ key: 'k', startRevision: first.header.revision })) {
        if (batch.type === 'events') seen.push(...batch.events.map(({ kv }) => kv.version));
      }
    })();
    const ids = await Promise.all(cluster.members.map(async (member) => (await statusOf(member)).header.memberId));
    const put = async (): Promise<EtcdMember> => {
      const { header } = await client.kv.put({ key: 'k' });
      return cluster.members[ids.indexOf(header.memberId)] as EtcdMember;
    };
    t.equal(first.header.memberId, ids[follower], 'it begins at a follower');
    await until(async () => leads(await put()));

    const leader = await put();
    await leader.freeze();
    t.equal(await put().catch(errorCodeOf), 'ETCD_UNKNOWN_OUTCOME', 'a write to a leader that hangs is given up');
    t.not(await put(), leader, 'the next one goes to another member');

    const { kvs } = await client.kv.range({ key: 'k' });
    const versions = Array.from({ length: kvs[0]?.version ?? 0 }, (_, i) => i + 1);
    await until(() => seen.length >= versions.length);
    t.same(seen, versions, 'its watch moved along, and told each change once');
    client.close();
    await watching;
  },
);
