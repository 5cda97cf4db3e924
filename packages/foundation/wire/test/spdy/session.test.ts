/** Tests the SPDY session frame by frame, with the test acting as the peer. */
import { once } from 'node:events';
import { Duplex } from 'node:stream';
import { text } from 'node:stream/consumers';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { until } from '@flotilla/base/test/support/until';
import t, { type Test } from 'tap';
import { type SpdyStream, spdySession } from '@flotilla/wire/spdy';
import { controlFrame, dataFrame, readFrames, uint32 } from '../../dist/spdy/frames.js';
import { createHeaderCodec } from '../../dist/spdy/header-codec.js';

const [synStream, synReply, rstStream, settings, ping, goAway] = [1, 2, 3, 4, 6, 7];
const none = Buffer.alloc(0);

/**
 * Opens a SPDY session on an in-memory connection. The test acts as the peer, and sends and reads individual frames.
 */
function openSession(t: Test, openMax?: number) {
  const written: Buffer[] = [];
  const stalled: (() => void)[] = [];
  const peer = { isReading: true };
  const connection = new Duplex({
    highWaterMark: 1024,
    read: () => undefined,
    write(chunk: Buffer, _encoding, done) {
      written.push(chunk);
      if (peer.isReading) done();
      else stalled.push(done);
    },
  });
  const session = spdySession(connection, openMax);
  const accepted = session.streams[Symbol.asyncIterator]();
  const codec = createHeaderCodec();
  t.teardown(() => {
    connection.destroy();
    codec.close();
  });
  const control = (type: number, payload: Buffer, isLast = false): void =>
    void connection.push(controlFrame({ type, isLast, payload }));
  const received = () => readFrames(Buffer.concat(written)).frames;
  const offer = async (streamId: number, isLast = false): Promise<void> => {
    const headers = await codec.encode(new Map([['id', String(streamId)]]));
    control(synStream, Buffer.concat([uint32(streamId), Buffer.alloc(6), headers]), isLast);
  };
  return {
    session,
    connection,
    accepted,
    codec,
    peer,
    stalled,
    written,
    control,
    received,
    offer,
    async open(streamId: number, isLast = false): Promise<SpdyStream> {
      await offer(streamId, isLast);
      return (await accepted.next()).value as SpdyStream;
    },
    data: (streamId: number, content: string, isLast = false): void =>
      void connection.push(dataFrame({ streamId, isLast, bytes: Buffer.from(content) })),
    /** Sends a ping and waits for the echo, which proves that the session has handled all earlier frames. */
    async handled(): Promise<void> {
      const pings = (): number => received().filter((frame) => 'type' in frame && frame.type === ping).length;
      const before = pings();
      control(ping, uint32(1));
      await until(async () => pings() > before);
    },
  };
}

t.test(
  'a SPDY session replies to a stream that the peer opens, and carries data both ways until each side has sent FIN',
  async (t) => {
    const { open, data, received, codec } = openSession(t);
    const stream = await open(7);
    t.strictSame(stream.headers, new Map([['id', '7']]));
    const [reply] = received();
    t.match(reply, { type: synReply, isLast: false });
    const payload = reply && 'payload' in reply ? reply.payload : none;
    t.strictSame([payload.readUInt32BE(0), await codec.decode(payload.subarray(4))], [7, new Map()]);

    let heard = '';
    stream.on('data', (chunk: Buffer) => (heard += chunk.toString()));
    data(7, 'one ');
    data(7, '');
    data(9, 'for a stream that does not exist');
    data(7, 'two', true);
    data(7, 'after the end');
    await once(stream, 'end');
    t.equal(heard, 'one two');
    await once(stream.end('answer'), 'close');
    t.strictSame(received().slice(1), [
      { streamId: 7, isLast: false, bytes: Buffer.from('answer') },
      { streamId: 7, isLast: true, bytes: none },
    ]);
  },
);

t.test(
  'a SPDY session batches the small frames of one event loop iteration into one write, and flushes pending frames before closing',
  async (t) => {
    const { session, open, written, received } = openSession(t);
    const [one, other] = [await open(1), await open(3)];
    written.length = 0;
    one.write('a');
    other.write('b');
    await until(async () => written.length > 0);
    t.strictSame([written.length, received().length], [1, 2]);
    one.write('last');
    session.close();
    t.strictSame(received().at(-1), { streamId: 1, isLast: false, bytes: Buffer.from('last') });
  },
);

t.test('a SPDY stream that the peer opens with FIN has no data to read', async (t) => {
  t.equal(await text(await openSession(t).open(1, true)), '');
});

t.test(
  'a SPDY client opens streams with odd IDs, and decompresses reply headers so that later header blocks decode',
  async (t) => {
    const { session, received, codec, control, data, open } = openSession(t);
    const streams = [await session.open(new Map([['n', 'first']])), await session.open(new Map([['n', 'second']]))];
    const opened: unknown[] = [];
    for (const frame of received()) {
      if (!('type' in frame)) continue;
      const { type, isLast, payload } = frame;
      opened.push([type, isLast, payload.toString('hex', 0, 10), (await codec.decode(payload.subarray(10))).get('n')]);
    }
    t.strictSame(opened, [
      [synStream, false, '00000001000000000000', 'first'],
      [synStream, false, '00000003000000000000', 'second'],
    ]);
    control(synReply, Buffer.concat([uint32(1), await codec.encode(new Map([['id', '2']]))]));
    data(3, 'b', true);
    data(1, 'a', true);
    t.strictSame(await Promise.all(streams.map((stream) => text(stream))), ['a', 'b']);
    t.strictSame((await open(2)).headers, new Map([['id', '2']]));
  },
);

