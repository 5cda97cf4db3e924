/** Tests that a request to a registry can be interrupted before it has a connection. */
import { once } from 'node:events';
import { type AddressInfo, type Socket, createServer } from 'node:net';
import { setImmediate as turn } from 'node:timers/promises';
import { createManualClock, errorMessageOf, timeoutSignal } from '@flotilla/base';
import t from 'tap';
import { createTransport } from '../../dist/registry/transport.js';

t.test(
  'an abort ends a request whose TLS handshake stalls, and closing the transport ends its connection',
  async (t) => {
    const server = createServer().listen(0, '127.0.0.1');
    t.teardown(() => void server.close());
    await once(server, 'listening');
    const url = new URL(`https://127.0.0.1:${(server.address() as AddressInfo).port}`);
    const options = {
      tlsOf: () => ({ isOnlyCa: true }),
      gatewaySocket: undefined,
      env: {},
      clock: createManualClock(),
    };
    const [transport, interrupt] = [createTransport(options), new AbortController()];
    const sent = transport.send({ url, method: 'GET', headers: {}, allowsLoopback: true, signal: interrupt.signal });
    const [socket] = (await once(server, 'connection')) as [Socket];
    await once(socket, 'data');
    interrupt.abort(new Error('interrupted'));
    t.equal(await Promise.race([sent.catch(errorMessageOf), turn('pending')]), 'interrupted');
    await transport.close();
    // The connection's own timeout would end it after 15 s.
    await t.resolves(once(socket, 'close', { signal: timeoutSignal(12_000) }));
  },
);
