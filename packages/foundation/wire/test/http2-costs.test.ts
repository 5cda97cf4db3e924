/**
 * Tests the HTTP/2 server and client against denial-of-service attacks that use frames and messages that are cheap to
 * send but expensive to process or store.
 */
import { gzipSync } from 'node:zlib';
import t from 'tap';
import { retainedBytes } from '@flotilla/base/test/support/retained-bytes';
import {
  RpcError,
  type RpcServerOptions,
  StatusCode,
  connectService,
  createRpcServer,
  etcdserverpb,
  healthService,
  kvService,
  openChannel,
  pushStreamHandler,
  watchService,
} from '@flotilla/wire';
import { sampled } from '@flotilla/base/test/support/test-run';
import { ReadSlice } from '../dist/http2/read-slice.js';
import { Http2Stream } from '../dist/http2/stream.js';
import { compressedHealthAnswer, floodsOfServers, hpackBomb, serveHostileAnswer } from './support/hostile-server.ts';
import {
  ErrorCode,
  Flag,
  FrameType,
  type RawConnection,
  framesToAnswer,
  block,
  connectRaw,
  data,
  frame,
  goAwayCode,
  headers,
  message,
  preface,
  putFields,
  settings,
  words,
} from './support/raw-client.ts';
import type { Teardown } from './support/rpc-fixture.ts';

const watching = { ...putFields, ':path': '/etcdserverpb.Watch/Watch' };
const streamIds = (count: number): number[] => Array.from({ length: count }, (_, i) => 2 * i + 1);
const turn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));
const compressed = (bytes: Uint8Array): Buffer => message(gzipSync(bytes)).fill(1, 0, 1);
const windowUpdate = (id: number, bytes: number): Buffer => frame(FrameType.WINDOW_UPDATE, 0, id, words(bytes));

/**
 * Opens a raw connection to a new server, on which `Put` responds immediately and `Watch` never reads its requests or
 * responds.
 */
function open(t: Teardown, options: RpcServerOptions = {}): RawConnection {
  const server = createRpcServer('flotilla', options);
  server.add(kvService, { Put: () => ({ header: { revision: 1 } }) });
  server.add(watchService, { Watch: pushStreamHandler(() => new Promise<void>(() => undefined)) });
  const connection = connectRaw(server);
  t.teardown(() => connection.close());
  connection.send(preface, settings());
  return connection;
}

/** Sends the frames in one piece, and lets the server process them. */
async function deliver(connection: RawConnection, frames: readonly Buffer[]): Promise<void> {
  connection.send(Buffer.concat(frames));
  await turn();
}

// This test must run first. Otherwise memory that earlier tests release could hide the growth that it measures.
t.test(
  'the HTTP/2 server buffers a request body sent in one-byte frames without per-frame memory overhead',
  async (t) => {
    const bodies: AsyncIterable<Buffer>[] = [];
    const connection = open(t, { onRequest: (request) => void bodies.push(request) });
    const oneByte = data(1, Buffer.from('x'), 0);
    const before = retainedBytes();
    connection.send(
      headers(1, { ...putFields, 'content-type': 'text/plain' }),
      Buffer.alloc(oneByte.length * 200_000, oneByte),
    );
    await turn();
    const grown = retainedBytes() - before;
    t.ok(grown < 6 << 20, `${grown} bytes`);
    connection.send(data(1, Buffer.from('y')));
    let body = '';
    for await (const chunk of bodies[0] ?? []) body += chunk.toString();
    t.ok(body === `${'x'.repeat(200_000)}y`, 'the body is whole');
  },
);

t.test(
  'a connection WINDOW_UPDATE stays cheap when many streams are blocked by their own windows (CVE-2019-9511)',
  async (t) => {
    const connection = open(t);
    const ids = streamIds(8000);
    const calls = ids.flatMap((id) => [headers(id), data(id, message(Buffer.alloc(0)))]);
    await deliver(connection, [settings({ 4: 0 }), ...calls]);
    const visits = t.capture(
      Http2Stream.prototype,
      'sendQueuedFrame',
      Reflect.get(Http2Stream.prototype, 'sendQueuedFrame'),
    );
    await deliver(
      connection,
      ids.slice(0, 10).map(() => windowUpdate(0, 1)),
    );
    t.equal(visits().length, 0, 'no blocked stream is visited');
    connection.send(windowUpdate(1, 100));
    await connection.until(({ of }) => framesToAnswer(of(1)).ended);
    t.ok(visits().length > 0);
    t.equal(framesToAnswer(connection.of(1)).fields['grpc-status'], '0', 'a stream continues when its window opens');
  },
);

