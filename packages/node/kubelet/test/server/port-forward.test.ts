/**
 * Tests port forwarding: several ports over one WebSocket, as the Python and Node.js clients use it, and SPDY clients
 * that open unexpected streams.
 */
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { Duplex, PassThrough } from 'node:stream';
import { text as readText } from 'node:stream/consumers';
import { OperatingError, createManualClock } from '@flotilla/base';
import { spdySession } from '@flotilla/wire/spdy';
import t, { type Test } from 'tap';
import { WebSocket, WebSocketServer } from 'ws';
import { forwardOverChannels, forwardOverSpdy } from '../../dist/server/streaming/port-forward.js';

const refused = new OperatingError('DIAL_FAILED', 'connection refused');

const refusals: Record<string, () => Promise<Duplex>> = {
  'at once': () => Promise.reject(refused),
  'after its stream has opened': () => {
    const connection = new PassThrough();
    setImmediate(() => connection.destroy(refused));
    return Promise.resolve(connection);
  },
};

for (const [when, refuse] of Object.entries(refusals)) {
  t.test(
    `WebSocket port-forward reports an error for a port that is refused ${when}, and keeps forwarding the other ports`,
    async (t) => {
      const [first, second] = [new PassThrough(), new PassThrough()];
      const dial = (port: number) => (port === 1236 ? refuse() : Promise.resolve(port === 1234 ? first : second));
      const server = new WebSocketServer({ host: '127.0.0.1', port: 0 });
      t.teardown(() => server.close());
      server.on('connection', (accepted) => forwardOverChannels(accepted, [1234, 1235, 1236], dial));
      await once(server, 'listening');
      const socket = new WebSocket(`ws://127.0.0.1:${(server.address() as AddressInfo).port}`);
      const closed = once(socket, 'close');
      const receive = (channel: number): Promise<string> =>
        new Promise((resolve) => {
          // Skip the first message of a channel, which contains only the port number.
          socket.on(
            'message',
            (data: Buffer) => data[0] === channel && data.length > 3 && resolve(data.toString('utf8', 1)),
          );
          void closed.then(() => resolve('closed'));
        });
      const send = (channel: number, text: string) =>
        socket.send(Buffer.concat([Buffer.of(channel), Buffer.from(text)]));

      t.equal(await receive(5), 'an error occurred forwarding 1236: connection refused');
      send(4, 'x'.repeat(1_000_000));
      send(0, 'one');
      t.equal(await receive(0), 'one', 'data for the refused port holds up no other');
      first.destroy();
      send(2, 'two');
      t.equal(await receive(2), 'two');
      second.destroy();
      t.equal((await closed)[0], 1000);
    },
  );
}

/**
 * Opens a SPDY port-forward session to a fake pod, which echoes on port 80 and refuses connections on all other ports.
 */
function openSpdyClient(t: Test) {
  const [there, back] = [new PassThrough(), new PassThrough()];
  const client = spdySession(Duplex.from({ readable: back, writable: there }));
  const clock = createManualClock();
  const dialed: number[] = [];
  const dial = (port: number): Promise<Duplex> => {
    dialed.push(port);
    return port === 80 ? Promise.resolve(new PassThrough()) : Promise.reject(refused);
  };
  const serving = forwardOverSpdy(spdySession(Duplex.from({ readable: there, writable: back })), dial, clock);
  t.teardown(() => {
    client.close();
    return serving;
  });
  const open = (streamtype: string, requestid: string, port = '80') =>
    client.open(new Map(Object.entries({ streamtype, requestid, port })));
  return { open, clock, dialed };
}

t.test(
  'SPDY port-forward accepts the data stream before the error stream, and still reports failures on the error stream',
  async (t) => {
    const { open, dialed } = openSpdyClient(t);
    for (const [port, expected] of Object.entries({
      80: ['hello', ''],
      81: ['', 'an error occurred forwarding 81: connection refused'],
      70_000: ['', 'an error occurred forwarding 70000: invalid port'],
    })) {
      const data = (await open('data', port, port)).end('hello');
      const error = await open('error', port, port);
      t.strictSame(await Promise.all([readText(data), readText(error)]), expected);
    }
    t.strictSame(dialed, [80, 81]);
  },
);

t.test(
  'SPDY port-forward closes an unknown or duplicate stream immediately, and an unpaired stream after 30 s',
  async (t) => {
    const { open, clock, dialed } = openSpdyClient(t);
    const [error, data] = [await open('error', '1'), await open('data', '2')];
    // The server handles streams in order. So once it has closed these two invalid streams, it has also accepted the two
    // above.
    for (const type of ['stdout', 'error']) t.equal(await readText(await open(type, '1')), '');
    await clock.advance(30_000);
    t.equal(await readText(error), 'timed out waiting for the data stream of request 1');
    t.equal(await readText(data), '');
    t.strictSame(dialed, []);
  },
);
