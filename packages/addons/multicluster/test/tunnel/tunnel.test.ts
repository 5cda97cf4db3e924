/**
 * Tests the stream multiplexing and the heartbeats of the tunnel between a child cluster's agent and the parent's hub.
 */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { type Duplex, PassThrough } from 'node:stream';
import { buffer, text } from 'node:stream/consumers';
import { createManualClock } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { createMultiplexer } from '../../dist/tunnel/multiplexer.js';
import { hubEnd, runAgentEnd } from '../../dist/tunnel/tunnel.js';
import { socketPair } from '../support/servers.ts';

t.test(
  'a tunnel stream that is not read does not block other streams, buffers little, and loses no data',
  async (t) => {
    const [near, far] = await socketPair(t);
    createMultiplexer(far, { onStream: (stream) => stream.pipe(stream) });
    const [streams, bytes] = [createMultiplexer(near, {}), randomBytes(4_000_000)];
    const stalled = streams.open().end(bytes);
    t.ok(bytes.equals(await buffer(streams.open().end(bytes))));
    t.ok(stalled.readableLength < 1_000_000);
    t.ok(bytes.equals(await buffer(stalled)));
  },
);

t.test('the tunnel multiplexer closes the connection when its peer violates the protocol', async (t) => {
  const oneByte = '02 00000001 00000001 00';
  const offenses = {
    'a huge frame': '02 00000001 ffffffff',
    'an unknown type': '63 00000001 00000000',
    'data after the end': `03 00000001 00000000 ${oneByte}`,
    'a frame of 64 KiB and one byte': '02 00000001 00010001',
    'a second end': '03 00000001 00000000'.repeat(2),
    'a second reset': `${oneByte} 03 00000001 00000000 ${'04 00000001 00000000'.repeat(2)}`,
    'data without credit': oneByte.repeat(100_000),
  };
  for (const [offense, frames] of Object.entries(offenses)) {
    const [near, far] = await socketPair(t);
    const stream = createMultiplexer(near, {}).open();
    far.write(frames.replaceAll(' ', ''), 'hex');
    await once(stream, 'close');
    t.ok(near.destroyed, offense);
  }
});

/** Connects a multiplexer to a peer whose frames the test writes and reads as hexadecimal text. */
function withScriptedPeer(options: Parameters<typeof createMultiplexer>[1] = {}) {
  const written: Buffer[] = [];
  const socket = new PassThrough({
    transform(chunk: Buffer, _, done) {
      written.push(chunk);
      done();
    },
  });
  const nextTurn = () => new Promise((resolve) => void setImmediate(resolve));
  return {
    socket,
    streams: createMultiplexer(socket, options),
    async receive(...chunks: string[]): Promise<void> {
      for (const chunk of chunks) {
        socket.push(Buffer.from(chunk.replaceAll(' ', ''), 'hex'));
        await nextTurn();
      }
    },
    /** Returns the frames that the multiplexer has sent since the last call, each as `TYPE ID LENGTH`. */
    async sent(): Promise<string[]> {
      await nextTurn();
      return written.splice(0).map((frame) => `${frame[0]} ${frame.readUInt32BE(1)} ${frame.readUInt32BE(5)}`);
    },
  };
}

t.test(
  "the tunnel multiplexer sends the open, data, end and reset frames of each stream with that stream's ID",
  async (t) => {
    const { streams, sent } = withScriptedPeer();
    const [first, second] = [streams.open(), streams.open()];
    first.end('abc');
    t.strictSame(await sent(), ['1 1 0', '1 2 0', '2 1 3', '3 1 0']);
    second.destroy(new Error('the visitor has left'));
    streams.tell('hello');
    t.strictSame(await sent(), ['4 2 0', '6 0 5']);
    t.equal(streams.streamCount, 1);
    const third = streams.open() as Duplex & { destroySoon(): void };
    third.destroySoon();
    t.strictSame(await sent(), ['1 3 0', '3 3 0', '4 3 0'], 'destroySoon does not wait for the peer');
  },
);

t.test(
  'a tunnel stream stops sending when its flow control window is full, and each credit frame allows 128 KiB more',
  async (t) => {
    const { streams, sent, receive } = withScriptedPeer();
    const stream = streams.open().end(Buffer.alloc(1_000_000));
    t.strictSame(await sent(), ['1 1 0', ...Array<string>(7).fill('2 1 65536')]);
    await receive('05 00000001 00000000');
    t.strictSame(await sent(), ['2 1 65536', '2 1 65536']);
    stream.destroy();
    await receive('05 00000001 00000000');
    t.strictSame(await sent(), ['4 1 0'], 'nothing follows a reset');
  },
);

