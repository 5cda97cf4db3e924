/**
 * Tests `openStream`, the client for long-lived bidirectional streams, against both gRPC servers and against a fake
 * server whose HTTP/2 frames the tests write by hand.
 */
import { type AddressInfo, type Server, type Socket, connect, createServer } from 'node:net';
import { Duplex } from 'node:stream';
import * as grpcjs from '@grpc/grpc-js';
import t from 'tap';
import {
  type BidiMethod,
  type ClientStream,
  type Codec,
  type Handlers,
  type RpcServer,
  type RpcServerKind,
  RpcError,
  StatusCode,
  type StreamOptions,
  createRpcServer,
  isRpcError,
  openStream,
  pushStreamHandler,
  rpcServerKinds,
  largestMessageBytes,
} from '@flotilla/wire';
import { Flag, FrameType, block, data, frame, message, settings, words } from './support/raw-client.ts';
import { type Teardown, deferred } from './support/rpc-fixture.ts';

type Bytes = Codec<Uint8Array, Uint8Array>;
const bytes: Bytes = { encode: (plain) => plain, decode: (plain) => plain };
const exchange: BidiMethod<Uint8Array, Uint8Array, Uint8Array, Uint8Array> = {
  kind: 'bidi',
  path: '/test.Frames/Exchange',
  request: bytes,
  response: bytes,
};
const frames = { Exchange: exchange };

interface Served {
  readonly server: RpcServer;
  readonly port: number;
  /** The server's currently open connections. */
  readonly sockets: ReadonlySet<Socket>;
}

async function listen(test: Teardown, onSocket: (socket: Socket) => void): Promise<Served['port']> {
  const listener: Server = createServer({ noDelay: true }, onSocket);
  await new Promise<void>((resolve) => listener.listen(0, '127.0.0.1', resolve));
  test.teardown(() => void listener.close());
  return (listener.address() as AddressInfo).port;
}

async function serve(test: Teardown, kind: RpcServerKind, handlers: Handlers<typeof frames>): Promise<Served> {
  const server = createRpcServer(kind, {
    maxReceiveBytes: largestMessageBytes,
    onBug: (_path, error) => {
      throw error;
    },
  });
  server.add(frames, handlers);
  const sockets = new Set<Socket>();
  const port = await listen(test, (socket) => {
    sockets.add(socket);
    socket.on('close', () => sockets.delete(socket));
    server.accept(socket);
  });
  test.teardown(() => server.close(0));
  return { server, port, sockets };
}

/** An open client stream, with the messages that it has received and a promise for its final error. */
interface Opened {
  readonly stream: ClientStream<Uint8Array>;
  readonly received: Buffer[];
  /** Resolves when at least `count` messages have been received. */
  arrived(count: number): Promise<void>;
  readonly end: Promise<Error | undefined>;
}

type Extra = Partial<StreamOptions<Uint8Array, Uint8Array>>;

function open(test: Teardown, port: number, extra: Extra = {}): Opened {
  const received: Buffer[] = [];
  const end = deferred<Error | undefined>();
  let wanted = Infinity;
  let wake = (): void => undefined;
  const stream = openStream({
    maxReceiveBytes: largestMessageBytes,
    host: '127.0.0.1',
    port,
    method: exchange,
    onEnd: end.resolve,
    ...extra,
    onMessage(bytes) {
      received.push(Buffer.from(bytes));
      extra.onMessage?.(bytes);
      if (received.length >= wanted) wake();
    },
  });
  test.teardown(() => stream.close());
  const arrived = (count: number): Promise<void> =>
    new Promise((resolve) => {
      wanted = count;
      wake = resolve;
      if (received.length >= count) resolve();
    });
  return { stream, received, arrived, end: end.promise };
}

const echo: Handlers<typeof frames> = {
  Exchange: pushStreamHandler(async (requests, sink) => {
    await requests.forEach((request) => void sink.write(request));
    sink.end();
  }),
};

/** Returns a handler that reads no requests until `go` resolves. It then adds up their sizes in `seen.bytes`. */
function holding(go: Promise<void>, seen: { bytes: number }): Handlers<typeof frames> {
  return {
    async *Exchange(requests) {
      yield Buffer.from('ready');
      await go;
      for await (const request of requests) seen.bytes += request.length;
    },
  };
}

function statusAndText(error: unknown): unknown {
  return isRpcError(error) ? [error.status, error.message, error.trailers] : error;
}

