/** Tests that the API server shuts down promptly despite stalled client connections. */
import { once } from 'node:events';
import { connect } from 'node:net';
import { setTimeout } from 'node:timers/promises';
import t from 'tap';
import { startCluster } from '../support/cluster.ts';

t.test("a connection that never starts its TLS handshake does not delay the API server's shutdown", async (t) => {
  const cluster = await startCluster();
  const { hostname, port } = new URL(`https://${cluster.server.address}`);
  const silent = connect(Number(port), hostname);
  await once(silent, 'connect');
  // The server accepts connections in order, so after this request it has also accepted the connection opened above,
  // which sends nothing.
  await cluster.client().get('/version');
  // The 40 s deadline is well below Node's default TLS handshake timeout of 120 s, after which Node would close the
  // stalled connection by itself.
  const late = setTimeout(40_000, 'still running', { ref: false });
  const stopping = cluster.stop().then(() => 'stopped');
  t.equal(await Promise.race([stopping, late]), 'stopped');
  silent.destroy();
  await stopping;
});