t.test('a tunnel stream grants flow control credit only for data that has been read', async (t) => {
  const { streams, sent, receive, socket } = withScriptedPeer();
  const stream = streams.open();
  // Each frame is charged 128 bytes of overhead, so eight frames of this size fill the flow control window exactly.
  await receive(`02 00000001 0000ff80 ${'00'.repeat(0xff80)}`.repeat(8));
  t.strictSame([await sent(), socket.destroyed], [['1 1 0'], false]);
  stream.resume();
  t.strictSame(await sent(), Array<string>(4).fill('5 1 0'));
});

t.test(
  'the tunnel multiplexer reassembles frames that arrive in pieces, and ignores frames of unknown streams',
  async (t) => {
    const [opened, messages] = [[] as Duplex[], [] as string[]];
    const { receive, socket } = withScriptedPeer({
      onStream: (one) => opened.push(one),
      onMessage: (one) => messages.push(one),
    });
    await receive(
      '01 0000',
      '0007 00000000',
      '02 00000007 00000002 68',
      '69 02 00000009 00000001 00 06 00000000 00000001 21',
    );
    await receive('03 00000007 00000000', '04 00000007 00000000');
    t.strictSame([opened.length, messages, socket.destroyed], [1, ['!'], false]);
    const stream = opened[0] as Duplex;
    let received = '';
    await once(
      stream.on('data', (chunk: Buffer) => (received += chunk.toString())),
      'close',
    );
    t.equal(received, 'hi', 'a reset after the end loses no data');
    await receive('01 00000008 00000000'.repeat(2));
    t.ok(socket.destroyed, 'a stream cannot be opened twice');
  },
);

t.test('a reset frame ends only its own tunnel stream, and closing the connection ends all streams', async (t) => {
  const { streams, receive, socket } = withScriptedPeer();
  const all = [streams.open(), streams.open(), streams.open().resume()];
  await receive('04 00000001 00000000', '03 00000003 00000000', '04 00000003 00000000');
  await receive('01 00000009 00000000 06 00000000 00000000');
  t.strictSame(
    [all.map(({ destroyed }) => destroyed), streams.streamCount],
    [[true, false, true], 1],
    'the peer of a hub can open nothing',
  );
  socket.push(null);
  await once(all[1] as Duplex, 'close');
});

t.test(
  'a hub marks an agent as unresponsive after two unanswered heartbeats, and closes the tunnel after three',
  async (t) => {
    const { socket, receive } = withScriptedPeer();
    let closings = 0;
    const hub = hubEnd(socket, () => closings++);
    const beat = (): string => {
      hub.beat([]);
      return socket.destroyed ? 'closed' : hub.isResponsive ? 'responsive' : 'overdue';
    };
    t.strictSame([beat(), beat(), beat()], ['responsive', 'overdue', 'overdue']);
    await receive('06 00000000 00000000');
    t.strictSame([beat(), beat(), beat(), beat()], ['responsive', 'overdue', 'overdue', 'closed']);
    await until(() => closings, { equals: 1 });
  },
);

t.test('a hub allows at most 1,000 open requests to a child cluster, and rejects more with 429', async (t) => {
  const hub = hubEnd(withScriptedPeer().socket, () => undefined);
  const [first] = Array.from({ length: 1000 }, () => hub.open());
  t.throws(() => hub.open(), { code: 429, message: 'this cluster already has 1000 open requests' });
  await once((first as Duplex).destroy(), 'close');
  t.equal(hub.open().destroyed, false);
  hub.close();
});

t.test(
  "an agent answers heartbeats, receives the parent's server addresses, and closes the tunnel after 12 s of silence",
  async (t) => {
    const [[near, far], clock] = [await socketPair(t), createManualClock()];
    const announced: (readonly string[])[] = [];
    const hub = hubEnd(near, () => undefined);
    const running = runAgentEnd(far, {
      onVisit: (visit) => visit.end('served'),
      onServers: (servers) => announced.push(servers),
      clock,
      signal: new AbortController().signal,
    });
    t.equal(await text(hub.open().end()), 'served');
    await clock.advance(7_999);
    hub.beat(['10.0.0.1:6443', 'no address', 'parent.example:443']);
    hub.beat([]);
    await until(() => hub.isResponsive && announced.length === 2);
    t.strictSame(announced, [['10.0.0.1:6443', 'parent.example:443'], []]);
    await clock.advance(12_000);
    t.equal(far.destroyed, false);
    await clock.advance(1);
    t.equal(far.destroyed, true);
    await running;
  },
);

t.test('runAgentEnd returns immediately when it is aborted or when the hub closes the tunnel', async (t) => {
  for (const cause of ['stop', 'hang-up']) {
    const [[near, far], stop] = [await socketPair(t), new AbortController()];
    const ignore = (): void => undefined;
    const running = runAgentEnd(far, {
      onVisit: ignore,
      onServers: ignore,
      clock: createManualClock(),
      signal: stop.signal,
    });
    if (cause === 'stop') stop.abort();
    else near.destroy();
    await running;
    t.ok(far.destroyed, cause);
  }
});
