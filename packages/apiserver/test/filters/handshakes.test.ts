/** The order in which waiting connections get their handshake. Streams stand in for sockets, so that all arrive in one turn. */
import { createServer } from 'node:net';
import { PassThrough } from 'node:stream';
import { setImmediate as turn } from 'node:timers/promises';
import t from 'tap';
import { paceHandshakes } from '../../dist/flow-control/handshakes.js';

t.test('one handshake begins per turn, kinds of clients take turns, and one that has left gets none', async (t) => {
  const begun: string[] = [];
  const server = createServer((socket) => begun.push(String(socket.read())));
  paceHandshakes(server);
  for (const hello of ['node-1', 'node-2', 'node-3', 'node-4', 'kubectl']) {
    const socket = new PassThrough();
    socket.write(hello);
    if (hello === 'node-3') socket.end();
    server.emit('connection', socket);
  }
  const counts = new Set([0]);
  for (; !begun.includes('node-4'); await turn()) counts.add(begun.length);
  t.strictSame(begun, ['node-1', 'kubectl', 'node-2', 'node-4']);
  t.strictSame([...counts], [0, 1, 2, 3]);
});
