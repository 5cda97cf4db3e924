// npx vitest run examples/testing/web.vitest.test.mjs
import { startCluster } from 'flotilla/cluster';
import { afterAll, beforeAll, expect, onTestFailed, test } from 'vitest';

let cluster;
beforeAll(async () => {
  cluster = await startCluster({ nodes: 2 });
});
afterAll(() => cluster.close());

test('the manifest becomes ready in its own namespace', async () => {
  const namespace = await cluster.namespace();
  onTestFailed(async () => console.log(await namespace.report()));
  await namespace.apply('examples/web.yaml');
  await namespace.ready('deployment/web');
  expect(await namespace.report()).toContain('ready');
  await namespace.delete();
});