/** Makes the same call with a grpc-js client and returns its error, for comparison. */
async function failureOfGrpcJs(test: Teardown, port: number): Promise<grpcjs.ServiceError> {
  const client = new grpcjs.Client(`127.0.0.1:${port}`, grpcjs.credentials.createInsecure());
  test.teardown(() => client.close());
  const plain = (message: Buffer): Buffer => message;
  const call = client.makeBidiStreamRequest(exchange.path, plain, plain);
  call.resume().end();
  return new Promise((resolve) => call.on('error', (error) => resolve(error as grpcjs.ServiceError)));
}

for (const kind of rpcServerKinds) {
  t.test(`${kind}: openStream exchanges messages in order in both directions and ends with OK`, async (t) => {
    const { port, sockets } = await serve(t, kind, echo);
    const { stream, received, arrived, end } = open(t, port);
    const sent = Array.from({ length: 500 }, (_, i) => Buffer.from(`message ${i}`));
    for (const one of sent.slice(0, 250)) t.equal(stream.write(one), true);
    await arrived(250);
    for (const one of sent.slice(250)) stream.writeNow(one);
    stream.end();
    t.equal(await end, undefined);
    t.strictSame(received, sent);
    t.equal(stream.waitingBytes, 0);
    t.equal(stream.write(Buffer.from('after the end')), true);
    await t.resolves(stream.drained());
    for (const socket of sockets) await new Promise((resolve) => socket.once('close', resolve));
  });

  t.test(`${kind}: the server acknowledges a ping on an openStream connection while the call is idle`, async (t) => {
    const { port } = await serve(t, kind, echo);
    const { stream, end } = open(t, port);
    await new Promise<void>((resolve) => stream.ping(resolve));
    await new Promise<void>((resolve) => stream.ping(resolve));
    stream.end();
    t.equal(await end, undefined);
    stream.ping(() => t.fail('nobody is there to answer'));
  });

  t.test(`${kind}: openStream sends and receives messages that are larger than the flow-control windows`, async (t) => {
    const { port } = await serve(t, kind, echo);
    const { stream, received, arrived, end } = open(t, port);
    const sent = [Buffer.alloc(20 * 1024 * 1024, 'a'), Buffer.alloc(0), Buffer.alloc(70_000, 'b'), Buffer.from('c')];
    for (const one of sent) stream.write(one);
    await arrived(4);
    for (const one of sent) stream.write(one);
    stream.end();
    t.equal(await end, undefined);
    t.strictSame(
      received.map((one) => one.length),
      [...sent, ...sent].map((one) => one.length),
    );
    t.ok([...sent, ...sent].every((one, i) => received[i]?.equals(one)));
  });

  t.test(`${kind}: openStream applies backpressure to the writer until the server starts reading`, async (t) => {
    const go = deferred();
    const seen = { bytes: 0 };
    const { port } = await serve(t, kind, holding(go.promise, seen));
    const { stream, arrived, end } = open(t, port);
    await arrived(1);
    const piece = Buffer.alloc(64 * 1024);
    let written = piece.length;
    for (; stream.write(piece); written += piece.length) {
      if (written > 64 * 1024 * 1024) return t.fail('nothing holds up the writer');
    }
    t.ok(stream.waitingBytes > 0);
    go.resolve();
    await stream.drained();
    t.equal(stream.write(piece), true);
    stream.end();
    t.equal(await end, undefined);
    t.equal(seen.bytes, written + piece.length);
  });

  t.test(
    `${kind}: openStream reports the same status, message and trailers for a failed call as a grpc-js client`,
    async (t) => {
      const failure = new RpcError(StatusCode.DATA_LOSS, '100% lost: é\n', {
        trailers: { why: 'disk', 'detail-bin': Buffer.from([1, 2, 255]) },
      });
      const fail = (early: boolean): Handlers<typeof frames> => ({
        Exchange: pushStreamHandler((_requests, sink) => {
          if (!early) sink.write(Buffer.from('before'));
          sink.end(failure);
        }),
      });
      for (const early of [true, false]) {
        const { port } = await serve(t, kind, fail(early));
        const { received, end } = open(t, port);
        const [status, text, trailers] = statusAndText(await end) as [unknown, unknown, Record<string, unknown>];
        t.equal(received.length, early ? 0 : 1);
        const other = await failureOfGrpcJs(t, port);
        t.strictSame([status, text], [other.code, other.details]);
        t.strictSame([status, text], [StatusCode.DATA_LOSS, '100% lost: é\n']);
        t.match(trailers, { why: 'disk', 'detail-bin': Buffer.from([1, 2, 255]) });
        t.strictSame([trailers['detail-bin']], other.metadata.get('detail-bin'));
        t.strictSame([trailers['why']], other.metadata.get('why'));
      }
    },
  );

  t.test(`${kind}: openStream ends with UNIMPLEMENTED if the server has no handler for the method`, async (t) => {
    const { port } = await serve(t, kind, {});
    t.ok(isRpcError(await open(t, port).end, StatusCode.UNIMPLEMENTED));
  });

  t.test(
    `${kind}: an openStream call is canceled on the server when the client aborts or closes it, or when the onMessage callback throws`,
    async (t) => {
      const ends: (() => void)[] = [];
      const { port, sockets } = await serve(t, kind, {
        async *Exchange(_requests, context) {
          yield Buffer.from(context.metadata('who') ?? '');
          await new Promise((resolve) => context.signal.addEventListener('abort', resolve, { once: true }));
          ends.shift()?.();
        },
      });
      const ended = (): Promise<void> => new Promise((resolve) => ends.push(resolve));
      const controller = new AbortController();
      const aborted = open(t, port, { signal: controller.signal, metadata: { Who: 'me' } });
      await aborted.arrived(1);
      t.equal(aborted.received[0]?.toString(), 'me');
      let over = ended();
      controller.abort();
      t.ok(isRpcError(await aborted.end, StatusCode.CANCELLED));
      await over;

      over = ended();
      const closed = open(t, port, { onEnd: () => t.fail('the owner closed it itself') });
      await closed.arrived(1);
      closed.stream.close();
      await over;

      over = ended();
      const broken = open(t, port, {
        onMessage: () => {
          throw new TypeError('not welcome');
        },
      });
      t.match(await broken.end, new TypeError('not welcome'));
      await over;
      const late = open(t, port, { signal: AbortSignal.abort() });
      t.ok(isRpcError(await late.end, StatusCode.CANCELLED));
      for (const socket of sockets) await new Promise((resolve) => socket.once('close', resolve));
    },
  );

  t.test(`${kind}: a server that shuts down gracefully lets an openStream call finish`, async (t) => {
    const { port, server } = await serve(t, kind, echo);
    const { stream, received, arrived, end } = open(t, port);
    stream.write(Buffer.from('before'));
    await arrived(1);
    const closing = server.close(3_600_000);
    stream.write(Buffer.from('after'));
    await arrived(2);
    stream.end();
    t.equal(await end, undefined);
    t.strictSame(received.map(String), ['before', 'after']);
    await closing;
  });

  t.test(`${kind}: openStream ends with UNAVAILABLE when the server stops without a grace period`, async (t) => {
    const { port, server } = await serve(t, kind, echo);
    const { stream, arrived, end } = open(t, port);
    stream.write(Buffer.from('before'));
    await arrived(1);
    await server.close(0);
    t.ok(isRpcError(await end, StatusCode.UNAVAILABLE));
  });

  t.test(`${kind}: openStream ends with UNAVAILABLE when its TCP connection is reset`, async (t) => {
    const { port, sockets } = await serve(t, kind, echo);
    const { stream, arrived, end } = open(t, port);
    stream.write(Buffer.from('before'));
    await arrived(1);
    for (const socket of sockets) socket.resetAndDestroy();
    t.ok(isRpcError(await end, StatusCode.UNAVAILABLE));
  });

  t.test(`${kind}: openStream can use an existing socket, and closes it when the stream ends`, async (t) => {
    const { port } = await serve(t, kind, echo);
    const socket = connect({ host: '127.0.0.1', port });
    const { stream, received, end } = open(t, port, { socket });
    stream.write(Buffer.from('over a given socket'));
    stream.end();
    t.equal(await end, undefined);
    t.strictSame(received.map(String), ['over a given socket']);
    t.equal(socket.destroyed, true);
    const dead = open(t, port, { socket });
    t.ok(isRpcError(await dead.end, StatusCode.UNAVAILABLE));
  });
}

