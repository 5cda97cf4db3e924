/** Tests our HTTP/2 server frame by frame. */
import t from 'tap';
import {
  type Handlers,
  RpcError,
  StatusCode,
  createRpcServer,
  etcdserverpb,
  kvService,
  pushStreamHandler,
  watchService,
} from '@flotilla/wire';
import { aborted, deferred } from './support/rpc-fixture.ts';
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

const echo: Handlers<typeof kvService> = { Put: ({ value }) => ({ prev_kv: { value } }) };
const hello = Buffer.concat([preface, settings()]);

function open(
  t: Teardown,
  kv: Handlers<typeof kvService> = echo,
  watch: Handlers<typeof watchService> = {},
): RawConnection {
  const server = createRpcServer('flotilla', {
    onBug: (_path, error) => {
      throw error;
    },
  });
  server.add(kvService, kv);
  server.add(watchService, watch);
  const connection = connectRaw(server);
  t.teardown(() => connection.close());
  return connection;
}

const put = (value: string): Buffer => message(etcdserverpb.PutRequest.encode({ value: Buffer.from(value) }).finish());
const valueOf = (body: Buffer): string =>
  Buffer.from(etcdserverpb.PutResponse.decode(body.subarray(5)).prev_kv?.value ?? []).toString();
const answered =
  (...streamIds: readonly number[]) =>
  (connection: RawConnection): boolean =>
    streamIds.every((streamId) => framesToAnswer(connection.of(streamId)).ended);
const wasReset =
  (streamId: number) =>
  (connection: RawConnection): boolean =>
    framesToAnswer(connection.of(streamId)).reset !== undefined;

/**
 * Returns the bytes of a client connection with two calls. The second call uses CONTINUATION frames, and split, empty
 * and padded DATA frames.
 */
function session(): Buffer {
  const [first, second] = [put('first'), put('second, which comes in pieces')];
  const fields = block({ ...putFields, 'x-long': 'y'.repeat(200) });
  return Buffer.concat([
    hello,
    headers(1),
    data(1, first),
    frame(FrameType.HEADERS, 0, 3, fields.subarray(0, 50)),
    frame(FrameType.CONTINUATION, 0, 3, fields.subarray(50, 51)),
    frame(FrameType.CONTINUATION, Flag.END_HEADERS, 3, fields.subarray(51)),
    data(3, second.subarray(0, 3), 0),
    frame(FrameType.PING, 0, 0, Buffer.from('pingpong')),
    data(3, Buffer.alloc(0), 0),
    data(3, Buffer.concat([Buffer.of(2), second.subarray(3, 11), Buffer.alloc(2)]), Flag.PADDED),
    data(3, second.subarray(11), Flag.END_STREAM),
  ]);
}

t.test("the HTTP/2 server parses a client's bytes correctly wherever they are split into two reads", async (t) => {
  const bytes = session();
  const failures: number[] = [];
  for (let cut = 1; cut < bytes.length; cut++) {
    const connection = open(t);
    connection.send(bytes.subarray(0, cut));
    // Yield to the event loop, so that the server reads the first part before the second part arrives.
    await new Promise((resolve) => setImmediate(resolve));
    connection.send(bytes.subarray(cut));
    await connection.until((each) => answered(1, 3)(each) || each.ended);
    const values = [1, 3].map((streamId) => valueOf(framesToAnswer(connection.of(streamId)).body));
    if (values.join() !== 'first,second, which comes in pieces') failures.push(cut);
    connection.close();
  }
  t.same(failures, []);
});

t.test("the HTTP/2 server parses a client's bytes correctly when they arrive one at a time", async (t) => {
  const connection = open(t);
  for (const byte of session()) {
    connection.send(Buffer.of(byte));
    await new Promise((resolve) => process.nextTick(resolve));
  }
  await connection.until(answered(1, 3));
  t.equal(valueOf(framesToAnswer(connection.of(3)).body), 'second, which comes in pieces');
  const pong = connection.frames.find(({ type, flags }) => type === FrameType.PING && flags === Flag.ACK);
  t.equal(pong?.payload.toString(), 'pingpong');
});

