/** Tests `joinSockets`, which proxies data between two TCP connections, when one connection closes or is reset. */
import { spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { type AddressInfo, type Server, type Socket, connect, createServer } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { countSpentBytes, joinSockets } from '@flotilla/base';
import t, { type Test } from 'tap';
import { hideReadInternals } from '../support/socket-internals.ts';

async function portOf(test: Test, server: Server): Promise<number> {
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  test.teardown(() => server.close());
  return (server.address() as AddressInfo).port;
}

t.test(
  'joinSockets delivers buffered data to a slow client even after the upstream connection has closed',
  async (t) => {
    let between: Socket | undefined;
    let sent = 0;
    let upstreamClosed: Promise<unknown> = Promise.resolve();
    const answering = createServer({ allowHalfOpen: true }, (socket) => {
      const piece = Buffer.alloc(4096, 'x');
      const send = (): void => {
        // Stop sending once the proxy has buffered data, which happens when the kernel's buffers are full because the
        // client is not reading.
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
  },
);

t.test('joinSockets resets one connection when the other connection is reset', async (t) => {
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

/** Returns both ends of a new connection. */
async function connectPair(test: Test): Promise<readonly [Socket, Socket]> {
  const server = createServer({ allowHalfOpen: true });
  const near = connect({ port: await portOf(test, server), host: '127.0.0.1', allowHalfOpen: true });
  const [[far]] = (await Promise.all([once(server, 'connection'), once(near, 'connect')])) as [[Socket], unknown];
  test.teardown(() => [near, far].forEach((socket) => socket.destroy()));
  return [near, far];
}

/**
 * Opens two connections that simulate a proxy: `client` to `front`, and `back` to `server`. The test must join the
 * proxy's sockets, `front` and `back`.
 */
async function openRelay(test: Test) {
  const [[client, front], [back, server]] = await Promise.all([connectPair(test), connectPair(test)]);
  return { client, front, back, server };
}

t.test('joinSockets forwards plain TCP without allocating a Buffer for each read', async (t) => {
  const { client, front, back, server } = await openRelay(t);
  joinSockets(front, back);
  let allocated = 0;
  front.on('data', () => allocated++);
  client.end('a question');
  t.equal(String(await buffer(server)), 'a question');
  t.equal(allocated, 0, 'this version of Node still has the internal fields of `onread`');
});

t.test('joinSockets falls back to ordinary reads if Node lacks the internal fields', async (t) => {
  const { client, front, back, server } = await openRelay(t);
  joinSockets(hideReadInternals(front), hideReadInternals(back));
  let emittedBytes = 0;
  front.on('data', ({ length }: Buffer) => (emittedBytes += length));
  const sent = randomBytes(1 << 20);
  server.pipe(server);
  t.ok((await buffer(client.end(sent))).equals(sent));
  t.equal(emittedBytes, sent.length);
});

t.test(
  'joinSockets forwards data and an EOF that a socket had already received before joinSockets was called',
  async (t) => {
    const { client, front, back, server } = await openRelay(t);
    client.write('early, ');
    server.end('an answer');
    while (front.readableLength === 0 || back.readableLength === 0) await nextTurn();
    joinSockets(front, back);
    client.end('late');
    t.strictSame((await Promise.all([buffer(server), buffer(client)])).map(String), ['early, late', 'an answer']);
  },
);

t.test(
  'joinSockets applies backpressure when a receiver stalls, and traffic on other connections does not corrupt the buffered data',
  async (t) => {
    const [stalled, other] = [await openRelay(t), await openRelay(t)];
    for (const { front, back } of [stalled, other]) joinSockets(front, back);
    const sent: Buffer[] = [];
    while (stalled.client.writableLength === 0 || !stalled.back.writableNeedDrain) {
      if (stalled.client.writableLength === 0) stalled.client.write(sent[sent.push(randomBytes(1 << 20)) - 1] ?? '');
      await nextTurn();
    }
    stalled.client.end();
    other.client.end(Buffer.alloc(1 << 20));
    t.ok((await buffer(other.server)).equals(Buffer.alloc(1 << 20)));
    t.ok(
      stalled.back.writableLength <= (256 << 10) + stalled.back.writableHighWaterMark,
      'the bytes in memory are bounded',
    );
    t.ok((await buffer(stalled.server)).equals(Buffer.concat(sent)));
  },
);

t.test(
  'countSpentBytes triggers garbage collections, so that the used Buffers of a long transfer do not pile up',
  (t) => {
    const before = process.memoryUsage().arrayBuffers;
    for (let count = 0; count < 24 * 16; count++) countSpentBytes(Buffer.allocUnsafeSlow(64 << 10).length);
    // The limit of 12 MiB allows for Buffers that were garbage collected but not yet freed. V8 frees them in the
    // background, at the latest before the next collection.
    t.ok(process.memoryUsage().arrayBuffers - before < 12 << 20);
    t.end();
  },
);

t.test('countSpentBytes does not fail if V8 ignores the flag that exposes its collector', async (t) => {
  const program = `require('node:v8').setFlagsFromString = () => {};
    import(process.argv[1]).then(({ countSpentBytes }) => countSpentBytes(8 << 20));`;
  const { href } = new URL('../../dist/net/spent-buffers.js', import.meta.url);
  const { status, stderr } = spawnSync(process.execPath, ['-e', program, href], { encoding: 'utf8' });
  t.equal(status, 0, stderr);
});
