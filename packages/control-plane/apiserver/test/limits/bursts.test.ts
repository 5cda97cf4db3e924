/** Tests that requests that arrive together are spread over event loop iterations. */
import t from 'tap';
import { BurstPacer } from '../../dist/flow-control/pacing.js';
import { startCluster } from '../support/cluster.ts';
import { grpcClient } from '../support/grpc.ts';
import { configMap } from '../support/objects.ts';
import { countParses } from '../support/turns.ts';

t.test('the writes of one gRPC batch run in slices', async (t) => {
  const cluster = await startCluster();
  const grpc = grpcClient(cluster, cluster.admin);
  t.teardown(() => (grpc.close(), cluster.stop()));
  const ref = { version: 'v1', resource: 'configmaps', namespace: 'default' };
  const requests = Array.from({ length: 500 }, (_, index) => ({
    ref,
    object: Buffer.from(JSON.stringify(configMap(`in-a-burst-${index}`))),
  }));
  const { result, total, mostInTurn } = await countParses('in-a-burst', () => grpc.resources.CreateMany({ requests }));
  t.equal(result.outcomes.filter(({ object }) => object?.length).length, 500);
  t.ok(total >= 500 && mostInTurn <= 250, `${mostInTurn} of ${total} bodies were parsed in one turn`);
});

t.test('a few requests start at once, and the rest of a burst starts later in the order of arrival', async (t) => {
  const pacer = new BurstPacer();
  const started: number[] = [];
  const indexes = Array.from({ length: 100 }, (_, index) => index);
  const burst = indexes.map(async (index) => {
    const paced = pacer.pace();
    if (paced) await paced;
    started.push(index);
  });
  t.equal(started.length, 24);
  await Promise.all(burst);
  t.strictSame(started, indexes);
  t.equal(pacer.pace(), undefined, 'the next single request does not wait');
});
