/** Tests the documented limits of an HTTP/2 connection, just below and just above each. */
import { setImmediate as turn } from 'node:timers/promises';
import { gzipSync } from 'node:zlib';
import { ClientBudget, createManualClock } from '@flotilla/base';
import { override } from '@flotilla/base/test/support/bench';
import { exceeded, kibibyte, mebibyte, refuseIf, testBoundaries } from '@flotilla/base/test/support/boundaries';
import { type RpcServerOptions, createRpcServer, etcdserverpb, kvService } from '@flotilla/wire';
import t, { type Test } from 'tap';
import {
  Flag,
  FrameType,
  block,
  connectRaw,
  data,
  frame,
  framesToAnswer,
  headers,
  message,
  preface,
  putFields,
  settings,
  words,
} from './support/raw-client.ts';

/** The rate limits refill only when a test advances this time. */
let nowMs = 1e12;
const emptyPut = message(new Uint8Array(0));
const streamId = (index: number): number => 2 * index + 1;
const many = (length: number, make: (index: number) => Buffer): Buffer =>
  Buffer.concat(Array.from({ length }, (_, index) => make(index)));

function open(t: Test, { stalled = false, responseBytes = 0 } = {}, options: RpcServerOptions = {}) {
  override(t, performance, 'now', () => nowMs);
  const server = createRpcServer('flotilla', options);
  const counts = { served: 0 };
  server.add(kvService, { Put: () => (counts.served++, { prev_kv: { value: Buffer.alloc(responseBytes) } }) });
  const connection = connectRaw(server, { stalled });
  t.teardown(() => connection.close());
  connection.send(preface, settings({ 4: 0x7fff_ffff }), frame(FrameType.WINDOW_UPDATE, 0, 0, words(0x7fff_0000)));
  /** Sends frames, and throws if the server ends the connection, resets a stream or fails a call. */
  const deliver = async (...bytes: readonly Buffer[]): Promise<void> => {
    connection.send(...bytes);
    for (let turns = 0; turns < 3; turns++) await turn();
    for (const one of connection.frames) {
      if (one.type === FrameType.GOAWAY) throw new Error(`GOAWAY ${one.payload.toString('latin1', 8)}`);
      const {
        reset,
        fields: { 'grpc-status': status = '0', 'grpc-message': text },
      } = framesToAnswer([one]);
      if (reset !== undefined) throw new Error(`reset ${reset}`);
      if (status !== '0') throw new Error(`${status} ${text}`);
    }
  };
  return { connection, counts, deliver };
}

/** Sends a call whose header block is cut into this many frames. */
function callInFrames(bytes: Buffer, count: number): Buffer {
  const cut = (index: number): number => Math.floor((bytes.length * index) / count);
  const frames = many(count, (index) =>
    frame(
      index === 0 ? FrameType.HEADERS : FrameType.CONTINUATION,
      index === count - 1 ? Flag.END_HEADERS : 0,
      1,
      bytes.subarray(cut(index), cut(index + 1)),
    ),
  );
  return Buffer.concat([frames, data(1, emptyPut)]);
}

/** RFC 7541 counts 32 bytes for each field besides its name and value. */
function headerListOf(bytes: number): Buffer {
  const fields = {
    ...putFields,
    ...Object.fromEntries(['a', 'b', 'c', 'd'].map((name) => [name, 'x'.repeat(15_000)])),
    e: '',
  };
  const used = Object.entries(fields).reduce((sum, [name, value]) => sum + name.length + value.length + 32, 0);
  return block({ ...fields, e: 'x'.repeat(bytes - used) });
}

const bomb = message(gzipSync(etcdserverpb.PutRequest.encode({ value: Buffer.alloc(mebibyte) }).finish())).fill(
  1,
  0,
  1,
);
/** Each of these is a limit with a burst and a rate, and `unit` uses one of its units. */
const rates = {
  'frames that advance no request': {
    burst: 7_500,
    perSecond: 500,
    margin: 5,
    unit: () => frame(99, 0, 0),
    refusal: /^GOAWAY too many empty frames/u,
  },
  'resets of unanswered streams': {
    burst: 3_000,
    perSecond: 200,
    margin: 0,
    unit: (id: number) => Buffer.concat([headers(id), frame(FrameType.RST_STREAM, 0, id, words(8))]),
    refusal: /^GOAWAY too many resets/u,
  },
  'MiB of data that expands more than 20-fold': {
    burst: 48,
    perSecond: 8,
    margin: 4,
    unit: (id: number) => Buffer.concat([headers(id, { ...putFields, 'grpc-encoding': 'gzip' }), data(id, bomb)]),
    refusal: /^14 grpc: too many highly compressed messages/u,
  },
};

