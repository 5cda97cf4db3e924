/** Tests the states of a knock against real sockets on the loopback address. */
import { once } from 'node:events';
import { type AddressInfo, type Server, type Socket, createServer } from 'node:net';
import { createServer as createTlsServer } from 'node:tls';
import { until } from '@flotilla/base/test/support/until';
import t, { type Test } from 'tap';
import { knock } from '../../dist/failover/knock.js';

async function knockAt(t: Test, server: Server) {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const ended = new AbortController();
  t.teardown(() => {
    ended.abort();
    server.close();
  });
  const target = { host: '127.0.0.1', port: (server.address() as AddressInfo).port };
  return { ended, knocked: knock(target, ended.signal) };
}

t.test('a TLS server answers a knock, and a closed port does not', async (t) => {
  const closed = createServer();
  await once(closed.listen(0, '127.0.0.1'), 'listening');
  const { port } = closed.address() as AddressInfo;
  const { knocked, ended } = await knockAt(t, createTlsServer());
  closed.close();
  const refused = knock({ host: '127.0.0.1', port }, ended.signal);
  t.equal(knocked.state, 'unanswered');
  await until(() => knocked.state, { equals: 'answered' });
  t.equal(refused.state, 'unanswered');
});

t.test('a knock is only accepted until the process closes the connection', async (t) => {
  const server = createServer({ allowHalfOpen: true });
  const connected = once(server, 'connection');
  const { knocked } = await knockAt(t, server);
  const [socket] = (await connected) as [Socket];
  await once(socket.resume(), 'end');
  t.equal(knocked.state, 'accepted');
  socket.destroy();
  await t.resolves(until(() => knocked.state, { equals: 'answered' }));
});
