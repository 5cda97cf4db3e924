/** Watches over a websocket, as Java's fabric8 and browsers begin them. */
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

/** Messages that come while nobody waits are kept. */
function messagesOf(socket: WebSocket): () => Promise<Json> {
  const messages = on(socket, 'message');
  return async () => parseJson(((await messages.next()).value as [Buffer])[0]);
}

t.test('each change is a message', async (t) => {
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

t.test('a change in protobuf is one binary message', async (t) => {
  const headers = { accept: 'application/vnd.kubernetes.protobuf' };
  const socket = open('/api/v1/watch/namespaces/default/configmaps/here', { ...cluster.admin, headers });
  const [message, isBinary] = (await once(socket, 'message')) as [Buffer, boolean];
  t.ok(isBinary);
  t.equal(message.subarray(0, 7).toString(), '\n\u0005ADDED');
  t.match(decodeProtobuf(message.subarray(message.indexOf('k8s\0'))), { data: { text: 'two\nlines' } });
});

t.test('a browser names its token as a protocol, and the answer does not repeat the token', async (t) => {
  const protocols = (token: string): string[] => [
    `base64url.bearer.authorization.k8s.io.${Buffer.from(token).toString('base64url')}`,
    'base64.binary.k8s.io',
  ];
  const socket = open(`${configMaps}?watch=true`, {}, protocols('secret'));
  t.match(await messagesOf(socket)(), { type: 'ADDED' });
  t.equal(socket.protocol, 'base64.binary.k8s.io');
  const [error] = (await once(open(`${configMaps}?watch=true`, {}, protocols('wrong')), 'error')) as [Error];
  t.match(error.message, /401/);
});

t.test('a watch that is over ends its websocket in good order', async (t) => {
  const socket = open(`${configMaps}?watch=true&timeoutSeconds=1`);
  const [code] = (await once(socket, 'close')) as [number];
  t.equal(code, 1000);
});

t.test('changes of 200 KB arrive whole, one by one', async (t) => {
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

t.test('who may not watch hears so by HTTP', async (t) => {
  const nobody = await cluster.authority.client('nobody');
  const [error] = (await once(open(`${configMaps}?watch=true`, nobody), 'error')) as [Error];
  t.match(error.message, /403/);
});

t.test('a websocket for anything else is declined: the request is answered as ever', async (t) => {
  const [error] = (await once(open(`${configMaps}/here`), 'error')) as [Error];
  t.match(error.message, /200/);
});

t.test('a flood of pings is not answered one by one, but the last ping is', async (t) => {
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