t.test('the HTTP/2 server batches the responses of one event loop iteration into one write', async (t) => {
  const connection = open(t);
  connection.send(hello, ...[1, 3, 5].flatMap((streamId) => [headers(streamId), data(streamId, put(`${streamId}`))]));
  t.equal(connection.frames.length, 0, 'nothing before the end of the turn');
  await connection.until(answered(1, 3, 5));
  t.same(
    [1, 3, 5].map((streamId) => valueOf(framesToAnswer(connection.of(streamId)).body)),
    ['1', '3', '5'],
  );
});

t.test('the HTTP/2 server sends a response within the flow control windows, and sends the trailers last', async (t) => {
  const connection = open(t);
  const value = 'z'.repeat(100_000);
  connection.send(
    preface,
    settings({ 4: 10 }),
    headers(1),
    ...pieces(put(value)).map((piece) => data(1, piece, 0)),
    data(1, Buffer.alloc(0)),
  );
  const received = (): number => framesToAnswer(connection.of(1)).body.length;
  await connection.until(() => received() === 10);
  connection.send(frame(FrameType.WINDOW_UPDATE, 0, 1, words(50)));
  await connection.until(() => received() === 60);
  // Raise the stream's window to 1,000,000 bytes. The connection's window still limits the response to 65,535 bytes.
  connection.send(settings({ 4: 1_000_000 }));
  await connection.until(() => received() === 65_535);
  t.equal(framesToAnswer(connection.of(1)).ended, false);
  t.ok(connection.of(1).every(({ payload }) => payload.length <= 16_384));
  connection.send(frame(FrameType.WINDOW_UPDATE, 0, 0, words(1_000_000)));
  await connection.until(answered(1));
  t.equal(valueOf(framesToAnswer(connection.of(1)).body), value);
});

t.test(
  "the HTTP/2 server shares the connection's flow control window among the streams that wait for it",
  async (t) => {
    const connection = open(t);
    const big = put('b'.repeat(200_000));
    connection.send(preface, settings({ 4: 1_000_000 }));
    for (const streamId of [1, 3]) {
      const body = pieces(big).map((piece) => data(streamId, piece, 0));
      connection.send(headers(streamId), ...body, data(streamId, Buffer.alloc(0)));
    }
    const received = (streamId: number): number => framesToAnswer(connection.of(streamId)).body.length;
    await connection.until(() => received(1) + received(3) === 65_535);
    connection.send(frame(FrameType.WINDOW_UPDATE, 0, 0, words(100_000)));
    await connection.until(() => received(1) + received(3) === 165_535);
    t.ok(received(3) > 32_768, 'the second stream is not starved');
  },
);

t.test("the HTTP/2 server replenishes a stream's flow control window as it consumes the request", async (t) => {
  const connection = open(t);
  const value = 'v'.repeat(3_000_000);
  connection.send(hello, frame(FrameType.WINDOW_UPDATE, 0, 0, words(10_000_000)), headers(1));
  for (const piece of pieces(put(value))) connection.send(data(1, piece, 0));
  await connection.until(() => given(connection, 1) >= 1_000_000);
  connection.send(frame(FrameType.WINDOW_UPDATE, 0, 1, words(10_000_000)), data(1, Buffer.alloc(0)));
  await connection.until(answered(1));
  t.equal(valueOf(framesToAnswer(connection.of(1)).body), value);
});