for (const [subject, { burst, perSecond, margin, unit, refusal }] of Object.entries(rates)) {
  const units = (count: number, first = 0): Buffer => many(count, (index) => unit(streamId(first + index)));
  testBoundaries(t, {
    [`${subject} at once`]: { limit: burst, margin, attempt: (count, t) => open(t).deliver(units(count)), refusal },
    [`further ${subject} per second`]: {
      limit: perSecond,
      margin,
      async attempt(count, t) {
        const { deliver } = open(t);
        await deliver(units(burst - Math.floor(margin / 2)));
        nowMs += 1_000;
        await deliver(units(count + (count > perSecond ? Math.floor(margin / 2) : 0), burst));
      },
      refusal,
    },
  });
}

/** Sends this many bytes of requests that never become complete, 512 KiB on each stream. */
async function leaveIncomplete({ deliver }: ReturnType<typeof open>, bytes: number): Promise<void> {
  const piece = Buffer.alloc(16 * kibibyte);
  const beginning = Buffer.concat([Buffer.of(0), words(mebibyte), piece]).subarray(0, piece.length);
  for (let index = 0; index < bytes / (512 * kibibyte); index++)
    await deliver(
      headers(streamId(index)),
      many(32, (part) => data(streamId(index), part === 0 ? beginning : piece, 0)),
    );
}

const compressedBytes = 2_000;

/** Builds a message of `compressedBytes` that expands to `plainBytes`. A file name in the gzip header pads it. */
function expandingTo(plainBytes: number): Buffer {
  // The field's tag and length take four bytes.
  const gzip = gzipSync(etcdserverpb.PutRequest.encode({ value: Buffer.alloc(plainBytes - 4) }).finish());
  const hasName = 8;
  const head = gzip.subarray(0, 10).fill(hasName, 3, 4);
  const name = Buffer.from(`${'x'.repeat(compressedBytes - gzip.length - 1)}\0`);
  return message(Buffer.concat([head, name, gzip.subarray(10)])).fill(1, 0, 1);
}

testBoundaries(t, {
  'the expansion of data that is not counted': {
    limit: 20,
    async attempt(ratio, t) {
      const exceedingBy = (bytes: number): Buffer => expandingTo(20 * compressedBytes + bytes);
      // The first 48 messages leave 1 KiB of the allowance, and the last one finds out whether anything is left.
      const messages = [
        ...Array<Buffer>(47).fill(exceedingBy(mebibyte)),
        exceedingBy(mebibyte - kibibyte),
        ...Array<Buffer>(2).fill(expandingTo(ratio * compressedBytes)),
      ];
      const fields = { ...putFields, 'grpc-encoding': 'gzip' };
      await open(t).deliver(
        ...messages.flatMap((one, index) => [headers(streamId(index), fields), data(streamId(index), one)]),
      );
    },
    refusal: /^14 grpc: too many highly compressed messages/u,
  },
  'the bytes that a stream buffers before its writer waits': {
    limit: 256 * kibibyte,
    async attempt(bytes, t) {
      let isTaken = false;
      const onRequest: RpcServerOptions['onRequest'] = (_request, response) =>
        void response.write(Buffer.alloc(bytes), () => (isTaken = true));
      const get = { ':method': 'GET', ':scheme': 'http', ':path': '/', ':authority': 'test' };
      const closedWindow = settings({ 4: 0 });
      await open(t, {}, { onRequest }).deliver(closedWindow, headers(1, get, Flag.END_HEADERS | Flag.END_STREAM));
      refuseIf(!isTaken);
    },
    refusal: exceeded,
  },
  'the bytes of incomplete requests under a budget of 4 MiB': {
    limit: 8 * mebibyte,
    margin: 512 * kibibyte,
    attempt(bytes, t) {
      const budget = new ClientBudget({ maxBytes: 4 * mebibyte, clock: createManualClock() });
      return leaveIncomplete(open(t, {}, { budget }), bytes);
    },
    refusal: /^reset 7$/u,
  },
  'concurrent streams': {
    limit: 100_000,
    attempt: (count, t) => open(t).deliver(many(count, (index) => headers(streamId(index)))),
    refusal: /^reset 7$/u,
  },
  'the bytes of a header list': {
    limit: 64 * kibibyte,
    attempt: (bytes, t) => open(t).deliver(callInFrames(headerListOf(bytes), 5)),
    refusal: /^8 .*header list is larger/u,
  },
  'the frames of a header list': {
    limit: 17,
    attempt: (count, t) => open(t).deliver(callInFrames(block(putFields), count)),
    refusal: /^GOAWAY too many CONTINUATION frames/u,
  },
  'the bytes of buffered requests': {
    limit: 64 * mebibyte,
    margin: 512 * kibibyte,
    attempt: (bytes, t) => leaveIncomplete(open(t), bytes),
    // Clients retry a refused stream.
    refusal: /^reset 7$/u,
  },
  'the bytes of unread output': {
    limit: mebibyte,
    margin: 64 * kibibyte,
    async attempt(bytes, t) {
      const { counts, deliver } = open(t, { stalled: true, responseBytes: 16 * kibibyte });
      const calls = bytes / (16 * kibibyte);
      for (let index = 0; index < calls; index++)
        await deliver(headers(streamId(index)), data(streamId(index), emptyPut));
      refuseIf(counts.served < calls);
    },
    refusal: exceeded,
  },
});
