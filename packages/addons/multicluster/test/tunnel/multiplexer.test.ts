/** The tunnel's streams, over a loopback connection. */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { type AddressInfo, type Socket, connect, createServer } from 'node:net';
import { buffer } from 'node:stream/consumers';
import t, { type Test } from 'tap';
import { multiplex } from '../../dist/tunnel/multiplexer.js';

async function socketPair(t: Test): Promise<readonly [Socket, Socket]> {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const near = connect((server.address() as AddressInfo).port, '127.0.0.1');
  const [far] = (await once(server, 'connection')) as [Socket];
  server.close();
  for (const socket of [near, far]) {
    socket.on('error', () => socket.destroy());
    t.teardown(() => void socket.destroy());
  }
  return [near, far];
}

t.test('a stream that is not read holds up no other, buffers little, and loses nothing', async (t) => {
  const [near, far] = await socketPair(t);
  multiplex(far, { onStream: (stream) => stream.pipe(stream) });
  const [streams, bytes] = [multiplex(near, {}), randomBytes(4_000_000)];
  const stalled = streams.open().end(bytes);
  t.ok(bytes.equals(await buffer(streams.open().end(bytes))));
  t.ok(stalled.readableLength < 1_000_000);
  t.ok(bytes.equals(await buffer(stalled)));
});

t.test('a peer that breaks a rule loses the connection', async (t) => {
  const oneByte = '02 00000001 00000001 00';
  const offenses = {
    'a huge frame': '02 00000001 ffffffff',
    'an unknown type': '63 00000001 00000000',
    'data after the end': `03 00000001 00000000 ${oneByte}`,
    'a second reset': `${oneByte} 03 00000001 00000000 ${'04 00000001 00000000'.repeat(2)}`,
    'data without credit': oneByte.repeat(100_000),
  };
  for (const [offense, frames] of Object.entries(offenses)) {
    const [near, far] = await socketPair(t);
    const stream = multiplex(near, {}).open();
    far.write(frames.replaceAll(' ', ''), 'hex');
    await once(stream, 'close');
    t.ok(near.destroyed, offense);
  }
});