t.test('the HTTP/2 server resets a stream on which the client exceeds the flow control window', async (t) => {
  const connection = open(
    t,
    {},
    {
      Watch: pushStreamHandler(async (_requests, sink, { signal }) => {
        await aborted(signal);
        sink.end();
      }),
    },
  );
  const fields = { ...putFields, ':path': '/etcdserverpb.Watch/Watch' };
  connection.send(hello, headers(1, fields));
  const request = message(etcdserverpb.WatchRequest.encode({ create_request: { key: Buffer.alloc(15_000) } }).finish());
  for (let sent = 0; sent < 2 * 1024 * 1024; sent += request.length) connection.send(data(1, request, 0));
  await connection.until(wasReset(1));
  t.equal(framesToAnswer(connection.of(1)).reset, ErrorCode.FLOW_CONTROL_ERROR);
});

t.test(
  'the HTTP/2 server starts its next header block with a table size update after the client shrinks the HPACK table',
  async (t) => {
    const connection = open(t);
    connection.send(preface, settings({ 1: 0 }), headers(1), data(1, put('x')), headers(3), data(3, put('y')));
    await connection.until(answered(1, 3));
    const firstBytes = connection.frames
      .filter(({ type }) => type === FrameType.HEADERS)
      .map(({ payload }) => payload[0]);
    t.same(firstBytes, [0x20, 0, 0x88, 0], 'an update, trailers, a status, trailers');
  },
);

t.test('the HTTP/2 server resets the stream of a malformed request and keeps serving other streams', async (t) => {
  const without = (name: string): Record<string, string> =>
    Object.fromEntries(Object.entries(putFields).filter(([key]) => key !== name));
  const malformed: Readonly<Record<string, Buffer>> = {
    'no path': block(without(':path')),
    'no method': block(without(':method')),
    'a pseudo-header field after a regular field': Buffer.concat([block(without(':path')), block({ ':path': '/x' })]),
    'an unknown pseudo-header field': block({ ':odd': '1', ...putFields }),
    'a repeated path': Buffer.concat([block({ ':path': '/x' }), block(putFields)]),
    'an upper-case name': block({ ...putFields, 'X-Upper': '1' }),
    'a name with a space': block({ ...putFields, 'x y': '1' }),
    'a value with a line feed': block({ ...putFields, x: 'a\nb' }),
    'a connection header': block({ ...putFields, connection: 'close' }),
    'te other than trailers': block({ ...putFields, te: 'gzip' }),
    'a content-length that is not a number': block({ ...putFields, 'content-length': 'many' }),
  };
  const connection = open(t);
  connection.send(hello);
  let streamId = 1;
  for (const [what, bytes] of Object.entries(malformed)) {
    connection.send(frame(FrameType.HEADERS, Flag.END_HEADERS | Flag.END_STREAM, streamId, bytes));
    await connection.until(wasReset(streamId));
    t.equal(framesToAnswer(connection.of(streamId)).reset, ErrorCode.PROTOCOL_ERROR, what);
    streamId += 2;
  }
  connection.send(headers(streamId), data(streamId, put('fine')));
  await connection.until(answered(streamId));
  t.equal(valueOf(framesToAnswer(connection.of(streamId)).body), 'fine');
});

t.test(
  'the gRPC server returns the appropriate HTTP status and gRPC status for each kind of invalid request header',
  async (t) => {
    const cases: readonly (readonly [Record<string, string>, string, string])[] = [
      [{ 'content-type': 'text/plain' }, '415', '3'],
      [{ 'content-type': 'application/grpcx' }, '415', '3'],
      [{ ':method': 'GET' }, '405', '13'],
      [{ 'grpc-timeout': 'soon' }, '400', '13'],
      [{ 'grpc-encoding': 'br' }, '200', '12'],
      [{ ':path': '/etcdserverpb.KV/None' }, '200', '12'],
      [{ ':path': 'nonsense' }, '200', '12'],
      [{ 'x-large': 'x'.repeat(16_000), 'y-large': 'y'.repeat(100) }, '200', '0'],
    ];
    const connection = open(t);
    connection.send(hello);
    for (const [i, [change, status, grpcStatus]] of cases.entries()) {
      const streamId = 2 * i + 1;
      connection.send(headers(streamId, { ...putFields, ...change }), data(streamId, put('x')));
      await connection.until(answered(streamId));
      t.match(
        framesToAnswer(connection.of(streamId)).fields,
        { ':status': status, 'grpc-status': grpcStatus },
        JSON.stringify(change).slice(0, 60),
      );
    }
  },
);

