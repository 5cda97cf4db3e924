/** Tests the HTTP CONNECT proxy that listens on a Unix socket. */
import { existsSync } from 'node:fs';
import { type Socket, connect } from 'node:net';
import { dirname, join } from 'node:path';
import { text } from 'node:stream/consumers';
import { until } from '@flotilla/base/test/support/until';
import t, { type Test } from 'tap';
import { type DialTarget, dialRemote, dialTcp } from '@flotilla/base';
import { createDirectory, createRecordingLogger } from '@flotilla/base/test/support/bench';
import { startConnectProxy } from '@flotilla/network';
import { awaitEnd, owned, receive, squeezeBudget, startServer } from './support/sockets.ts';

type Dial = Parameters<typeof startConnectProxy>[0]['dial'];

async function openProxy(t: Test, dial: Dial, socketPath = join(createDirectory(t, { proxy: 'old file' }), 'proxy')) {
  const logger = createRecordingLogger();
  const proxy = await startConnectProxy({ socketPath, dial, logger });
  t.teardown(() => proxy.close());
  const send = (request: string): Socket => {
    const client = owned(t, connect(proxy.socketPath));
    client.write(request);
    return client;
  };
  return { proxy, logger, send };
}

const established = 'HTTP/1.1 200 OK\r\n\r\n';
const refuse = ({ host, port }: DialTarget): Promise<Socket> =>
  Promise.reject(new Error(`no route to ${host} ${port}`));

t.test(
  'the CONNECT proxy relays data both ways, including data sent with the request, until the proxy closes',
  async (t) => {
    const target = await startServer(t);
    const reaches: unknown[] = [];
    const { proxy, send } = await openProxy(t, (to, headers) => {
      reaches.push(headers['reach']);
      return dialTcp(to);
    });
    const client = send(`CONNECT 127.0.0.1:${target.port} HTTP/1.1\r\nReach: any\r\n\r\nearly `);
    const upstream = await target.next();
    t.equal(await receive(client, established.length), established);
    client.write('late');
    upstream.write('answer');
    t.strictSame([await receive(upstream, 10), await receive(client, 6), reaches], ['early late', 'answer', ['any']]);
    await proxy.close();
    await Promise.all([awaitEnd(client), awaitEnd(upstream)]);
    t.notOk(existsSync(proxy.socketPath));
  },
);

t.test('the CONNECT proxy names a forbidden address in a header', async (t) => {
  const [{ port }, { send }] = [await startServer(t), await openProxy(t, (to) => dialRemote(to))];
  const answer = await text(send(`CONNECT 127.0.0.1:${port} HTTP/1.1\r\n\r\n`));
  t.match(answer, /^HTTP\/1.1 502 Bad Gateway\r\nflotilla-forbidden-address: 127.0.0.1\r\n\r\n/);
});

t.test(
  'the CONNECT proxy returns 400 for a malformed target, 405 for other methods, and 502 with the reason for a failed dial',
  async (t) => {
    const { send } = await openProxy(t, refuse);
    const ask = (authority: string) => text(send(`CONNECT ${authority} HTTP/1.1\r\n\r\n`));
    const valid = {
      'example.com:443': 'example.com 443',
      '[fd00::A:1.2.3.4]:1': 'fd00::A:1.2.3.4 1',
      'a:65535': 'a 65535',
    };
    for (const [authority, target] of Object.entries(valid))
      t.equal(await ask(authority), `HTTP/1.1 502 Bad Gateway\r\n\r\nno route to ${target}`);
    for (const authority of ['example.com', 'a:65536', 'a:000080', 'a:80x', 'fd00::1:80', '[name]:80', ':80'])
      t.match(await ask(authority), /^HTTP\/1.1 400 Bad Request\r\n/, authority);
    const answer = await text(send('GET / HTTP/1.0\r\n\r\n'));
    t.match(answer, /^HTTP\/1.1 405 .*\r\nallow: CONNECT\r\n.*\r\nThis is a proxy for CONNECT\n$/s);
  },
);

t.test(
  'the CONNECT proxy closes an upstream connection that is established after the client was dropped for lack of file descriptors',
  async (t) => {
    const target = await startServer(t);
    let proceed: (() => void) | undefined;
    const { proxy, logger, send } = await openProxy(
      t,
      (to) => new Promise((done) => (proceed = () => done(dialTcp(to)))),
    );
    const client = send(`CONNECT 127.0.0.1:${target.port} HTTP/1.1\r\n\r\n`);
    await until(() => proceed);
    // A CONNECT tunnel needs two file descriptors, so leaving only one for connections makes the proxy close the
    // client's connection.
    squeezeBudget(1);
    t.equal(await text(client), '');
    t.match(logger.take(), [['warn', /too many open files/, { listener: proxy.socketPath }]]);
    proceed?.();
    t.equal(await awaitEnd(await target.next()), 'end');
  },
);

t.test('the CONNECT proxy closes the tunnel and logs the error when the target resets the connection', async (t) => {
  const target = await startServer(t);
  const { logger, send } = await openProxy(t, (to) => dialTcp(to));
  const client = send(`CONNECT 127.0.0.1:${target.port} HTTP/1.1\r\n\r\n`);
  await receive(client, established.length);
  (await target.next()).resetAndDestroy();
  await awaitEnd(client);
  t.strictSame(logger.lines, [['debug', 'a connection through a proxy broke', { reason: 'read ECONNRESET' }]]);
});

t.test(
  'the CONNECT proxy shortens a socket path that is too long, by making it relative or using a temporary directory',
  async (t) => {
    const deep = join(createDirectory(t, { [`${'d'.repeat(110)}/sub/`]: '' }), 'd'.repeat(110));
    const start = process.cwd();
    t.teardown(() => process.chdir(start));
    process.chdir(deep);
    const fitting = 's'.repeat(100);
    const below = await openProxy(t, refuse, join(deep, fitting));
    t.equal(below.proxy.socketPath, fitting);
    await below.proxy.close();

    process.chdir('sub');
    const { proxy, send } = await openProxy(t, refuse, join(deep, 'proxy'));
    t.match(proxy.socketPath, /^\/tmp\/flotilla-\w{6}\/proxy$/);
    t.match(await text(send('CONNECT a:1 HTTP/1.1\r\n\r\n')), /no route to a 1$/);
    await proxy.close();
    t.notOk(existsSync(dirname(proxy.socketPath)));
  },
);
