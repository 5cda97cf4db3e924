/**
 * Translates the WebSocket protocols that Kubernetes' kubelet and container runtimes do not support into SPDY, as
 * kube-apiserver does. These protocols are `v5.channel.k8s.io` for exec and attach, and SPDY tunneled in a WebSocket
 * for port forwarding.
 */
import type { IncomingMessage } from 'node:http';
import { Duplex, PassThrough } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { badRequest } from '@flotilla/api';
import { type SpdyStream, spdySession, errorStreamMaxBytes } from '@flotilla/wire/spdy';
import { type WebSocket, WebSocketServer, createWebSocketStream } from 'ws';
import { answerPings, sendOnChannel } from '@flotilla/wire';
import { readBytes } from '@flotilla/base';
import type { Exchange, StreamAnswer } from '../http/exchange.ts';
import { type Destination, readChunks, upgradedConnection } from './forward.ts';

const commandProtocol = 'v5.channel.k8s.io';
const forwardProtocol = 'portforward.k8s.io';
const tunnelProtocol = `SPDY/3.1+${forwardProtocol}`;
const channels = { stdin: 0, stdout: 1, stderr: 2, error: 3, resize: 4, close: 255 } as const;
const messageMaxBytes = 16 << 20;

/**
 * Accepts the client's WebSocket and bridges it to a SPDY connection to the kubelet. Returns undefined if the client
 * offers no protocol that needs translation, or if the kubelet also rejects the SPDY upgrade.
 */
export async function translateToSpdy(exchange: Exchange, kubelet: Destination): Promise<StreamAnswer | undefined> {
  const { pathname, searchParams } = new URL(kubelet.path, 'https://kubelet');
  const isTunnel = pathname.startsWith('/portForward/');
  const protocol = isTunnel ? tunnelProtocol : commandProtocol;
  const offered = exchange.request.headers['sec-websocket-protocol']?.split(',').map((word) => word.trim());
  if (offered?.includes(protocol) !== true) return undefined;
  const headers = {
    upgrade: 'SPDY/3.1',
    'x-stream-protocol-version': isTunnel ? forwardProtocol : 'v4.channel.k8s.io',
  };
  const connection = await upgradedConnection({ ...kubelet, headers, signal: exchange.signal });
  if (!connection) return undefined;
  const end = (): void => void connection.destroy();
  connection.on('error', end);
  const { socket, answer } = await accept(exchange, protocol).catch((error: unknown) => {
    end();
    throw error;
  });
  socket.on('error', end).on('close', end);
  const joined = isTunnel ? tunnel(socket, connection) : joinChannels(socket, connection, searchParams);
  joined.catch(() => socket.terminate());
  return answer;
}

/**
 * Performs the server side of the WebSocket handshake. The WebSocket's output goes into the returned response stream
 * instead of directly to the socket, so that it passes through the HTTP filters like any other response.
 */
function accept({ request }: Exchange, protocol: string): Promise<{ socket: WebSocket; answer: StreamAnswer }> {
  const output = new PassThrough();
  const headers: Record<string, string> = { 'sec-websocket-protocol': protocol };
  let isHandshake = true;
  const client = new Duplex({
    read: () => void request.socket.resume(),
    write(chunk: Buffer, _encoding, done) {
      if (isHandshake) done();
      else output.write(chunk, done);
      isHandshake = false;
    },
    final: (done) => void output.end(done),
    destroy(error, done) {
      output.end();
      done(error);
    },
  });
  request.socket.on('data', (chunk: Buffer) => client.push(chunk) || request.socket.pause());
  request.socket.on('end', () => client.push(null)).on('close', () => client.destroy());
  const server = new WebSocketServer({
    noServer: true,
    clientTracking: false,
    autoPong: false,
    maxPayload: messageMaxBytes,
  });
  // The header is removed because the `ws` library would reject the slash in the tunnel's protocol name (`SPDY/3.1+…`).
  delete request.headers['sec-websocket-protocol'];
  server.on('headers', ([, ...lines]) => {
    for (const [name = '', value = ''] of lines.map((line) => line.split(': '))) headers[name.toLowerCase()] = value;
  });
  return new Promise((resolve, reject) => {
    server.on('wsClientError', ({ message }) => reject(badRequest(message)));
    // The cast to IncomingMessage is safe because only HTTP/1.1 requests can be upgraded.
    server.handleUpgrade(request as IncomingMessage, client, Buffer.alloc(0), (socket) =>
      resolve({ socket: answerPings(socket), answer: { code: 101, headers, chunks: readChunks(output) } }),
    );
  });
}

function tunnel(socket: WebSocket, connection: Duplex): Promise<void> {
  const client = createWebSocketStream(socket);
  return pipeline(client, connection, client);
}

/**
 * Relays the channels of an exec or attach WebSocket to and from the matching SPDY streams. The first byte of each
 * WebSocket message is its channel number.
 */
async function joinChannels(socket: WebSocket, connection: Duplex, query: URLSearchParams): Promise<void> {
  socket.pause();
  const session = spdySession(connection);
  const open = (name: string): Promise<SpdyStream> => session.open(new Map([['streamtype', name]]));
  const error = await open('error');
  const stdin = query.has('input') ? await open('stdin') : undefined;
  const stdout = query.has('output') ? await open('stdout') : undefined;
  // With a TTY there is no stderr stream, because a terminal merges stderr into stdout.
  const stderr = query.has('error') && !query.has('tty') ? await open('stderr') : undefined;
  const resize = query.has('tty') ? await open('resize') : undefined;

  socket.on('message', (message: Buffer) => {
    if (message[0] === channels.close && message[1] === channels.stdin) stdin?.end();
    const stream = message[0] === channels.stdin ? stdin : message[0] === channels.resize ? resize : undefined;
    if (!stream?.writable || stream.write(message.subarray(1)) || socket.isPaused) return;
    socket.pause();
    stream.once('drain', () => socket.resume());
  });
  socket.resume();

  const send = (channel: number, bytes: Buffer): Promise<unknown> =>
    new Promise((sent) => sendOnChannel(socket, channel, bytes, sent));
  const relay = async (channel: number, stream: AsyncIterable<Buffer> | undefined): Promise<void> => {
    for await (const bytes of stream ?? []) await send(channel, bytes);
  };
  // An empty message is sent first, because clients wait for a first message before they treat the connection as
  // established.
  const greeted = send(stdout ? channels.stdout : stderr ? channels.stderr : channels.error, Buffer.alloc(0));
  const [status] = await Promise.all([
    readBytes(error, errorStreamMaxBytes),
    greeted,
    relay(channels.stdout, stdout),
    relay(channels.stderr, stderr),
  ]);
  if (status.length > 0) await send(channels.error, status);
  socket.resume();
  socket.close(1000);
}
