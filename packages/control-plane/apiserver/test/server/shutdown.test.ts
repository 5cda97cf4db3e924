import { once } from 'node:events';
import { connect } from 'node:net';
import { setTimeout } from 'node:timers/promises';
import t from 'tap';
import { startCluster } from '../support/cluster.ts';

t.test('a connection that never begins its TLS handshake does not hold up the shutdown', async (t) => {
  const cluster = await startCluster();
  const { hostname, port } = new URL(`https://${cluster.server.address}`);
  const silent = connect(Number(port), hostname);
  await once(silent, 'connect');
  // The server accepts connections in order.
  await cluster.client().get('/version');
  // Node's own handshake timeout is 120 s.
  const late = setTimeout(40_000, 'still running', { ref: false });
  const stopping = cluster.stop().then(() => 'stopped');
  t.equal(await Promise.race([stopping, late]), 'stopped');
  silent.destroy();
  await stopping;
});
