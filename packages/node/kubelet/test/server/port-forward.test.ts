/** Several ports over one WebSocket, as the Python and Node clients forward them. */
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { type Duplex, PassThrough } from 'node:stream';
import { OperatingError } from '@flotilla/base';
import t from 'tap';
import { WebSocket, WebSocketServer } from 'ws';
import { forwardOverChannels } from '../../dist/server/streaming/port-forward.js';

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
  t.test(`a port that is refused ${when} gets an error, and the others go on until the last one ends`, async (t) => {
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
        // The first message of a channel is only its port.
        socket.on(
          'message',
          (data: Buffer) => data[0] === channel && data.length > 3 && resolve(data.toString('utf8', 1)),
        );
        void closed.then(() => resolve('closed'));
      });
    const send = (channel: number, text: string) => socket.send(Buffer.concat([Buffer.of(channel), Buffer.from(text)]));

    t.equal(await receive(5), 'an error occurred forwarding 1236: connection refused');
    send(4, 'x'.repeat(1_000_000));
    send(0, 'one');
    t.equal(await receive(0), 'one', 'data for the refused port holds up no other');
    first.destroy();
    send(2, 'two');
    t.equal(await receive(2), 'two');
    second.destroy();
    t.equal((await closed)[0], 1000);
  });
}