t.test('openStream ends with UNAVAILABLE and reports ECONNREFUSED when the port is closed', async (t) => {
  const listener = createServer();
  await new Promise<void>((resolve) => listener.listen(0, '127.0.0.1', resolve));
  const { port } = listener.address() as AddressInfo;
  await new Promise((resolve) => listener.close(resolve));
  const { stream, end } = open(t, port);
  stream.write(Buffer.from('lost'));
  const error = await end;
  t.ok(isRpcError(error, StatusCode.UNAVAILABLE));
  t.match(error?.message, `connect ECONNREFUSED 127.0.0.1:${port}`);
  t.equal(stream.waitingBytes, 0);
});

/**
 * Opens a stream to a fake server that replies with SETTINGS followed by the frames in `says`. The bytes that the
 * client sends are collected in `heard`.
 */
async function openByHand(test: Teardown, says: readonly Buffer[], extra: Extra = {}): Promise<Opened & Peer> {
  const heard: Buffer[] = [];
  const accepted = deferred<Socket>();
  const closed = deferred();
  const port = await listen(test, (socket) => {
    socket.on('data', (chunk) => heard.push(chunk));
    socket.on('error', () => undefined);
    socket.on('close', () => closed.resolve());
    socket.once('data', () => socket.write(Buffer.concat([settings(), ...says])));
    accepted.resolve(socket);
  });
  const opened = open(test, port, extra);
  const socket = await accepted.promise;
  test.teardown(() => void socket.destroy());
  return { ...opened, socket, heard, closed: closed.promise };
}