t.test(
  'the gRPC server rejects unknown services and methods with the same messages as other gRPC servers',
  async (t) => {
    const texts: Readonly<Record<string, string>> = {
      '/etcdserverpb.KV/Range': 'method Range not implemented',
      '/etcdserverpb.KV/None': 'unknown method None for service etcdserverpb.KV',
      '/no.Service/None': 'unknown service no.Service',
      nonsense: 'malformed method name: "nonsense"',
    };
    const connection = open(t);
    connection.send(hello);
    for (const [i, [path, text]] of Object.entries(texts).entries()) {
      const streamId = 2 * i + 1;
      connection.send(headers(streamId, { ...putFields, ':path': path }), data(streamId, put('x')));
      await connection.until(answered(streamId));
      t.equal(framesToAnswer(connection.of(streamId)).fields['grpc-message'], text);
    }
  },
);

t.test(
  'the gRPC server escapes leading and trailing spaces in grpc-message, because clients would drop the header otherwise',
  async (t) => {
    const connection = open(t, { Put: () => Promise.reject(new RpcError(StatusCode.NOT_FOUND, ' a b ')) });
    connection.send(hello, headers(1, putFields), data(1, put('x')));
    await connection.until(answered(1));
    t.equal(framesToAnswer(connection.of(1)).fields['grpc-message'], '%20a b%20');
  },
);

t.test('the HTTP/2 server resets a stream whose body does not match its content-length', async (t) => {
  const connection = open(t);
  connection.send(hello, headers(1, { ...putFields, 'content-length': '3' }), data(1, put('longer')));
  await connection.until(wasReset(1));
  t.equal(framesToAnswer(connection.of(1)).reset, ErrorCode.PROTOCOL_ERROR);
});

t.test(
  'the gRPC server fails a unary call with status INTERNAL unless its body is exactly one valid message',
  async (t) => {
    const connection = open(t);
    const whole = put('x');
    const bodies = [
      Buffer.alloc(0),
      whole.subarray(0, 3),
      whole.subarray(0, -1),
      Buffer.concat([whole, whole]),
      message(Buffer.of(0xff)),
    ];
    connection.send(hello);
    for (const [i, body] of bodies.entries()) {
      const streamId = 2 * i + 1;
      connection.send(headers(streamId), data(streamId, body));
      await connection.until(answered(streamId));
      t.equal(framesToAnswer(connection.of(streamId)).fields['grpc-status'], '13');
    }
  },
);

