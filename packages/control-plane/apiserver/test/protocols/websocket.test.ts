/** Tests watches over WebSocket, which the Java fabric8 client and browsers use. */
import { on, once } from 'node:events';
import { decodeProtobuf } from '@flotilla/api';
import t from 'tap';
import { type ClientOptions, WebSocket } from 'ws';
import { type Json, parseJson, startCluster } from '../support/cluster.ts';
import { configMap, configMaps } from '../support/objects.ts';

const cluster = await startCluster({ tokenFile: { path: 'tokens.csv', text: 'secret,root,1,system:masters\n' } });
t.teardown(() => cluster.stop());
const client = cluster.client();

function open(path: string, options: ClientOptions = cluster.admin, protocols: string[] = []): WebSocket {
  const url = `wss://${cluster.server.address}${path}`;
  const socket = new WebSocket(url, protocols, { ca: cluster.authority.ca, ...options });
  t.teardown(() => socket.terminate());
  return socket;
}

/**
 * Returns a function that resolves with the socket's next JSON message. Messages that arrive between calls are
 * buffered.
 */
function messagesOf(socket: WebSocket): () => Promise<Json> {
  const messages = on(socket, 'message');
  return async () => parseJson(((await messages.next()).value as [Buffer])[0]);
}

t.test('a WebSocket watch sends one message per event', async (t) => {
  await client.create(configMaps, configMap('here'));
  const socket = open(`${configMaps}?watch=true`);
  const next = messagesOf(socket);
  t.match(await next(), { type: 'ADDED', object: { metadata: { name: 'here' } } });
  await client.patch(`${configMaps}/here`, { data: { text: 'two\nlines' } });
  t.match(await next(), { type: 'MODIFIED', object: { data: { text: 'two\nlines' } } });
  socket.close();
  const [code] = (await once(socket, 'close')) as [number];
  t.equal(code, 1005, 'the client may end it');
});

t.test('a protobuf WebSocket watch sends each event as one binary message', async (t) => {
  const headers = { accept: 'application/vnd.kubernetes.protobuf' };
  const socket = open('/api/v1/watch/namespaces/default/configmaps/here', { ...cluster.admin, headers });
  const [message, isBinary] = (await once(socket, 'message')) as [Buffer, boolean];
  t.ok(isBinary);
  t.equal(message.subarray(0, 7).toString(), '\n\u0005ADDED');
  t.match(decodeProtobuf(message.subarray(message.indexOf('k8s\0'))), { data: { text: 'two\nlines' } });
});

t.test(
  'a WebSocket client can pass its bearer token as a subprotocol, and the response does not echo the token',
  async (t) => {
    const protocols = (token: string): string[] => [
      `base64url.bearer.authorization.k8s.io.${Buffer.from(token).toString('base64url')}`,
      'base64.binary.k8s.io',
    ];
    const socket = open(`${configMaps}?watch=true`, {}, protocols('secret'));
    t.match(await messagesOf(socket)(), { type: 'ADDED' });
    t.equal(socket.protocol, 'base64.binary.k8s.io');
    const [error] = (await once(open(`${configMaps}?watch=true`, {}, protocols('wrong')), 'error')) as [Error];
    t.match(error.message, /401/);
  },
);

t.test('a WebSocket watch that times out closes with the normal close code 1000', async (t) => {
  const socket = open(`${configMaps}?watch=true&timeoutSeconds=1`);
  const [code] = (await once(socket, 'close')) as [number];
  t.equal(code, 1000);
});

t.test('a WebSocket watch delivers 200 KB events intact and in order', async (t) => {
  const socket = open(`${configMaps}?watch=true&fieldSelector=metadata.name%3Dlarge`);
  await once(socket, 'open');
  const next = messagesOf(socket);
  await client.create(configMaps, configMap('large', { text: 'x'.repeat(200_000) }));
  for (let i = 0; i < 20; i++) await client.patch(`${configMaps}/large`, { data: { i: `${i}` } });
  const seen: Json[] = [];
  while (seen.length < 21) seen.push(await next());
  t.same(
    seen.map(({ object }) => object.data['i']),
    [undefined, ...Array.from({ length: 20 }, (_, i) => `${i}`)],
  );
});

t.test('an unauthorized WebSocket watch is rejected with HTTP 403 during the handshake', async (t) => {
  const nobody = await cluster.authority.client('nobody');
  const [error] = (await once(open(`${configMaps}?watch=true`, nobody), 'error')) as [Error];
  t.match(error.message, /403/);
});

t.test(
  'a WebSocket upgrade on a plain GET of an object is ignored, and the request gets a normal response',
  async (t) => {
    const [error] = (await once(open(`${configMaps}/here`), 'error')) as [Error];
    t.match(error.message, /200/);
  },
);

t.test('a WebSocket watch does not answer every ping of a flood, but answers the last one', async (t) => {
  const socket = open(`${configMaps}?watch=true`);
  await once(socket, 'open');
  const pongs = on(socket, 'pong') as AsyncIterable<[Buffer]>;
  for (let i = 1; i <= 5000; i++) socket.ping(String(i));
  let count = 0;
  for await (const [data] of pongs) {
    count++;
    if (data.toString() === '5000') break;
  }
  t.ok(count < 5000, `${count} pongs`);
});