interface Peer {
  readonly socket: Socket;
  readonly heard: readonly Buffer[];
  readonly closed: Promise<void>;
}

const headBlock = block({ ':status': '200', 'content-type': 'application/grpc' });
const head = frame(FrameType.HEADERS, Flag.END_HEADERS, 1, headBlock);
const hello = data(1, message(Buffer.from('hello')), 0);
const trailers = (fields: Readonly<Record<string, string>>): Buffer =>
  frame(FrameType.HEADERS, Flag.END_HEADERS | Flag.END_STREAM, 1, block(fields));
const reset = (code: number): Buffer => frame(FrameType.RST_STREAM, 0, 1, words(code));
const goAway = (lastStreamId: number, text = ''): Buffer =>
  frame(FrameType.GOAWAY, 0, 0, Buffer.concat([words(lastStreamId, 0), Buffer.from(text)]));
const padded = (plain: Buffer): Buffer => data(1, Buffer.concat([Buffer.of(3), plain, Buffer.alloc(3)]), Flag.PADDED);

const wellFormed: Readonly<Record<string, readonly Buffer[]>> = {
  plain: [head, hello, trailers({ 'grpc-status': '0' })],
  'a 1xx response before the headers': [
    frame(FrameType.HEADERS, Flag.END_HEADERS, 1, block({ ':status': '103' })),
    head,
    hello,
    trailers({ 'grpc-status': '0' }),
  ],
  'split headers, padding, empty DATA and ignorable frames': [
    frame(FrameType.HEADERS, 0, 1, headBlock.subarray(0, 5)),
    frame(FrameType.CONTINUATION, Flag.END_HEADERS, 1, headBlock.subarray(5)),
    frame(99, 0, 7, Buffer.from('?')),
    data(1, Buffer.alloc(0), 0),
    padded(message(Buffer.from('hello')).subarray(0, 4)),
    data(1, message(Buffer.from('hello')).subarray(4), 0),
    frame(FrameType.PRIORITY, 0, 1, words(0, 0).subarray(0, 5)),
    trailers({ 'grpc-status': '0' }),
  ],
  'a GOAWAY that still includes the stream': [head, goAway(1), hello, trailers({ 'grpc-status': '0' })],
};

for (const [name, says] of Object.entries(wellFormed)) {
  t.test(`openStream accepts a well-formed response: ${name}`, async (t) => {
    const { received, end, closed } = await openByHand(t, says);
    t.equal(await end, undefined);
    t.strictSame(received.map(String), ['hello']);
    await closed;
  });
}

