/** The order of things at the end and at the start of a term: nothing delays the next leader that need not. */
import { deployments } from '@flotilla/api';
import { type Transport, clientOver } from '@flotilla/api-client';
import t from 'tap';
import { startCluster, webDeployment } from './support/cluster.ts';

t.test('a manager that stops gives the lead away before it cancels its watches', async (t) => {
  const cluster = await startCluster({ nodes: 0 });
  const { transport } = cluster.server.client();
  const leadersAtCancel = new Set<string | undefined>();
  const signals: AbortSignal[] = [];
  const watch: Transport['watch'] = (ref, options) => {
    if (options.signal) signals.push(options.signal);
    return transport.watch(ref, options);
  };
  const client = clientOver({ ...transport, watch }, { fieldManager: 'test', fence: undefined });
  const manager = await cluster.startControllers({ client });
  await cluster.clock.advance(100);
  for (const signal of signals) {
    signal.addEventListener('abort', () =>
      leadersAtCancel.add(cluster.server.elections.leader('kube-controller-manager')),
    );
  }
  await manager.close();
  t.same([...leadersAtCancel], [undefined]);
});

t.test('a resource that cannot be read delays only the controllers that read everything', async (t) => {
  const cluster = await startCluster({ nodes: 0 });
  t.teardown(() => cluster.close());
  cluster.server.intercept = ({ ref }) => {
    if (ref.resource === 'networkpolicies') throw new Error('not now');
  };
  await cluster.client.resource(deployments).create(webDeployment());
  await cluster.startControllers();
  await cluster.clock.advance(100);
  t.equal((await cluster.pods()).length, 3);
});