t.test(
  'a SPDY session echoes a ping, even one that arrives byte by byte, and ignores other control frames',
  async (t) => {
    const { connection, control, received } = openSession(t);
    for (const type of [settings, goAway, 9]) control(type, Buffer.alloc(8));
    control(rstStream, Buffer.concat([uint32(99), uint32(5)]));
    const frame = { type: ping, isLast: false, payload: uint32(42) };
    for (const byte of controlFrame(frame)) {
      connection.push(Buffer.of(byte));
      await nextTurn();
    }
    await until(async () => received().length > 0);
    t.strictSame(received(), [frame]);
  },
);

t.test(
  'after a SPDY stream is reset, its reader gets the buffered data, and a stream without a reader is closed',
  async (t) => {
    const { open, data, control, handled } = openSession(t);
    const [paused, unread, finished, other] = [await open(1), await open(3), await open(5), await open(7)];
    paused.pause();
    finished.resume();
    data(1, 'last words');
    data(5, '', true);
    await once(finished, 'end');
    for (const streamId of [1, 3, 5]) control(rstStream, Buffer.concat([uint32(streamId), uint32(5)]));
    data(1, 'too late');
    await handled();
    t.strictSame(
      [paused, unread, finished, other].map((stream) => stream.destroyed),
      [false, true, true, false],
    );
    let heard = '';
    await once(paused.on('data', (chunk: Buffer) => (heard += chunk.toString())).resume(), 'close');
    t.equal(heard, 'last words');
  },
);

const big = 'x'.repeat(100_000);
const releases = {
  read: (stream: SpdyStream) => stream.resume(),
  destroyed: (stream: SpdyStream) => stream.destroy(new Error('nobody handles this')),
};
for (const [name, release] of Object.entries(releases)) {
  t.test(`a SPDY stream with a full read buffer blocks the connection until the stream is ${name}`, async (t) => {
    const { open, data, handled } = openSession(t);
    const [full, other] = [await open(1), await open(3)];
    data(1, big);
    data(1, big);
    data(3, 'behind');
    await until(async () => full.readableLength > 0);
    await nextTurn();
    t.strictSame([full.readableLength, other.readableLength], [big.length, 0]);
    release(full);
    await handled();
    t.equal(other.readableLength, 6);
  });
}

t.test('a SPDY stream with a full read buffer does not block the connection once it has received FIN', async (t) => {
  const { open, data, handled } = openSession(t);
  const stream = await open(1);
  data(1, big, true);
  await handled();
  t.equal(await text(stream), big);
});

for (const ending of ['reads again', 'is gone'] as const) {
  t.test(`a write to a SPDY stream whose peer has stopped reading completes when the peer ${ending}`, async (t) => {
    const { open, peer, stalled, connection } = openSession(t);
    const stream = (await open(1)).pause();
    peer.isReading = false;
    let isWritten = false;
    stream.write(big, () => (isWritten = true));
    await nextTurn();
    t.equal(isWritten, false);
    if (ending === 'is gone') connection.destroy();
    else for (const done of stalled) done();
    await until(async () => isWritten);
  });
}

t.test('closing a SPDY session ends its connection and drops later writes', async (t) => {
  const { session, open, connection, received } = openSession(t);
  const stream = await open(1);
  session.close();
  t.equal(connection.writableEnded, true);
  await once(stream.end('too late'), 'finish');
  t.strictSame([received().length, connection.destroyed], [1, false]);
});

type Bench = ReturnType<typeof openSession>;
const endings: Readonly<Record<string, (bench: Bench) => unknown>> = {
  'the peer closes the connection': ({ connection }) => connection.push(null),
  'the connection breaks': ({ connection }) => connection.destroy(new Error('reset')),
  'a stream id is used twice': ({ offer }) => offer(1),
  'too many streams are open': async ({ open, offer }) => [await open(3), await offer(5)],
  'headers are malformed': ({ control }) => control(synStream, Buffer.concat([uint32(3), Buffer.alloc(16, 0xff)])),
  'headers decompress to more than the limit': async ({ control, codec }) => {
    const headers = await codec.encode(new Map([['a', 'x'.repeat(20_000)]]));
    control(synStream, Buffer.concat([uint32(3), Buffer.alloc(6), headers]));
  },
  'a control frame is too long': ({ control }) => control(settings, Buffer.alloc(20_000)),
};
for (const [title, end] of Object.entries(endings)) {
  t.test(`a SPDY session and its streams end when ${title}`, async (t) => {
    const bench = openSession(t, 2);
    const stream = await bench.open(1);
    await end(bench);
    t.equal((await bench.accepted.next()).done, true);
    t.strictSame([stream.destroyed, bench.connection.destroyed], [true, true]);
  });
}

t.test('a closed SPDY stream no longer counts against the limit of open streams', async (t) => {
  const { open } = openSession(t, 1);
  await once((await open(1)).destroy(), 'close');
  t.equal((await open(3)).headers.get('id'), '3');
});

t.test('a SPDY session queues at most 1024 streams that wait to be accepted, and closes further ones', async (t) => {
  const { offer, handled, accepted, connection } = openSession(t);
  for (let count = 0; count < 1025; count++) await offer(2 * count + 1);
  await handled();
  connection.push(null);
  let count = 0;
  while ((await accepted.next()).done !== true) count++;
  t.equal(count, 1024);
});
