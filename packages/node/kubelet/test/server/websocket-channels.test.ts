/** Tests the WebSocket channels that carry the streams of exec and attach. */
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import t from 'tap';
import { WebSocket, WebSocketServer } from 'ws';
import { websocketChannels } from '../../dist/server/streaming/websocket-channels.js';

t.test('websocketChannels sends all queued output before the exit status, in messages of at most 32 KiB', async (t) => {
  const server = new WebSocketServer({ host: '127.0.0.1', port: 0 });
  t.teardown(() => server.close());
  server.on('connection', (socket) => {
    const channels = websocketChannels(socket, { stdin: false, stdout: true, stderr: false, tty: false });
    for (const text of ['one', 'two', 'x'.repeat(65_537)]) channels.stdout?.write(text);
    channels.finish({ kind: 'Status', apiVersion: 'v1', metadata: {}, status: 'Success' });
  });
  await once(server, 'listening');
  const client = new WebSocket(`ws://127.0.0.1:${(server.address() as AddressInfo).port}`, 'v5.channel.k8s.io');
  const messages: string[] = [];
  client.on('message', (data: Buffer) => messages.push(`${data[0]} ${data.length - 1} ${data.toString('utf8', 1, 8)}`));
  await once(client, 'close');
  t.same(messages, ['1 0 ', '1 3 one', '1 3 two', '1 32768 xxxxxxx', '1 32768 xxxxxxx', '1 1 x', '3 68 {"kind"']);
});
