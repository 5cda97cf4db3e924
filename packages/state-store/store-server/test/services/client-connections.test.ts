/** Tests the flags for client connections, and the parsing of Go-style durations. */
import { once } from 'node:events';
import { type Settings, connect } from 'node:http2';
import type { StoreOptionValues } from '@flotilla/store-server';
import t from 'tap';
import { planCluster, startAll } from '../support/cluster.ts';
import { parseStoreSettings } from '../support/parse-settings.ts';

t.test('both gRPC server implementations advertise --max-concurrent-streams in their HTTP/2 settings', async (t) => {
  for (const server of ['flotilla', 'grpc-js']) {
    const flags: Partial<StoreOptionValues> = { 'max-concurrent-streams': 3, 'grpc-server': server };
    const plan = await planCluster(1, flags);
    t.teardown(plan.clean);
    const servers = await startAll(plan);
    const session = connect(`http://${plan.endpoints[0]}`);
    const [settings] = (await once(session, 'remoteSettings')) as [Settings];
    t.equal(settings.maxConcurrentStreams, 3, server);
    session.destroy();
    await Promise.all(servers.map((store) => store.close()));
  }
});

t.test("a member's duration flags accept all of Go's units, and reject malformed or negative durations", async (t) => {
  const intervalOf = (text: string): number | undefined =>
    parseStoreSettings({ argv: [`--grpc-keepalive-min-time=${text}`], env: {} }).clientConnections.minPingIntervalMs;
  const cases = {
    '1µs': 0.001,
    '1\u03bcs': 0.001,
    '1500us': 1.5,
    '2000000ns': 2,
    '1h1m1s1ms': 3_661_001,
    '.5s': 500,
    '1.s': 1000,
    '+3s': 3000,
    '0': 0,
  };
  for (const [text, ms] of Object.entries(cases)) t.ok(Math.abs((intervalOf(text) ?? -1) - ms) < 1e-9, text);
  for (const text of ['5', '-5s', 's', '1x', '5 s', '']) t.throws(() => intervalOf(text), { code: 'INVALID_OPTIONS' });
});
