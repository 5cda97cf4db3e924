/**
 * Sends the publicly known HTTP/2 flood attacks to each listener that supports HTTP/2. The store and the API server use
 * Flotilla's own HTTP/2 engine. The ingress controller, and the store with `--grpc-server=grpc-js`, use Node's. The
 * kubelet is not tested, because it only supports HTTP/1.1.
 */
import { once } from 'node:events';
import { createServer } from 'node:http';
import { connect as connectHttp2 } from 'node:http2';
import { type AddressInfo, type Socket, connect as connectTcp } from 'node:net';
import { connect as connectTls } from 'node:tls';
import t, { type Test } from 'tap';
import { startCluster } from '@flotilla/apiserver/test/support/cluster';
import { dialTcp, silentLogger, systemClock } from '@flotilla/base';
import { retainedBytes } from '@flotilla/base/test/support/retained-bytes';
import { planCluster, startAll } from '@flotilla/store-server/test/support/cluster';
import { floodsOfClients, sendFlood } from '@flotilla/wire/test/support/client-floods';
import { type Fields, FrameType, putFields } from '@flotilla/wire/test/support/raw-client';
import { sampledTests } from '@flotilla/base/test/support/test-run';
import { createHttpProxy } from '../../../packages/node/ingress/dist/proxy/http-proxy.js';
import { createServers, listen } from '../../../packages/node/ingress/dist/proxy/listeners.js';

interface Listener {
  connect(): Socket;
  /**
   * Opens the connection of the well-behaved client. If the server authenticates users, this connects as a different
   * user than the attacker. Default: `connect`.
   */
  readonly connectHonestly?: () => Socket;
  /** The header fields of a valid request. */
  readonly request: Fields;
  /** The limit on concurrent streams that the listener must announce in its SETTINGS frame. */
  readonly maxStreams: number;
  /**
   * Matches the names of the floods that are cheap enough for the listener to read to the end. For all other floods it
   * must disconnect the attacker.
   */
  readonly absorbs: RegExp;
}

const heldMaxBytes = 48 * 2 ** 20;

const get = (path: string): Fields => ({
  ':method': 'GET',
  ':scheme': 'https',
  ':authority': 'localhost',
  ':path': path,
});
const secureTo =
  (port: number, identity = {}) =>
  () =>
    connectTls(port, '127.0.0.1', { ...identity, rejectUnauthorized: false, ALPNProtocols: ['h2'] });
const ourEngineAbsorbs = /data dribble|zero-length headers|data buffering|HPACK bomb/;
/**
 * Matches the flood attacks that Node's HTTP/2 server is allowed to read to the end without closing the connection.
 * They include the "resource loop" flood, because nghttp2 does not limit PRIORITY frames.
 */
const nodeAbsorbs = new RegExp(`${ourEngineAbsorbs.source}|resource loop`);

async function startStore(
  t: Test,
  { port, engine }: { port: 'clientPort' | 'peerPort'; engine: string },
): Promise<Listener> {
  const plan = await planCluster(1, { 'grpc-server': engine });
  const [member] = await startAll(plan);
  t.teardown(async () => {
    await member?.close();
    await plan.clean();
  });
  const path = port === 'clientPort' ? '/etcdserverpb.KV/Range' : '/flotilla.v1.Peer/Members';
  return {
    connect: () => connectTcp(plan.members[0]?.[port] ?? 0, '127.0.0.1'),
    request: { ...putFields, ':path': path },
    maxStreams: 100_000,
    absorbs: engine === 'flotilla' ? ourEngineAbsorbs : nodeAbsorbs,
  };
}

async function startApiServer(t: Test): Promise<Listener> {
  const cluster = await startCluster();
  t.teardown(() => cluster.stop());
  const port = Number(cluster.server.address.split(':')[1]);
  const connectHonestly = secureTo(port, await cluster.authority.client('honest'));
  return {
    connect: secureTo(port),
    connectHonestly,
    request: get('/version'),
    maxStreams: 1000,
    absorbs: ourEngineAbsorbs,
  };
}

/** Starts an ingress proxy whose backend answers every request with 1 MiB. */
async function startIngress(t: Test): Promise<Listener> {
  const page = Buffer.alloc(1 << 20);
  const pod = createServer((_request, response) => response.end(page)).listen(0, '127.0.0.1');
  await once(pod, 'listening');
  const targets = () => [{ host: '127.0.0.1', port: (pod.address() as AddressInfo).port, dial: dialTcp, pool: '' }];
  const proxy = createHttpProxy({ find: () => targets, clock: systemClock, logger: silentLogger });
  const ports = { address: '127.0.0.1', httpPort: 0, httpsPort: 0 };
  const servers = await createServers({ proxy, clock: systemClock, certificateFor: () => undefined });
  const ingress = await listen(ports, servers.accept);
  t.teardown(async () => {
    await ingress.close();
    servers.close();
    proxy.close();
    pod.close().closeAllConnections();
  });
  return { connect: secureTo(ingress.https), request: get('/'), maxStreams: 128, absorbs: nodeAbsorbs };
}

/** Sends a valid request on a new connection, and returns the HTTP status of the response. */
async function askHonestly({ connect, connectHonestly = connect, request }: Listener): Promise<unknown> {
  const session = connectHttp2('http://localhost', { createConnection: connectHonestly });
  try {
    const stream = session.request(request);
    stream.end(request[':method'] === 'POST' ? Buffer.alloc(5) : undefined);
    const [fields] = (await once(stream, 'response')) as [Fields];
    return fields[':status'];
  } finally {
    session.destroy();
  }
}

const listeners: Readonly<Record<string, (t: Test) => Promise<Listener>>> = {
  'the API server': startApiServer,
  "the store's client port": (t) => startStore(t, { port: 'clientPort', engine: 'flotilla' }),
  "the store's peer port": (t) => startStore(t, { port: 'peerPort', engine: 'flotilla' }),
  'the store with --grpc-server=grpc-js': (t) => startStore(t, { port: 'clientPort', engine: 'grpc-js' }),
  'the ingress': startIngress,
};

for (const [name, start] of Object.entries(listeners)) {
  await t.test(`${name} withstands the known HTTP/2 floods`, async (t) => {
    const listener = await start(t);
    t.equal(await askHonestly(listener), 200);
    const before = retainedBytes();
    // Except in full-size test runs, the store gets only a sample of the floods, because it shares its HTTP/2 code with
    // the other servers.
    const floods = sampledTests(Object.entries(floodsOfClients), name.includes('store') ? 5 : 1);
    for (const [[title, flood], sample] of floods) {
      await t.test(title, sample, async (t) => {
        const socket = listener.connect();
        t.teardown(() => void socket.destroy());
        const { isDisconnected, frames } = await sendFlood(socket, flood, listener.request);
        t.equal(await askHonestly(listener), 200, 'an honest client is served meanwhile');
        const grown = isDisconnected ? 0 : retainedBytes() - before;
        t.ok(
          isDisconnected || listener.absorbs.test(title),
          'the attacker is disconnected, unless the flood is harmless',
        );
        t.ok(grown <= heldMaxBytes, `the flood holds ${grown} bytes after a garbage collection`);
        const announced = frames.find(({ type }) => type === FrameType.SETTINGS)?.payload;
        const limit = Buffer.alloc(6);
        limit.writeUInt32BE(listener.maxStreams, limit.writeUInt16BE(3));
        t.ok(announced?.includes(limit), `the limit is ${listener.maxStreams} streams`);
      });
    }
  });
}
