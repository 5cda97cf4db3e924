/** Tests the controller manager's readiness checks and health metrics. */
import { replicaSets } from '@flotilla/api';
import { startMetricsServer } from '@flotilla/api-client/monitoring';
import { silentLogger } from '@flotilla/base';
import { Metrics, createEndpoints } from '@flotilla/base/metrics';
import t, { type Test } from 'tap';
import { type Cluster, startCluster, webDeployment } from './support/cluster.ts';

type Ask = (path: string) => Promise<{ readonly code: number; readonly text: string }>;

/**
 * Starts the ReplicaSet controller and an HTTP server for its health and metrics endpoints. Returns a function that
 * requests a path.
 */
async function serve(t: Test, cluster: Cluster): Promise<Ask> {
  const metrics = new Metrics();
  const controllers = await cluster.startControllers({ controllers: ['replicaset-controller'], metrics });
  const endpoints = createEndpoints({ metrics, readiness: () => controllers.readiness() });
  const server = await startMetricsServer({
    host: '127.0.0.1',
    port: 0,
    endpoints,
    secure: undefined,
    logger: silentLogger,
  });
  t.teardown(() => server.close());
  return async (path) => {
    const response = await fetch(`http://127.0.0.1:${server.port}${path}`);
    return { code: response.status, text: await response.text() };
  };
}

async function createReplicaSet(cluster: Cluster): Promise<void> {
  const { selector, template } = webDeployment().spec;
  const metadata = { name: 'web', namespace: 'default' };
  await cluster.client
    .resource(replicaSets)
    .create({ apiVersion: 'apps/v1', kind: 'ReplicaSet', metadata, spec: { replicas: 1, selector, template } });
}

t.test('a stuck controller fails /readyz, and is named in the response and in the metrics', async (t) => {
  const cluster = await startCluster();
  const ask = await serve(t, cluster);
  let isHeld = true;
  let release = (): void => undefined;
  // Simulate a server that accepts pod creations but does not respond until `release` is called.
  const held = new Promise<void>((resolve) => {
    release = resolve;
  });
  cluster.server.intercept = ({ verb, ref }) =>
    isHeld && verb === 'create' && ref.resource === 'pods' ? held : undefined;
  await createReplicaSet(cluster);
  await cluster.clock.advance(60_000);
  t.equal((await ask('/readyz')).code, 200);
  await cluster.clock.advance(120_000);
  const { code, text } = await ask('/readyz');
  t.equal(code, 500);
  t.match(text, /^\[-\]replicaset-controller failed: 0 keys queued, the oldest for \d+ s/u);
  t.match((await ask('/metrics')).text, /workqueue_oldest_seconds\{name="replicaset-controller"\} 1\d\d/u);
  t.match((await ask('/metrics')).text, /workqueue_unfinished_work_seconds\{name="replicaset-controller"\} 1\d\d/u);
  t.match((await ask('/metrics/slis')).text, 'kubernetes_healthcheck{name="replicaset-controller",type="readyz"} 0');
  isHeld = false;
  release();
  await cluster.clock.advance(5000);
  t.equal((await ask('/readyz')).code, 200);
  await cluster.close();
});

t.test('a controller manager whose caches do not sync fails /readyz after two minutes', async (t) => {
  const cluster = await startCluster();
  cluster.server.intercept = ({ verb, ref }) => {
    if (verb === 'list' && ref.resource === 'pods') throw new Error('not now');
  };
  const ask = await serve(t, cluster);
  await cluster.clock.advance(60_000);
  t.equal((await ask('/readyz')).code, 200);
  await cluster.clock.advance(70_000);
  t.match(await ask('/readyz'), { code: 500, text: /^\[-\]caches failed: not synced after 1\d\d s/u });
  cluster.server.intercept = () => undefined;
  await cluster.clock.advance(120_000);
  t.equal((await ask('/readyz')).code, 200);
  await cluster.close();
});

t.test(
  'a controller stays ready when every reconcile fails, and the controller_failing_seconds metric reports how long it has been failing',
  async (t) => {
    const cluster = await startCluster();
    const ask = await serve(t, cluster);
    cluster.server.intercept = ({ verb, ref }) => {
      if (verb === 'create' && ref.resource === 'pods') throw new Error('not now');
    };
    await createReplicaSet(cluster);
    await cluster.clock.advance(150_000);
    t.equal((await ask('/readyz')).code, 200);
    t.match((await ask('/metrics')).text, /controller_failing_seconds\{name="replicaset-controller"\} 1\d\d/u);
    cluster.server.intercept = () => undefined;
    await cluster.clock.advance(120_000);
    t.match((await ask('/metrics')).text, /controller_failing_seconds\{name="replicaset-controller"\} 0\n/u);
    await cluster.close();
  },
);

t.test('the health server responds 404 to a malformed path and keeps serving', async (t) => {
  const cluster = await startCluster();
  const ask = await serve(t, cluster);
  t.equal((await ask('//')).code, 404);
  t.equal((await ask('/healthz?verbose')).code, 200);
  await cluster.close();
});
