/**
 * Conformance tests for a member that has no leader. Calls that require a leader through the `hasleader` metadata fail
 * immediately, and other calls that need a quorum time out.
 */
import t from 'tap';
import { type Client, bytes, number, openStream } from './support/client.ts';
import { conformance, refusal } from './support/rules.ts';
import { leaderlessKinds } from './support/servers.ts';

const metadata = { hasleader: 'true' };
const noLeader = '14 etcdserver: no leader';

async function ask({ target }: Client, path: string): Promise<string> {
  const reply = await fetch(`http://${target}${path}`, { headers: { connection: 'close' } });
  return `${reply.status} ${await reply.text()}`;
}

// These tests spend most of their time waiting, so all servers are tested in parallel.
t.jobs = 3;

conformance(
  'No leader',
  ({ rule }) => {
    rule('without a leader, unary calls with the hasleader metadata fail immediately', async ({ t, client, key }) => {
      const options = { metadata };
      const calls = [
        client.kv.Range({ key: key('a'), serializable: true }, options),
        client.kv.Range({ key: key('a') }, options),
        client.kv.Put({ key: key('a') }, options),
        client.kv.DeleteRange({ key: key('a') }, options),
        client.kv.Txn({}, options),
        client.kv.Compact({ revision: 1 }, options),
        client.lease.LeaseGrant({ TTL: 60 }, options),
        client.lease.LeaseRevoke({ ID: 1 }, options),
        client.lease.LeaseTimeToLive({ ID: 1 }, options),
        client.lease.LeaseLeases({}, options),
        client.maintenance.Status({}, options),
        client.maintenance.Alarm({}, options),
        client.maintenance.HashKV({}, options),
        client.cluster.MemberList({}, options),
        client.lock.Lock({ name: key('l') }, options),
        client.election.Leader({ name: key('e') }, options),
      ];
      t.strictSame(
        await Promise.all(calls.map(refusal)),
        calls.map(() => noLeader),
      );
    });

    rule(
      'without a leader, streaming calls with the hasleader metadata fail immediately',
      async ({ t, client, key }) => {
        const watch = openStream(client.watch.Watch, { metadata });
        watch.ask({ create_request: { key: key('a') } });
        t.equal(await refusal(watch.next()), noLeader);
        watch.close();
        const keepAlive = openStream(client.lease.LeaseKeepAlive, { metadata });
        keepAlive.ask({ ID: 1 });
        t.equal(await refusal(keepAlive.next()), noLeader);
        keepAlive.close();
        t.equal(await refusal(client.maintenance.Snapshot({}, { metadata })), noLeader);
        t.equal(await refusal(client.election.Observe({ name: key('e') }, { metadata })), noLeader);
      },
    );

    rule(
      'without a leader, a serializable read succeeds if the hasleader metadata is not "true"',
      async ({ t, client, key }) => {
        const options = { metadata: { hasleader: 'false' } };
        t.equal(await refusal(client.kv.Range({ key: key('a'), serializable: true }, options)), 'answered');
      },
    );

    rule('without a leader, a member still serves serializable reads', async ({ t, client, key }) => {
      const { kvs, header } = await client.kv.Range({ key: key('a'), serializable: true });
      t.strictSame([kvs.length, number(header?.revision) > 0], [0, true]);
      const range = { request_range: { key: key('a'), serializable: true } };
      t.equal((await client.kv.Txn({ success: [range] })).succeeded, true);
      t.equal((await client.kv.Txn({})).succeeded, true, 'nothing asks for no quorum');
    });

    rule(
      'without a leader, a member still creates a watch that lacks the hasleader metadata',
      async ({ t, client, key }) => {
        const watch = openStream(client.watch.Watch);
        watch.ask({ create_request: { key: key('a') } });
        t.equal((await watch.next()).created, true);
        watch.close();
      },
    );

    rule('without a leader, Status reports the error "no leader" and the leader id 0', async ({ t, client }) => {
      const { errors, leader } = await client.maintenance.Status({});
      t.strictSame([errors, leader.toString()], [['etcdserver: no leader'], '0']);
    });

    rule('without a leader, a non-linearizable MemberList still returns the members', async ({ t, client }) => {
      t.equal((await client.cluster.MemberList({ linearizable: false })).members.length, 3);
    });

    rule('without a leader, MemberAdd and MemberRemove fail with "unhealthy cluster"', async ({ t, client }) => {
      const unhealthy = '14 etcdserver: unhealthy cluster';
      t.equal(await refusal(client.cluster.MemberAdd({ peerURLs: ['http://127.0.0.1:1'] })), unhealthy);
      const { header } = await client.cluster.MemberList({});
      t.equal(await refusal(client.cluster.MemberRemove({ ID: header?.member_id ?? 0 })), unhealthy);
    });

    rule('without a leader, writes and linearizable reads time out', async ({ t, server, client, key }) => {
      const range = { request_range: { key: key('a'), serializable: true } };
      const [put, nested, read] = await Promise.all([
        refusal(client.kv.Put({ key: key('a') })),
        // A Txn with a nested transaction always goes through the Raft log, even if it only reads.
        refusal(client.kv.Txn({ success: [{ request_txn: { success: [range] } }] })),
        refusal(client.kv.Range({ key: key('a') })),
      ]);
      t.equal(nested, put);
      // No member can have accepted the write, so the error is the expiry of the call's own deadline.
      t.equal(put, `${server.level < '3.5' ? 2 : 4} context deadline exceeded`);
      t.match(read, /^14 etcdserver: request timed out$/);
    });

    rule('without a leader, an invalid request still fails with its validation error', async ({ t, client }) => {
      t.equal(await refusal(client.kv.Put({ value: bytes('x') })), '3 etcdserver: key is not provided');
      t.equal(await refusal(client.kv.Range({})), '3 etcdserver: key is not provided');
    });

    rule(
      'without a leader, /health and /readyz fail while /livez succeeds',
      { since: '3.6' },
      async ({ t, client }) => {
        t.equal(await ask(client, '/health'), '503 {"health":"false","reason":"RAFT NO LEADER"}\n');
        t.equal(await ask(client, '/health?serializable=true'), '200 {"health":"true","reason":""}');
        t.match(await ask(client, '/readyz'), /^503 .*\[-\]linearizable_read failed: etcdserver: /s);
        t.equal(await ask(client, '/livez'), '200 ok\n');
      },
    );

    rule(
      'without a leader, /readyz gives "no leader" as the reason for its failure',
      { since: '3.6', divergence: '`/readyz` without a leader' },
      async ({ t, client }) => {
        t.match(await ask(client, '/readyz'), /^503 .*\[-\]linearizable_read failed: etcdserver: no leader\n/s);
      },
    );
  },
  { kinds: leaderlessKinds },
);
