/** Tests the time limit for dialing a peer by its name. */
import { once } from 'node:events';
import { Socket } from 'node:net';
import t from 'tap';
import { limitDialing } from '../../dist/tls/dial-timeout.js';

void t.test('dialing a peer times out only between the DNS answer and the TCP connection', async (t) => {
  const socketAfter = (...events: readonly string[]): Socket => {
    const socket = limitDialing(new Socket());
    for (const event of events) socket.emit(event, null, '127.0.0.1', 4, 'localhost');
    return socket;
  };
  const [resolving, connected] = [socketAfter(), socketAfter('lookup', 'connect')];
  await t.rejects(once(socketAfter('lookup'), 'close'), { message: /timed out/ });
  t.strictSame([resolving.destroyed, connected.destroyed], [false, false]);
});

void t.test('a member stops dialing an address to which the name of its peer no longer resolves', async (t) => {
  const socket = limitDialing(new Socket());
  socket.emit('lookup', null, '192.0.2.1', 4, '192.0.2.2');
  await t.rejects(once(socket, 'close'), { message: /no longer resolves to 192\.0\.2\.1/ });
});