t.test(
  'the HTTP/2 server responds to a connection-level protocol violation by sending GOAWAY with the right error code and closing the connection',
  async (t) => {
    const cases: Readonly<Record<string, readonly [number, Buffer]>> = {
      'another preface': [ErrorCode.PROTOCOL_ERROR, Buffer.from('GET / HTTP/1.1\r\nhost: test\r\n\r\n')],
      'no SETTINGS first': [ErrorCode.PROTOCOL_ERROR, Buffer.concat([preface, headers(1)])],
      'a frame that is too large': [
        ErrorCode.FRAME_SIZE_ERROR,
        Buffer.concat([hello, Buffer.of(1, 0, 0, 0, 0, 0, 0, 0, 1)]),
      ],
      'DATA for a stream that was never opened': [ErrorCode.PROTOCOL_ERROR, Buffer.concat([hello, data(5, put('x'))])],
      'an even stream': [ErrorCode.PROTOCOL_ERROR, Buffer.concat([hello, headers(2)])],
      'a stream ID lower than an earlier one': [
        ErrorCode.STREAM_CLOSED,
        Buffer.concat([hello, headers(5), data(5, put('x')), headers(3)]),
      ],
      'a frame within a header block': [
        ErrorCode.PROTOCOL_ERROR,
        Buffer.concat([hello, headers(1, putFields, 0), settings()]),
      ],
      'an invalid HPACK index': [
        ErrorCode.COMPRESSION_ERROR,
        Buffer.concat([hello, frame(FrameType.HEADERS, Flag.END_HEADERS, 1, Buffer.of(0xff, 0x20))]),
      ],
      'a push promise': [ErrorCode.PROTOCOL_ERROR, Buffer.concat([hello, frame(5, Flag.END_HEADERS, 1)])],
      'a window that overflows': [
        ErrorCode.FLOW_CONTROL_ERROR,
        Buffer.concat([hello, frame(FrameType.WINDOW_UPDATE, 0, 0, words(0x7fff_ffff))]),
      ],
      'a window increment of zero': [
        ErrorCode.PROTOCOL_ERROR,
        Buffer.concat([hello, frame(FrameType.WINDOW_UPDATE, 0, 0, words(0))]),
      ],
      'a ping of a wrong size': [
        ErrorCode.FRAME_SIZE_ERROR,
        Buffer.concat([hello, frame(FrameType.PING, 0, 0, words(1))]),
      ],
      'settings of a wrong size': [
        ErrorCode.FRAME_SIZE_ERROR,
        Buffer.concat([hello, frame(FrameType.SETTINGS, 0, 0, words(1))]),
      ],
      'a setting with an invalid value': [ErrorCode.PROTOCOL_ERROR, Buffer.concat([preface, settings({ 5: 1 })])],
    };
    for (const [what, [code, bytes]] of Object.entries(cases)) {
      const connection = open(t);
      connection.send(bytes);
      await connection.until(({ ended }) => ended);
      t.equal(goAwayCode(connection.frames), code, what);
    }
  },
);

t.test("the gRPC server aborts the handler's signal when the client resets the stream", async (t) => {
  const began = deferred<AbortSignal>();
  const connection = open(t, {
    Put(_request, { signal }) {
      began.resolve(signal);
      return new Promise(() => undefined);
    },
  });
  connection.send(hello, headers(1), data(1, put('x')));
  const signal = await began.promise;
  connection.send(frame(FrameType.RST_STREAM, 0, 1, words(8)));
  await aborted(signal);
  t.same(connection.of(1), []);
});

t.test('the gRPC server enforces the deadline in grpc-timeout without help from the client', async (t) => {
  // This timer keeps the test process alive, because the connection has no real socket that would.
  const alive = setInterval(() => undefined, 1000);
  t.teardown(() => clearInterval(alive));
  const began = deferred<AbortSignal>();
  const connection = open(t, {
    Put(_request, { signal }) {
      began.resolve(signal);
      return new Promise(() => undefined);
    },
  });
  connection.send(hello, headers(1, { ...putFields, 'grpc-timeout': '20m' }), data(1, put('x')));
  await connection.until(answered(1));
  t.match(framesToAnswer(connection.of(1)).fields, { 'grpc-status': '4', 'grpc-message': 'context deadline exceeded' });
  await aborted(await began.promise);
});

function pieces(bytes: Buffer): readonly Buffer[] {
  return Array.from({ length: Math.ceil(bytes.length / 16_384) }, (_, i) =>
    bytes.subarray(16_384 * i, 16_384 * (i + 1)),
  );
}

/**
 * Returns the total number of bytes that the server has added to a stream's flow control window with WINDOW_UPDATE
 * frames.
 */
function given(connection: RawConnection, streamId: number): number {
  const updates = connection.of(streamId).filter(({ type }) => type === FrameType.WINDOW_UPDATE);
  return updates.reduce((sum, { payload }) => sum + payload.readUInt32BE(0), 0);
}
