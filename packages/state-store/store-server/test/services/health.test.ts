/** Tests that a client of the gRPC health service is told when the member begins to stop. */
import t from 'tap';
import { StatusCode, connectService, healthService, isRpcError, openChannel } from '@flotilla/wire';
import { planCluster, startAll } from '../support/cluster.ts';

t.test('a gRPC health watch reports SERVING, and then NOT_SERVING when the member stops', async (t) => {
  const plan = await planCluster(1);
  const [store] = await startAll(plan);
  const channel = openChannel({ target: plan.endpoints[0] ?? '' });
  t.teardown(async () => {
    channel.close();
    await store?.close();
    await plan.clean();
  });
  const health = connectService(channel, healthService);
  const seen: number[] = [];
  try {
    for await (const { status } of health.Watch({})) {
      seen.push(status);
      if (seen.length === 1) void store?.close();
    }
  } catch (error) {
    t.ok(isRpcError(error, StatusCode.UNAVAILABLE), String(error));
  }
  t.strictSame(seen, [1, 2]);
});