t.test(
  'the HTTP/2 server disconnects a client whose SETTINGS frames keep resizing the flow control windows of many streams (CVE-2019-9515)',
  async (t) => {
    const connection = open(t);
    connection.send(...streamIds(8000).map((id) => headers(id, watching)));
    const change = (count: number): Buffer[] => Array.from({ length: count }, (_, i) => settings({ 4: 1000 + i }));
    await deliver(connection, change(10));
    t.equal(connection.ended, false);
    await deliver(connection, change(1000));
    t.equal(goAwayCode(connection.frames), ErrorCode.ENHANCE_YOUR_CALM);
  },
);

t.test(
  'the HTTP/2 server disconnects a client that sends invalid frames to make the server reset many streams (CVE-2025-8671)',
  async (t) => {
    const provocations = {
      'a window update of 0': (id: number) => windowUpdate(id, 0),
      'a window overflow': (id: number) => windowUpdate(id, 2 ** 31 - 1),
      'a PRIORITY of the wrong size': (id: number) => frame(FrameType.PRIORITY, 0, id, Buffer.alloc(4)),
      'trailers that do not end the stream': (id: number) => headers(id, { a: 'b' }),
    };
    for (const [what, provoke] of sampled(Object.entries(provocations), 2)) {
      const connection = open(t);
      connection.send(...streamIds(10_000).flatMap((id) => [headers(id, watching), provoke(id)]));
      await connection.until(({ ended }) => ended);
      const goAway = connection.frames.findLast(({ type }) => type === FrameType.GOAWAY);
      t.equal(goAway?.payload.toString('latin1', 8), 'too many resets', what);
    }
  },
);

t.test(
  "header lists count toward the connection's memory limit at their size after HPACK decoding (CVE-2016-6581)",
  async (t) => {
    const connection = open(t);
    const withReferences = (id: number, tail: Buffer): Buffer =>
      frame(FrameType.HEADERS, Flag.END_HEADERS, id, Buffer.concat([block(watching), tail]));
    const entry = hpackBomb.subarray(0, hpackBomb.indexOf(0xbe));
    // The first request adds a 4,000-byte entry to the HPACK dynamic table, and every later request references it 15
    // times.
    connection.send(...streamIds(1500).map((id) => withReferences(id, id === 1 ? entry : Buffer.alloc(15, 0xbe))));
    await turn();
    await turn();
    t.equal(framesToAnswer(connection.of(1001)).reset, undefined);
    t.equal(framesToAnswer(connection.of(2999)).reset, ErrorCode.REFUSED_STREAM);
  },
);

t.test('the gRPC server rejects a request that exceeds the default limit of 4 MiB after decompression', async (t) => {
  const connection = open(t);
  const put = (id: number, bytes: number): Buffer[] => [
    headers(id, { ...putFields, 'grpc-encoding': 'gzip' }),
    data(id, compressed(etcdserverpb.PutRequest.encode({ value: Buffer.alloc(bytes) }).finish())),
  ];
  connection.send(...put(1, 4_000_000), ...put(3, 5_000_000));
  await connection.until(({ of }) => framesToAnswer(of(3)).ended);
  t.equal(framesToAnswer(connection.of(1)).fields['grpc-status'], '0');
  t.match(framesToAnswer(connection.of(3)).fields['grpc-message'], 'after decompression larger than max 4194304');
});

t.test(
  'the gRPC server stops decompressing a flood of small messages that each expand to almost the size limit',
  async (t) => {
    let received = 0;
    const connection = open(t, { onReceived: () => received++ });
    const bomb = compressed(
      etcdserverpb.WatchRequest.encode({ create_request: { key: Buffer.alloc(4_000_000) } }).finish(),
    );
    connection.send(
      headers(1, { ...watching, 'grpc-encoding': 'gzip' }),
      ...streamIds(200).map(() => data(1, bomb, 0)),
    );
    await connection.until(({ of }) => of(1).length > 0);
    t.ok(received > 4 && received < 20, `${received} of 200 were decompressed`);
  },
);

