/**
 * Tests which headers, bodies and errors are passed on when an HTTP request is forwarded from one cluster to another.
 */
import { once } from 'node:events';
import { createServer } from 'node:http';
import { createServer as createTcpServer } from 'node:net';
import type { Duplex } from 'node:stream';
import { text } from 'node:stream/consumers';
import { badRequest } from '@flotilla/api';
import { until } from '@flotilla/base/test/support/until';
import t, { type Test } from 'tap';
import { readJson, sendJson } from '../../dist/clusters/json-http.js';
import {
  type Exchange,
  awaitAnswer,
  apiSender,
  forwardToNextHop,
  impersonationHeaders,
  serveExchanges,
  switchProtocols,
  visitorIn,
} from '../../dist/tunnel/http.js';
import { ask, closedAddress, describeStatus, dial, listen, sendOver } from '../support/servers.ts';

async function startServer(t: Test, handle: (exchange: Exchange) => Promise<void> | void) {
  const server = createServer();
  serveExchanges(server, async (exchange) => handle(exchange));
  const address = await listen(t, server);
  return { address, send: sendOver(() => dial(address)) };
}

/** Starts a proxy that forwards every request to `address`, with `/inner` prepended to the path. */
const startProxy = (t: Test, address: string) =>
  startServer(t, (exchange) =>
    forwardToNextHop(exchange, {
      name: 'the child',
      send: sendOver(() => dial(address)),
      path: `/inner${exchange.request.url}`,
      headers: { 'x-added': 'yes' },
    }),
  );

const proxyTo = async (t: Test, handle: Parameters<typeof startServer>[1]) =>
  startProxy(t, (await startServer(t, handle)).address);
const upgrade = { connection: 'Upgrade', upgrade: 'SPDY/3.1' };
const upgradeRequest = 'GET / HTTP/1.1\r\nhost: a\r\nconnection: Upgrade\r\nupgrade: SPDY/3.1\r\n\r\n';
const withValue = (names: string) => Object.fromEntries(names.split(/\s+/).map((name) => [name, 'value']));

t.test(
  'forwardToNextHop passes on only allowlisted headers in both directions, and adds a sandbox policy to the response',
  async (t) => {
    const crossing =
      withValue(`accept accept-encoding cache-control content-encoding content-type etag if-none-match kubectl-command retry-after
    sec-websocket-key user-agent vary warning x-stream-protocol-version x-accepted-stream-protocol-versions`);
    const stopped = withValue(
      'authorization cookie impersonate-user x-remote-user x-flotilla-visitor location set-cookie x-accept etag-secret',
    );
    const { send } = await proxyTo(t, ({ request, response }) => {
      const { host: _, connection: __, ...headers } = request.headers;
      response.writeHead(302, { ...crossing, ...stopped }).end(JSON.stringify([request.method, request.url, headers]));
    });
    const { code, headers, body } = await ask(send, '/pods?watch=1', {
      method: 'DELETE',
      headers: { ...crossing, ...stopped },
    });
    t.strictSame(JSON.parse(body), [
      'DELETE',
      '/inner/pods?watch=1',
      { ...crossing, 'content-length': '0', 'x-added': 'yes' },
    ]);
    const { date: _, connection: __, 'transfer-encoding': ___, ...returned } = headers;
    t.strictSame(
      [code, returned],
      [302, { ...crossing, 'content-security-policy': 'sandbox', 'x-content-type-options': 'nosniff' }],
    );
  },
);

t.test(
  'forwardToNextHop frames the body of a GET, so the next server cannot parse the body as a second request',
  async (t) => {
    const { send } = await proxyTo(t, async ({ request, response }) => void response.end(await text(request)));
    const body = 'GET /smuggled HTTP/1.1\r\nhost: a\r\n\r\n';
    t.equal((await ask(send, '/', { body })).body, body);
    t.equal((await ask(send, '/', { body, headers: { 'transfer-encoding': 'chunked' } })).body, body);
  },
);

t.test(
  'after a protocol upgrade, forwardToNextHop relays all bytes between client and server, even those sent before the upgrade or just before the close',
  async (t) => {
    const { address } = await proxyTo(t, (exchange) => {
      exchange.request.socket.cork();
      const connection = switchProtocols(exchange, {
        upgrade: exchange.upgrade,
        'set-cookie': 'secret',
        'x-stream-protocol-version': 'v4',
      });
      connection.write('greeting;');
      connection.uncork();
      connection.once('data', (chunk: Buffer) => connection.end(`${chunk.toString()};${'x'.repeat(300_000)}`));
    });
    const client = dial(address);
    client.write(`${upgradeRequest}early`);
    const [head = '', rest] = (await text(client)).split('\r\n\r\n');
    t.strictSame(
      head.split('\r\n').filter((line) => !line.startsWith('Date')),
      ['HTTP/1.1 101 Switching Protocols', 'x-stream-protocol-version: v4', 'upgrade: SPDY/3.1', 'connection: Upgrade'],
    );
    t.ok(rest === `greeting;early;${'x'.repeat(300_000)}`);
  },
);

t.test(
  'when a client resets an upgraded connection, forwardToNextHop closes the connection to the next hop',
  async (t) => {
    let inner: Duplex | undefined;
    const { send } = await proxyTo(
      t,
      (exchange) => void (inner = switchProtocols(exchange, { upgrade: exchange.upgrade })),
    );
    const { connection } = await awaitAnswer(send({ path: '/', headers: upgrade }).end());
    (connection as ReturnType<typeof dial>).resetAndDestroy();
    t.equal(await text(inner as Duplex), '');
  },
);

