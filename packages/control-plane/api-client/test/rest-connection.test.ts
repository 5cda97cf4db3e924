/** Tests the low-level REST connection against a real HTTP server. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo, Socket } from 'node:net';
import { openRestConnection, readText } from '@flotilla/api-client/rest';
import t from 'tap';

t.test(
  "a REST connection prefixes requests with the server URL's path, and does not retry a request whose response was cut off",
  async (t) => {
    const asked: unknown[] = [];
    let watching: Socket | undefined;
    const server = createServer(({ url, socket }, response) => {
      asked.push(url);
      if (url !== '/proxy/watch') return void response.end();
      watching = socket;
      response.flushHeaders();
    }).listen(0, '127.0.0.1');
    await once(server, 'listening');
    const { port } = server.address() as AddressInfo;
    const connection = openRestConnection({ server: `http://127.0.0.1:${port}/proxy/`, userAgent: 'test' });
    t.teardown(() => [connection, server].forEach((part) => void part.close()));
    const get = (path: string) => connection.send({ method: 'GET', path });

    await readText('', await get('/first'));
    const watch = await get('/watch');
    watching?.resetAndDestroy();
    await t.rejects(readText('', watch), { code: 'API_UNREACHABLE' });
    await readText('', await get('/last'));
    t.strictSame(asked, ['/proxy/first', '/proxy/watch', '/proxy/last']);
  },
);