t.test("empty gRPC messages that the handler does not read count toward the connection's memory limit", async (t) => {
  const connection = open(t);
  const empties = (id: number): Buffer[] => Array.from({ length: 60 }, () => data(id, Buffer.alloc(16_000), 0));
  connection.send(...streamIds(4).flatMap((id) => [headers(id, watching), ...empties(id)]));
  await connection.until(({ frames }) => frames.some(({ type }) => type === FrameType.RST_STREAM));
  t.equal(framesToAnswer(connection.of(1)).reset, undefined);
  t.equal(framesToAnswer(connection.of(5)).reset, ErrorCode.ENHANCE_YOUR_CALM);
});

t.test(
  'the built-in gRPC client fails the call when a hostile server sends a decompression bomb or a frame flood',
  async (t) => {
    const check = async (port: number) => {
      const channel = openChannel({ target: `127.0.0.1:${port}` });
      return connectService(channel, healthService)
        .Check({})
        .finally(() => channel.close());
    };
    t.match(await check(await serveHostileAnswer(t, compressedHealthAnswer(100))), { status: 1 });
    await t.rejects(check(await serveHostileAnswer(t, compressedHealthAnswer(5 << 20))), {
      message: /after decompression larger than max 4194304/,
    });
    for (const [title, answer] of Object.entries(floodsOfServers)) {
      await t.rejects(
        check(await serveHostileAnswer(t, answer)),
        { status: StatusCode.INTERNAL, message: /too many|too large|invalid header|PUSH_PROMISE/ },
        title,
      );
    }
  },
);

t.test('a response goes on after it has filled its stream again at the moment of resuming', async (t) => {
  const written: number[] = [];
  const connection = open(t, {
    onRequest(_, response) {
      response.writeHead(200, {});
      for (const piece of [1, 2, 3]) response.write(Buffer.alloc(400_000), () => written.push(piece));
    },
  });
  const fields = { ':method': 'GET', ':scheme': 'http', ':path': '/', ':authority': 'a' };
  await deliver(connection, [headers(1, fields, Flag.END_HEADERS | Flag.END_STREAM)]);
  for (let round = 0; round < 20; round++)
    await deliver(connection, [windowUpdate(0, 100_000), windowUpdate(1, 100_000)]);
  t.same(written, [1, 2, 3]);
});

t.test('with readSliceMs, a client that keeps sending lets the event loop run between its chunks', async (t) => {
  const [perChunk, chunks] = [500, 4];
  const ids = streamIds(perChunk * chunks);
  const put = (id: number): Buffer[] => [headers(id, putFields), data(id, message(Buffer.alloc(0)), Flag.END_STREAM)];
  for (const [options, isSliced] of [
    [{}, false],
    [{ readSliceMs: 0 }, true],
  ] as const) {
    const connection = open(t, options);
    const answered = (): number => connection.frames.filter(({ type }) => type === FrameType.DATA).length;
    await turn();
    const iterationEnded = turn();
    for (let chunk = 0; chunk < chunks; chunk++) {
      connection.send(...ids.slice(chunk * perChunk, (chunk + 1) * perChunk).flatMap(put));
    }
    await iterationEnded;
    t.equal(answered(), isSliced ? perChunk : ids.length);
    await connection.until(() => answered() === ids.length);
  }
});

t.test('a call that is refused early is counted, but neither decoded nor handled', async (t) => {
  const statuses: StatusCode[] = [];
  const observer = { started: () => undefined, ended: (status: StatusCode) => void statuses.push(status) };
  const server = createRpcServer('flotilla', { observe: () => observer as never });
  server.add(kvService, { Put: () => ({}) });
  const refusals = [new RpcError(StatusCode.UNAVAILABLE, 'busy')];
  server.refuseEarly?.(kvService.Put, () => refusals.pop());
  const connection = connectRaw(server);
  t.teardown(() => connection.close());
  const put = (id: number, ...bytes: number[]) => [
    headers(id, putFields),
    data(id, message(Buffer.from(bytes)), Flag.END_STREAM),
  ];
  await deliver(connection, [preface, settings(), ...put(1, 0xff), ...put(3)]);
  t.strictSame(statuses, [StatusCode.UNAVAILABLE, StatusCode.OK]);
});

t.test('a slow server reads until it has 256 KiB, but for at most six slices', async (t) => {
  const chunksRead = (durationMs: number): number => {
    const slice = new ReadSlice(25);
    let count = 1;
    while (!slice.spend({ durationMs, bytes: 64 * 1024 }, () => undefined)) count++;
    return count;
  };
  t.strictSame([1, 25, 75].map(chunksRead), [25, 4, 2]);
});
