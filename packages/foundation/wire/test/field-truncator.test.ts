/**
 * Tests `FieldTruncator`, which truncates long protobuf fields while a message is received, and the channel option
 * `maxFieldBytes`.
 */
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import t from 'tap';
import { authService, connectService, createRpcServer, etcdserverpb, openChannel } from '@flotilla/wire';
import { FieldTruncator } from '../dist/grpc/field-truncator.js';

function truncate(message: Uint8Array, pieceBytes: number): Buffer {
  const truncator = new FieldTruncator(200);
  for (let at = 0; at < message.length; at += pieceBytes)
    truncator.add(Buffer.from(message.subarray(at, at + pieceBytes)));
  return truncator.finish();
}

const put = (keyBytes: number, valueBytes: number): Buffer =>
  Buffer.from(
    etcdserverpb.PutRequest.encode({
      key: Buffer.alloc(keyBytes, 'k'),
      value: Buffer.alloc(valueBytes, 'v'),
      lease: -1,
    }).finish(),
  );

t.test(
  'FieldTruncator truncates long fields and keeps the others, regardless of how the message is split into chunks',
  async (t) => {
    for (const [key, value] of [
      [1, 200],
      [201, 1],
      [20_000, 300],
    ] as const) {
      for (const pieceBytes of [1, 7, 100_000]) {
        t.ok(truncate(put(key, value), pieceBytes).equals(put(Math.min(key, 200), Math.min(value, 200))));
      }
    }
  },
);

t.test('FieldTruncator throws for a message that ends in the middle of a field', async (t) => {
  t.throws(() => truncate(put(1, 1000).subarray(0, 900), 64), { message: /failed to unmarshal/ });
});

t.test('a gRPC channel with maxFieldBytes truncates the long fields of a response', async (t) => {
  const Authenticate = () => ({ token: 'x'.repeat(1 << 20) });
  const server = createRpcServer('flotilla');
  server.add(authService, { Authenticate });
  const listener = createServer((socket) => server.accept(socket)).listen(0, '127.0.0.1');
  await once(listener, 'listening');
  const channel = openChannel({
    target: `127.0.0.1:${(listener.address() as AddressInfo).port}`,
    maxFieldBytes: 20_000,
  });
  t.teardown(() => {
    channel.close();
    listener.close();
    return server.close(0);
  });
  t.equal((await connectService(channel, authService).Authenticate({})).token, 'x'.repeat(20_000));
});