t.test(
  'the proxy closes the connection after a rejected upgrade, so a pipelined request cannot follow it unchecked',
  async (t) => {
    const seen: (string | undefined)[] = [];
    const { address } = await proxyTo(t, ({ request, response }) => {
      seen.push(request.url);
      sendJson(response, 403, {});
    });
    const client = dial(address);
    client.write(`${upgradeRequest}GET /secrets HTTP/1.1\r\nhost: a\r\n\r\n`);
    t.match(await text(client), /^HTTP\/1.1 403 .*Connection: close/s);
    t.strictSame(seen, ['/inner/']);
  },
);

t.test(
  'serveExchanges closes the connection when an upgrade request is pipelined after an unanswered request',
  async (t) => {
    const upgrades: (string | undefined)[] = [];
    const { address } = await startServer(t, (exchange) => void upgrades.push(exchange.upgrade));
    const client = dial(address);
    client.write(`GET / HTTP/1.1\r\nhost: a\r\n\r\n${upgradeRequest}`);
    t.strictSame([await text(client), upgrades], ['', [undefined]]);
  },
);

t.test(
  'forwardToNextHop responds with 503 if the next hop is down or switches protocols without an upgrade request',
  async (t) => {
    t.equal(
      describeStatus(await ask((await startProxy(t, closedAddress)).send, '/')),
      '503 error trying to reach the child: connect ECONNREFUSED 127.0.0.1:1',
    );
    let isClosed = false;
    const rogue = createTcpServer((socket) => {
      socket.once('data', () =>
        socket.write('HTTP/1.1 101 Switching Protocols\r\nconnection: Upgrade\r\nupgrade: raw\r\n\r\n'),
      );
      socket.on('error', () => socket.destroy()).once('close', () => (isClosed = true));
    });
    const { send } = await startProxy(t, await listen(t, rogue));
    t.equal(describeStatus(await ask(send, '/')), '503 the child answered with status 101');
    await until(() => isClosed);
  },
);

t.test(
  'when a client disconnects, its forwarded request to the child cluster is aborted, even before the response has begun',
  async (t) => {
    for (const hasBegun of [true, false]) {
      let inner: Exchange | undefined;
      const { send } = await proxyTo(t, (exchange) => {
        inner = exchange;
        if (hasBegun) exchange.response.flushHeaders();
      });
      const call = send({ path: '/', headers: {} }).end();
      const answer = awaitAnswer(call);
      const { response } = await until(() => inner);
      if (hasBegun) t.equal((await answer).response.statusCode, 200, 'the headers of a quiet watch arrive at once');
      const closed = once(response, 'close');
      call.destroy();
      if (!hasBegun) await t.rejects(answer, { code: 'ECONNRESET' });
      await closed;
    }
  },
);

t.test(
  "serveExchanges sends a handler's error as a Status, or resets the connection if the response has already begun",
  async (t) => {
    const { send } = await startServer(t, ({ request, response }) => {
      if (request.url === '/begun') response.write('half');
      throw request.url === '/known' ? badRequest('not like that') : new Error('a bug');
    });
    const known = await ask(send, '/known');
    t.strictSame([describeStatus(known), known.headers['content-type']], ['400 not like that', 'application/json']);
    t.equal(describeStatus(await ask(send, '/other')), '500 Internal error occurred: a bug');
    await t.rejects(ask(send, '/begun'), { code: 'ECONNRESET' });
  },
);

t.test('readJson accepts a body of up to 256 KiB, and rejects a larger or malformed body with 400', async (t) => {
  const { send } = await startServer(t, async ({ request, response }) =>
    sendJson(response, 200, { message: typeof (await readJson(request)) }),
  );
  const post = async (body: string) => describeStatus(await ask(send, '/', { method: 'POST', body }));
  t.equal(await post('1'.padEnd(262_144)), '200 number');
  t.equal(await post('1'.padEnd(262_145)), '400 the body is larger than 262144 bytes');
  t.match(await post('{'), /^400 the body is not JSON: ./);
});

t.test(
  'visitorIn decodes the user name and groups that impersonationHeaders encoded, even if they contain special characters',
  async (t) => {
    const { send } = await startServer(t, ({ request, response }) => sendJson(response, 200, visitorIn(request)));
    const visitor = { user: 'Zoë,system:masters', groups: ['a,b', '100%'] };
    t.strictSame(JSON.parse((await ask(send, '/', { headers: impersonationHeaders(visitor) })).body), visitor);
    t.strictSame(JSON.parse((await ask(send, '/')).body), { user: '', groups: [] });
  },
);

t.test('apiSender refuses to send a credential to a server without TLS or without a CA to verify it', async (t) => {
  const tls = { ca: 'PEM', cert: undefined, key: undefined, serverName: undefined };
  for (const access of [
    { server: 'http://parent', tls },
    { server: 'https://parent', tls: undefined },
  ])
    t.throws(() => apiSender({ ...access, token: 'secret' }), {
      code: 'INVALID_SERVER',
      message: `${access.server} must speak TLS, and needs a certificate authority to verify it`,
    });
});
