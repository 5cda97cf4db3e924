/** Tests which endpoints the HTTP proxy tries, for a request and for a probe. */
import { once } from 'node:events';
import { type RequestListener, createServer } from 'node:http';
import { createServer as createHttp2Server } from 'node:http2';
import type { AddressInfo } from 'node:net';
import { Readable } from 'node:stream';
import t, { type Test } from 'tap';
import { ownNetwork, silentLogger, systemClock } from '@flotilla/base';
import { createHttpProxy } from '../dist/proxy/http-proxy.js';
import type { ProxyTarget } from '../dist/proxy/pod-connections.js';

async function listen(t: Test, listener: RequestListener): Promise<number> {
  const server = createServer(listener).listen(0, '127.0.0.1');
  t.teardown(() => server.close().closeAllConnections());
  await once(server, 'listening');
  return (server.address() as AddressInfo).port;
}

t.test(
  'after a failed connection to a removed pod, the proxy tries only the current endpoints of the Service',
  async (t) => {
    const port = await listen(t, (request, response) => request.pipe(response));
    const replacement: ProxyTarget = { host: '127.0.0.1', port, pool: 'shop', dial: ownNetwork.dial };
    const cases = [
      [[replacement], 200, 'hello'],
      [[], 502, 'the Service did not respond\n'],
    ] as const;
    for (const [laterTargets, status, body] of cases) {
      let failedDials = 0;
      const dial = async (): Promise<never> => {
        failedDials++;
        throw new Error('the connection timed out');
      };
      const targets = () => (failedDials === 0 ? [{ ...replacement, host: '10.244.0.9', dial }] : laterTargets);
      const proxy = createHttpProxy({ find: () => targets, clock: systemClock, logger: silentLogger });
      t.teardown(() => proxy.close());
      const response = await fetch(`http://127.0.0.1:${await listen(t, proxy.serve)}`, {
        method: 'POST',
        body: 'hello',
      });
      t.strictSame([response.status, await response.text(), failedDials], [status, body, 1]);
    }
  },
);

t.test('a response whose chunks all arrive at once is relayed whole, and its connection is reused', async (t) => {
  const sockets = new Set<unknown>();
  const port = await listen(t, ({ socket }) => {
    sockets.add(socket);
    // Node would merge the chunks if they were written to `response`.
    const chunks = ['one ', 'two ', 'three', ''].map((text) => `${text.length}\r\n${text}\r\n`);
    socket.write(`HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n${chunks.join('')}`);
  });
  const target: ProxyTarget = { host: '127.0.0.1', port, pool: 'shop', dial: ownNetwork.dial };
  const proxy = createHttpProxy({ find: () => () => [target], clock: systemClock, logger: silentLogger });
  t.teardown(() => proxy.close());
  const url = `http://127.0.0.1:${await listen(t, proxy.serve)}`;
  for (let round = 0; round < 2; round++) t.equal(await (await fetch(url)).text(), 'one two three');
  t.equal(sockets.size, 1);
});

t.test("a probe connects through the route's checked dial, and needs an answer from the application", async (t) => {
  const port = await listen(t, ({ method, url }, response) => {
    t.equal(`${method} ${url}`, 'OPTIONS *');
    response.writeHead(405).end();
  });
  const open: ProxyTarget = { host: '127.0.0.1', port, pool: 'shop', dial: ownNetwork.dial };
  const hung = { ...open, port: await listen(t, () => undefined) };
  const forbidden = { ...open, dial: () => Promise.reject(new Error('forbidden')) };
  const cases = [
    ['connect', () => [forbidden, open], 'connected'],
    ['connect', () => [forbidden], 'unreachable'],
    ['connect', () => [hung, forbidden], 'hung'],
    ['connect', () => [], 'no-endpoints'],
    ['connect', 'blocked', 'blocked'],
    ['connect', undefined, 'no-route'],
    ['ping', () => [open], 'pong'],
  ] as const;
  for (const [probe, route, result] of cases) {
    const proxy = createHttpProxy({ find: () => route, clock: systemClock, logger: silentLogger });
    t.teardown(() => proxy.close());
    const { headers } = await fetch(`http://127.0.0.1:${await listen(t, proxy.serve)}`, {
      method: 'OPTIONS',
      headers: { 'flotilla-probe': probe },
    });
    t.equal(headers.get('flotilla-probe'), result);
  }
});

t.test('a body above the limit gets 413, and never reaches the pod whole', async (t) => {
  const received: number[] = [];
  const count = (request: Readable, response: { end(): void }): void => {
    let bytes = 0;
    request.on('data', ({ length }: Buffer) => received.push((bytes += length))).on('end', () => response.end());
  };
  const http2Pod = createHttp2Server(count).listen(0, '127.0.0.1');
  t.teardown(() => void http2Pod.close());
  await once(http2Pod, 'listening');
  const pods = { http: await listen(t, count), h2c: (http2Pod.address() as AddressInfo).port };
  for (const backendProtocol of ['http', 'h2c'] as const) {
    const target = {
      host: '127.0.0.1',
      port: pods[backendProtocol],
      pool: 'shop',
      dial: ownNetwork.dial,
      backendProtocol,
    };
    const route = { listTargets: () => [target], maxBodyBytes: 100_000 };
    const proxy = createHttpProxy({ find: () => route, clock: systemClock, logger: silentLogger });
    const url = `http://127.0.0.1:${await listen(t, proxy.serve)}`;
    const post = async (body: Buffer | Readable): Promise<number> =>
      (await fetch(url, { method: 'POST', body, duplex: 'half' })).status;
    const statuses = [];
    for (const body of [100_000, 100_001, 3_000_000].map((bytes) => Buffer.alloc(bytes)))
      statuses.push(await post(body), await post(Readable.from([body])));
    proxy.close();
    t.strictSame(statuses, [200, 200, 413, 413, 413, 413], backendProtocol);
  }
  t.equal(Math.max(...received), 100_000);
});
