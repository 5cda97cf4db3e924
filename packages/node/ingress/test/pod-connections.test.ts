/** Tests when the proxy reuses a connection to a pod, and what it writes to one. */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { type IncomingMessage, createServer, request } from 'node:http';
import { type AddressInfo, type Socket, createServer as createTcpServer } from 'node:net';
import { text } from 'node:stream/consumers';
import { type Dial, dialTcp, silentLogger, systemClock } from '@flotilla/base';
import { hideReadInternals } from '@flotilla/base/test/support/socket-internals';
import t, { type Test } from 'tap';
import { encodeRequestHead } from '../dist/proxy/http1-exchange.js';
import { type HttpProxyOptions, createHttpProxy } from '../dist/proxy/http-proxy.js';
import type { Forwarded } from '../dist/proxy/messages.js';

const body = randomBytes(2 << 20);

/** Starts a proxy, and returns its URL. */
async function startProxy(t: Test, find: HttpProxyOptions['find']): Promise<string> {
  const proxy = createHttpProxy({ find, clock: systemClock, logger: silentLogger });
  const server = createServer(proxy.serve).listen(0, '127.0.0.1');
  t.teardown(() => (proxy.close(), server.close().closeAllConnections()));
  await once(server, 'listening');
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

for (const hasInternals of [true, false]) {
  t.test(
    `${hasInternals ? 'with' : 'without'} Node's internals, a connection is reused only in its pool, and until the pod sends unsolicited bytes`,
    async (t) => {
      const connections: Socket[] = [];
      const pod = createServer({ keepAliveTimeout: 0 }, (_, response) => response.end(body));
      await once(pod.on('connection', (socket) => connections.push(socket)).listen(0, '127.0.0.1'), 'listening');
      t.teardown(() => pod.close().closeAllConnections());
      const readBuffers = new Set<ArrayBufferLike>();
      const dial: Dial = async (target) => {
        const socket = await dialTcp(target);
        // The proxy must be the first to listen, so that it can redirect the reads.
        setImmediate(() => socket.on('data', (chunk: Buffer) => readBuffers.add(chunk.buffer)));
        return hasInternals ? socket : hideReadInternals(socket);
      };
      const { port } = pod.address() as AddressInfo;
      const url = await startProxy(t, ({ path }) => () => [{ host: '127.0.0.1', port, dial, pool: path }]);
      const download = async (pool: string): Promise<void> =>
        void t.ok(body.equals(Buffer.from(await (await fetch(`${url}/${pool}`)).arrayBuffer())));

      await Promise.all([download('shop'), download('shop')]);
      await download('shop');
      t.equal(connections.length, 2);
      await download('blog');
      t.equal(connections.length, 3);
      const idle = connections[2] as Socket;
      idle.write('HTTP/1.1 200 OK\r\ncontent-length: 6\r\n\r\nforged');
      await new Promise((resolve) => idle.once('close', resolve));
      await download('blog');
      t.equal(readBuffers.size === 1, hasInternals);
    },
  );
}

/** Starts a proxy for a pod that calls `answer` for each request line, with the number of its connection. */
async function withRawPod(t: Test, answer: (socket: Socket, number: number) => void, dial: Dial = dialTcp) {
  let count = 0;
  const pod = createTcpServer((socket) => {
    const number = ++count;
    t.teardown(() => socket.destroy());
    socket.on('error', () => socket.destroy());
    socket.on('data', (bytes) => bytes.includes(' HTTP/1.1\r\n') && answer(socket, number));
  }).listen(0, '127.0.0.1');
  t.teardown(() => pod.close());
  await once(pod, 'listening');
  const { port } = pod.address() as AddressInfo;
  return startProxy(t, () => () => [{ host: '127.0.0.1', port, dial, pool: 'shop' }]);
}

const numbered = (number: number): string => `HTTP/1.1 200 OK\r\ncontent-length: 1\r\n\r\n${number}`;
const read = async (url: string, init?: RequestInit): Promise<string> => (await fetch(url, init)).text();

t.test('a connection is not reused if more than the response came, or less than the request went', async (t) => {
  const twice = await withRawPod(t, (socket, number) => socket.write(numbered(number) + numbered(9)));
  t.same([await read(twice), await read(twice)], ['1', '2']);
  const url = await withRawPod(t, (socket, number) => socket.write(numbered(number)));
  t.same([await read(url, { method: 'POST', body: 'whole' }), await read(url)], ['1', '1']);
  const upload = request(url, { method: 'POST', headers: { 'content-length': 9 } });
  upload.write('half');
  const [early] = (await once(upload, 'response')) as [IncomingMessage];
  t.same([await text(early), await read(url)], ['1', '2']);
  upload.destroy();
});

t.test('a client can finish a large upload that the pod has answered early', async (t) => {
  const url = await withRawPod(t, (socket, number) => socket.pause().write(numbered(number)));
  const upload = request(url, { method: 'POST' }).end(Buffer.alloc(32 << 20));
  const [[early]] = (await Promise.all([once(upload, 'response'), once(upload, 'finish')])) as [[IncomingMessage], []];
  t.equal(await text(early), '1');
});

t.test('a file name in UTF-8 reaches the client unchanged, also after the length', async (t) => {
  const disposition = 'attachment; filename="€.txt"';
  const url = await withRawPod(t, (socket) =>
    socket.write(`HTTP/1.1 200 OK\r\ncontent-length: 1\r\ncontent-disposition: ${disposition}\r\n\r\n1`),
  );
  const { headers } = await fetch(url);
  t.equal(String(Buffer.from(headers.get('content-disposition') ?? '', 'latin1')), disposition);
  t.equal(headers.get('content-length'), '1');
});

t.test('a 204 loses its length, for which an HTTP/2 client would reject it', async (t) => {
  const url = await withRawPod(t, (socket) => socket.write('HTTP/1.1 204 No Content\r\ncontent-length: 5\r\n\r\n'));
  t.equal((await fetch(url)).headers.get('content-length'), null);
});

t.test('bytes that arrive before the request has been written are not its response', async (t) => {
  const dial: Dial = async (target) => {
    const socket = await dialTcp(target);
    setImmediate(() => socket.emit('data', Buffer.from(numbered(9))));
    return socket;
  };
  t.match(await read(await withRawPod(t, () => undefined, dial)), 'it came before the request');
});

t.test('a request is refused if its method, path or headers could add lines, or open a tunnel', async (t) => {
  const encode = (parts: Partial<Forwarded>) =>
    encodeRequestHead({ method: 'GET', path: '/', headers: ['host', 'shop'], ...parts } as Forwarded).text;
  t.equal(encode({}), 'GET / HTTP/1.1\r\nhost: shop\r\nconnection: keep-alive\r\n\r\n');
  const refusal = { code: /^(?:MALFORMED_REQUEST|ERR_INVALID_(?:CHAR|HTTP_TOKEN))$/u };
  for (const bad of ['a\r\nb', 'a\nb', 'a\0', 'a\u010a']) {
    for (const parts of [{ method: bad }, { path: bad }, { headers: [bad, 'a'] }, { headers: ['a', bad] }])
      t.throws(() => encode(parts), refusal);
  }
  for (const parts of [{ path: '/a b' }, { method: 'GET /' }, { method: 'connect' }])
    t.throws(() => encode(parts), refusal);
});
