import { once } from 'node:events';
import { type AddressInfo, type Server, type Socket, connect, createServer } from 'node:net';
import { joinSockets } from '@flotilla/base';
import t, { type Test } from 'tap';

async function portOf(test: Test, server: Server): Promise<number> {
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  test.teardown(() => server.close());
  return (server.address() as AddressInfo).port;
}

t.test('what was not written yet when one side has ended and closed still arrives', async (t) => {
  let between: Socket | undefined;
  let sent = 0;
  let upstreamClosed: Promise<unknown> = Promise.resolve();
  const answering = createServer({ allowHalfOpen: true }, (socket) => {
    const piece = Buffer.alloc(4096, 'x');
    const send = (): void => {
      // The system takes no more, because the client does not read.
      if ((between?.writableLength ?? 0) > 0) return void socket.end();
      sent += piece.length;
      socket.write(piece, () => setImmediate(send));
    };
    socket.resume().once('end', send);
  });
  const port = await portOf(t, answering);
  const joining = createServer({ allowHalfOpen: true }, (client) => {
    between = client;
    const upstream = connect({ port, host: '127.0.0.1' }, () => joinSockets(client, upstream));
    upstreamClosed = once(upstream, 'close');
  });
  const client = connect({ port: await portOf(t, joining), host: '127.0.0.1', allowHalfOpen: true });
  client.pause().end('a question');
  await once(joining, 'connection');
  await upstreamClosed;
  let received = 0;
  for await (const chunk of client as AsyncIterable<Buffer>) received += chunk.length;
  t.ok(sent > 0);
  t.equal(received, sent);
});

t.test('a connection that breaks breaks the other one', async (t) => {
  const refusing = createServer((socket) => socket.once('data', () => socket.resetAndDestroy()));
  const port = await portOf(t, refusing);
  const between = createServer((client) => {
    const upstream = connect({ port, host: '127.0.0.1' }, () => joinSockets(client, upstream));
    for (const socket of [client, upstream]) socket.on('error', () => socket.destroy());
  });
  const client = connect({ port: await portOf(t, between), host: '127.0.0.1' });
  client.write('a question');
  await t.rejects(once(client, 'end'), { code: 'ECONNRESET' });
});
