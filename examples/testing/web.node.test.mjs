// node --test examples/testing/web.node.test.mjs
import assert from 'node:assert/strict';
import { after, afterEach, before, test } from 'node:test';
import { deployments } from 'flotilla/client';
import { startCluster } from 'flotilla/cluster';

let cluster;
let untouched;

before(async () => {
  cluster = await startCluster({ nodes: 2 });
  await cluster.apply('examples/web.yaml');
  await cluster.ready('deployment/web');
  untouched = await cluster.snapshot();
});
// Every test starts from the same cluster state.
afterEach(() => cluster.restore(untouched));
after(() => cluster.close());

test('the manifest runs three replicas', async () => {
  const { status } = await cluster.client.resource(deployments).get({ namespace: 'default', name: 'web' });
  assert.equal(status.readyReplicas, 3);
});

test('a test may delete what it likes', async () => {
  await cluster.client.resource(deployments).delete({ namespace: 'default', name: 'web' });
});

test('and the next one finds it again', async () => {
  await cluster.ready('deployment/web');
});
