/** The order in which handshakes and the requests of nodes begin. Streams stand in for sockets, so that all arrive in one turn. */
import { createServer } from 'node:net';
import { PassThrough } from 'node:stream';
import { setImmediate as turn } from 'node:timers/promises';
import t from 'tap';
import { inLockstep, paceHandshakes, paceNodeRequest } from '../../dist/flow-control/pacing.js';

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
  for (; !begun.includes('node-1'); await turn()) counts.add(begun.length);
  t.strictSame(begun, ['node-4', 'kubectl', 'node-2', 'node-1']);
  t.strictSame([...counts], [0, 1, 2, 3]);
});

t.test('the requests of one turn take each step together', async (t) => {
  const steps: string[] = [];
  const serve = async (name: string): Promise<void> => {
    await inLockstep();
    for (const step of [1, 2]) await Promise.resolve(steps.push(`${name}${step}`));
  };
  await Promise.all(['a', 'b'].map((name) => turn().then(() => serve(name))));
  t.strictSame(steps, ['a1', 'b1', 'a2', 'b2']);
});

t.test('a wave of requests from nodes is spread over many turns', async (t) => {
  let begun = 0;
  const wave = Array.from({ length: 100 }, () => paceNodeRequest().then(() => begun++));
  await turn();
  t.equal(begun, 8);
  t.strictSame(await Promise.all(wave), [...wave.keys()]);
});
