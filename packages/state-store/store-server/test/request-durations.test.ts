/** Tests the request latency histograms that `/metrics` exports under etcd's names. */
import t from 'tap';
import { connect, planCluster, startAll } from './support/cluster.ts';
import { recordingLogger } from './support/tls-members.ts';

const key = Buffer.from('k');

t.test("a member's /metrics has request, apply and range latency histograms by request type and success", async (t) => {
  const plan = await planCluster(1);
  t.teardown(plan.clean);
  const [store] = await startAll(plan);
  const [target = ''] = plan.endpoints;
  const client = connect(target);
  t.teardown(async () => {
    client.close();
    await store?.close();
  });
  await client.kv.Put({ key });
  await client.kv.Put({ key });
  await client.kv.Range({ key });
  await t.rejects(client.kv.Range({ key, revision: 99 }), { message: /future revision/ });
  await client.kv.Txn({ success: [{ request_range: { key } }] });
  await t.rejects(client.kv.Put({ key, lease: 7 }), { message: /lease not found/ });

  const text = await (await fetch(`http://${target}/metrics`)).text();
  const valueOf = (line: string): number =>
    Number(
      text
        .split('\n')
        .find((one) => one.startsWith(`${line} `))
        ?.split(' ')[1],
    );
  const counts = {
    'request_duration_seconds_count{type="Put",success="true"}': 3,
    'request_duration_seconds_bucket{le="+Inf",type="Put",success="true"}': 3,
    'request_duration_seconds_count{type="Range",success="true"}': 1,
    'request_duration_seconds_count{type="Range",success="false"}': 1,
    'request_duration_seconds_count{type="ReadonlyTxn",success="true"}': 1,
    'apply_duration_seconds_count{version="v3",op="Put",success="true"}': 2,
    'apply_duration_seconds_count{version="v3",op="Put",success="false"}': 1,
    'range_duration_seconds_count{success="true"}': 1,
    'range_duration_seconds_count{success="false"}': 1,
  };
  for (const [name, count] of Object.entries(counts)) t.equal(valueOf(`etcd_server_${name}`), count, name);
  const [low = 0, high = 0] = ['0.001', '8.192'].map((le) =>
    valueOf(`etcd_server_request_duration_seconds_bucket{le="${le}",type="Put",success="true"}`),
  );
  t.ok(low <= high && high <= 3, 'a bucket counts those below it too');
  t.ok(valueOf('etcd_server_request_duration_seconds_sum{type="Put",success="true"}') > 0);
});

t.test('a member logs requests that exceed a --warning-… duration, and the end of a compaction', async (t) => {
  const plan = await planCluster(1, { 'warning-unary-request-duration': '1us', 'warning-apply-duration': '1h' });
  t.teardown(plan.clean);
  const lines: string[] = [];
  const [store] = await startAll(plan, { logger: recordingLogger(lines) });
  const client = connect(plan.endpoints[0] ?? '');
  t.teardown(async () => {
    client.close();
    await store?.close();
  });
  await client.kv.Put({ key });
  await client.kv.Compact({ revision: 2, physical: true });
  t.match(lines.join('\n'), /request stats.*Put/);
  t.match(lines.join('\n'), 'finished scheduled compaction');
  t.notMatch(lines.join('\n'), 'took too long');
});
