// npx jest examples/testing/web.jest.test.cjs
const { startCluster } = require('flotilla/cluster');

let cluster;
beforeAll(async () => {
  cluster = await startCluster({ nodes: 2 });
});
afterAll(() => cluster.close());

test('a pod that fits on no node is not ready, and the error says why', async () => {
  const namespace = await cluster.namespace();
  const resources = { requests: { memory: '10Ti' } };
  const spec = { containers: [{ name: 'main', image: 'example', resources }] };
  await namespace.apply({ apiVersion: 'v1', kind: 'Pod', metadata: { name: 'large' }, spec });
  await expect(namespace.ready('pod/large', { timeoutMs: 1000 })).rejects.toThrow('Insufficient memory');
  await namespace.delete();
});
