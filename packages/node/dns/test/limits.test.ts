/** Tests the limits on a DNS connection, just below and just above each. */
import { once } from 'node:events';
import { createSocket } from 'node:dgram';
import { type AddressInfo, type Socket, connect, createServer } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { silentLogger } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import { withMemoryCap } from '@flotilla/base/test/support/boundaries';
import t, { type Test } from 'tap';
import { serveDnsQueries } from '../dist/server/listeners.js';

/** Connects to a server that sends each message back. */
async function connectToEcho(t: Test) {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const seen: Buffer[] = [];
  const responder = { respond: (message: Buffer) => (seen.push(message), message) };
  t.teardown(serveDnsQueries({ server, datagrams: createSocket('udp4') }, { responder, logger: silentLogger }));
  const client = connect((server.address() as AddressInfo).port, '127.0.0.1').on('error', () => client.destroy());
  const [accepted] = (await once(server, 'connection')) as [Socket];
  return { client, accepted, seen };
}

const framed = (bytes: number): Buffer => Buffer.concat([Buffer.of(bytes >> 8, bytes & 255), Buffer.alloc(bytes)]);

await t.test(
  'a message may have 65,535 bytes, the most that its length prefix can say',
  withMemoryCap(async (t) => {
    const { client } = await connectToEcho(t);
    t.ok((await buffer(client.end(framed(65_535)))).equals(framed(65_535)));
  }),
);

await t.test(
  'a client may leave 128 KiB of responses unread',
  withMemoryCap(async (t) => {
    for (const [unread, isClosed] of [
      [128 * 1024, false],
      [128 * 1024 + 1, true],
    ] as const) {
      const { client, accepted, seen } = await connectToEcho(t);
      // This stands in for a kernel buffer that is full.
      accepted.cork();
      accepted.write(Buffer.alloc(unread));
      client.write(framed(12));
      await until('the query is answered', () => seen.length > 0);
      t.equal(accepted.destroyed, isClosed, `${unread} bytes`);
      client.destroy();
    }
  }),
);

await t.test(
  'a connection is closed after 10 s of silence',
  withMemoryCap(async (t) => {
    const { client, accepted } = await connectToEcho(t);
    t.strictSame([accepted.timeout, accepted.destroyed], [10_000, false]);
    accepted.emit('timeout');
    await once(client.resume(), 'close');
  }),
);