const endings: Readonly<Record<string, readonly [says: readonly Buffer[], status: StatusCode]>> = {
  'RST_STREAM with CANCEL': [[head, reset(8)], StatusCode.CANCELLED],
  'RST_STREAM with REFUSED_STREAM': [[reset(7)], StatusCode.UNAVAILABLE],
  'RST_STREAM with ENHANCE_YOUR_CALM': [[head, hello, reset(11)], StatusCode.RESOURCE_EXHAUSTED],
  'RST_STREAM with NO_ERROR': [[head, hello, reset(0)], StatusCode.INTERNAL],
  'a GOAWAY that excludes the stream': [[goAway(0, 'too busy')], StatusCode.UNAVAILABLE],
  'trailers without grpc-status': [[head, hello, trailers({})], StatusCode.INTERNAL],
  'END_STREAM without trailers': [[head, data(1, Buffer.alloc(0))], StatusCode.INTERNAL],
  'trailers in the middle of a message': [
    [head, hello, data(1, Buffer.of(0, 0), 0), trailers({ 'grpc-status': '0' })],
    StatusCode.INTERNAL,
  ],
  'an unknown grpc-status': [[head, trailers({ 'grpc-status': '99' })], StatusCode.UNKNOWN],
  'a plain HTTP 503 response': [[trailers({ ':status': '503' })], StatusCode.UNAVAILABLE],
  'a plain HTTP 404 response with a body': [
    [frame(FrameType.HEADERS, Flag.END_HEADERS, 1, block({ ':status': '404' })), data(1, Buffer.from('no such page'))],
    StatusCode.UNIMPLEMENTED,
  ],
  'DATA before the response headers': [[hello], StatusCode.INTERNAL],
  'DATA on a stream that was never opened': [[data(3, Buffer.from('x'))], StatusCode.INTERNAL],
  'a PUSH_PROMISE': [[frame(FrameType.PUSH_PROMISE, Flag.END_HEADERS, 1, words(2))], StatusCode.INTERNAL],
  'a WINDOW_UPDATE that overflows the window': [
    [frame(FrameType.WINDOW_UPDATE, 0, 1, words(0x7fff_ffff))],
    StatusCode.INTERNAL,
  ],
  'an oversized frame': [[head, Buffer.of(0xff, 0xff, 0xff, 0, 0, 0, 0, 0, 1)], StatusCode.INTERNAL],
};

for (const [name, [says, status]] of Object.entries(endings)) {
  t.test(
    `openStream fails with the right status and closes its connection when the server sends ${name}`,
    async (t) => {
      const { end, closed } = await openByHand(t, says);
      const error = await end;
      t.ok(isRpcError(error, status), String(error));
      await closed;
    },
  );
}

t.test('openStream closes the connection when the server floods it with pings', async (t) => {
  const pings = Array.from({ length: 10_000 }, () => frame(FrameType.PING, 0, 0, Buffer.alloc(8)));
  const { end, closed } = await openByHand(t, [head, ...pings]);
  t.ok(isRpcError(await end, StatusCode.INTERNAL));
  await closed;
});

t.test(
  "openStream acknowledges the server's pings, and disconnects from a server that does not acknowledge keepalive pings",
  async (t) => {
    const ping = frame(FrameType.PING, 0, 0, Buffer.from('pingpong'));
    const { end, heard, closed } = await openByHand(t, [head, ping], { keepaliveMs: 20, keepaliveTimeoutMs: 20 });
    const error = await end;
    t.ok(isRpcError(error, StatusCode.UNAVAILABLE));
    t.equal(error?.message, 'the server is not responding');
    await closed;
    const all = Buffer.concat(heard);
    t.ok(all.includes(frame(FrameType.PING, Flag.ACK, 0, Buffer.from('pingpong'))));
    t.ok(all.includes(frame(FrameType.PING, 0, 0, words(0, 1))));
  },
);

t.test(
  'openStream batches the writes of one event loop iteration into one socket write, while writeNow flushes immediately',
  async (t) => {
    const chunks: string[] = [];
    const written = deferred();
    const socket = new Duplex({
      read: () => undefined,
      write(chunk: Buffer, _encoding, callback) {
        chunks.push(chunk.toString('latin1'));
        callback();
        if (chunks.some((text) => text.includes('third'))) written.resolve();
      },
    });
    const { stream } = open(t, 1, { socket });
    stream.writeNow(Buffer.from('first'));
    t.match(chunks.at(-1), 'first');
    const before = chunks.length;
    stream.write(Buffer.from('second'));
    stream.write(Buffer.from('third'));
    t.equal(chunks.length, before);
    await written.promise;
    t.equal(chunks.length, before + 1);
    t.match(chunks.at(-1), 'second');
    stream.write(Buffer.from('fourth'));
    stream.writeNow(Buffer.from('fifth'));
    t.equal(chunks.length, before + 2);
    t.ok(chunks.at(-1)?.includes('fourth') === true && chunks.at(-1)?.includes('fifth') === true);
    stream.close();
    t.equal(socket.destroyed, true);
  },
);

t.test('openStream reports the error for each address when connecting to all addresses of a host fails', async (t) => {
  const socket = new Duplex({ read: () => undefined, write: () => undefined });
  const { end } = open(t, 1, { socket });
  socket.destroy(new AggregateError([new Error('first address'), new Error('second address')]));
  const error = await end;
  t.ok(isRpcError(error, StatusCode.UNAVAILABLE));
  t.equal(error?.message, 'first address, second address');
});
