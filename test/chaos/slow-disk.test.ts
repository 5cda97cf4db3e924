/**
 * Tests the slow-disk fault of the chaos testbed: it must really delay the writes of both the Raft log and the state
 * database.
 */
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { openClient } from './clients/callers.ts';
import { ProxyNetwork } from './network/proxy-network.ts';
import { Stage } from './testbed/testbed.ts';

const log = 'etcd_disk_wal_fsync_duration_seconds';
const state = 'etcd_disk_backend_commit_duration_seconds';

/**
 * Reads a latency histogram from a metrics page. Returns the number of all writes, and of the writes that took at most
 * `bound` seconds.
 */
function writesOf(metrics: string, { name, bound }: { readonly name: string; readonly bound: string }) {
  const valueOf = (prefix: string): number => {
    const line = metrics.split('\n').find((text) => text.startsWith(prefix));
    if (line === undefined) throw new Error(`no ${prefix}`);
    return Number(line.slice(prefix.length));
  };
  return { all: valueOf(`${name}_count `), quick: valueOf(`${name}_bucket{le="${bound}"} `) };
}

t.test('the slow-disk fault delays every write of the Raft log and of the state database', async (t) => {
  const stage = await Stage.open(t, 1, new ProxyNetwork());
  await stage.allServe();
  const endpoint = stage.endpointOf(0);
  const client = openClient(endpoint);
  t.teardown(() => client.close());
  const put = (): Promise<unknown> => client.kv.Put({ key: Buffer.from('k'), value: Buffer.from('v') });
  const look = async () => {
    const metrics = await (await fetch(`http://${endpoint.target}/metrics`)).text();
    return [log, state].map((name) => writesOf(metrics, { name, bound: '0.128' }));
  };
  stage.setFaults(0, { diskDelayMs: 150 });
  // A slow put shows that the member has picked up the slow-disk fault. One more put then ensures that all writes that
  // started before the fault have finished.
  await until(async () => {
    const beganMs = performance.now();
    await put();
    return performance.now() - beganMs >= 150;
  });
  await put();
  const before = await look();
  await until(async () => {
    await put();
    const now = await look();
    return now.every(({ all }, i) => all >= (before[i]?.all ?? 0) + 3);
  });
  const after = await look();
  t.strictSame(
    after.map(({ quick }) => quick),
    before.map(({ quick }) => quick),
    'none was quick',
  );
  t.strictSame(stage.endings, []);
});
