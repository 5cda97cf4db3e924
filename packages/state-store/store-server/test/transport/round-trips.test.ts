/** Tests the metric for round-trip times between members. */
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { type Clock, systemClock } from '@flotilla/base';
import { planCluster, startAll } from '../support/cluster.ts';

/** A clock that fires the 6 s round-trip timer one extra time after 500 ms, so that the test need not wait for it. */
const hurried: Clock = {
  ...systemClock,
  every(periodMs, callback, options) {
    if (periodMs === 6000) systemClock.after(500, callback, { unref: true });
    return systemClock.every(periodMs, callback, options);
  },
};

t.test('each member reports a round-trip time to every other member in its metrics', async (t) => {
  const plan = await planCluster(3);
  const servers = await startAll(plan, { clock: hurried });
  const countsOf = async (endpoint: string): Promise<readonly string[]> => {
    const text = await (await fetch(`http://${endpoint}/metrics`)).text();
    const counts = text.matchAll(/^etcd_network_peer_round_trip_time_seconds_count\{To="(\w+)"\} [1-9]/gm);
    return [...counts].map(([, to = '']) => to).sort();
  };
  try {
    const ids = servers.map((store) => store.status().memberId.toString(16));
    for (const [i, endpoint] of plan.endpoints.entries()) {
      const others = ids.filter((id) => id !== ids[i]).sort();
      await until(async () => (await countsOf(endpoint)).length === others.length);
      t.strictSame(await countsOf(endpoint), others);
    }
  } finally {
    await Promise.all(servers.map((store) => store.close()));
    await plan.clean();
  }
});
