/**
 * Conformance tests for the HTTP features that concern browsers: the gateway's WebSockets, allowed origins (CORS), and
 * allowed Host headers.
 */
import { once } from 'node:events';
import http, { type IncomingMessage, type OutgoingHttpHeaders } from 'node:http';
import { WebSocket } from 'ws';
import { bytes } from '../support/client.ts';
import { type Setting, conformance } from '../support/rules.ts';

type Json = Record<string, unknown>;

const base64 = (value: Uint8Array): string => Buffer.from(value).toString('base64');

interface Socket {
  /** The subprotocol that the server chose. */
  readonly protocol: string;
  send(message: Json): void;
  /** Resolves with the next message, or with `closed` once the socket has closed. */
  next(): Promise<Json | 'closed'>;
  close(): void;
}

interface SocketOptions {
  readonly protocols?: readonly string[];
  /**
   * The origin of the web page that opens the socket. Default: no Origin header, as from a client that is not a
   * browser.
   */
  readonly origin?: string;
}

async function openSocket({ t, client }: Setting, path: string, options: SocketOptions = {}): Promise<Socket> {
  const { protocols = [], ...of } = options;
  const socket = new WebSocket(`ws://${client.target}${path}`, [...protocols], of);
  t.teardown(() => socket.terminate());
  const arrived: (Json | 'closed')[] = [];
  let wake = (): void => undefined;
  const arrive = (message: Json | 'closed'): void => {
    arrived.push(message);
    wake();
  };
  socket.on('message', (data: Buffer) => arrive(JSON.parse(data.toString()) as Json));
  socket.on('close', () => arrive('closed'));
  socket.on('error', () => undefined);
  await once(socket, 'open');
  return {
    protocol: socket.protocol,
    send: (message) => socket.send(JSON.stringify(message)),
    async next() {
      while (arrived.length === 0) await new Promise<void>((resolve) => (wake = resolve));
      return arrived.shift() ?? 'closed';
    },
    close: () => socket.close(),
  };
}

/** Returns the value at a path of property names and indexes in a nested JSON value. */
function dig(value: unknown, ...path: (string | number)[]): unknown {
  return path.reduce((at, name) => (at as Record<string | number, unknown> | undefined)?.[name], value);
}

interface Reply {
  readonly status: number;
  readonly headers: OutgoingHttpHeaders;
}

async function ask({ client }: Setting, path: string, options: http.RequestOptions = {}): Promise<Reply> {
  const request = http.request(`http://${client.target}${path}`, { agent: false, ...options });
  request.end();
  const [response] = (await once(request, 'response')) as [IncomingMessage];
  response.resume();
  await once(response, 'end');
  return { status: response.statusCode ?? 0, headers: response.headers };
}

const originOf = ({ headers }: Reply): unknown => headers['access-control-allow-origin'];

const oneAnswer = {
  divergence: 'A websocket for a call with one answer, or one that is refused',
  differsSince: '3.5',
} as const;

conformance(
  'Websockets',
  ({ rule }) => {
    rule(
      'the gateway serves a watch over a WebSocket, with one message for each request and response',
      async (setting) => {
        const { t, client, key } = setting;
        const socket = await openSocket(setting, '/v3/watch');
        socket.send({ create_request: { key: base64(key('a')) } });
        t.equal(dig(await socket.next(), 'result', 'created'), true);
        socket.send({ create_request: { key: base64(key('b')) } });
        t.equal(dig(await socket.next(), 'result', 'created'), true);
        for (const [name, value] of [
          ['a', 'one'],
          ['b', 'two'],
        ] as const) {
          await client.kv.Put({ key: key(name), value: bytes(value) });
          t.equal(dig(await socket.next(), 'result', 'events', 0, 'kv', 'value'), base64(bytes(value)));
        }
        socket.close();
        t.equal(await socket.next(), 'closed');
      },
    );

    rule(
      'the gateway serves a unary call over a WebSocket, and closes the socket after the response',
      oneAnswer,
      async (setting) => {
        const { t, client, key } = setting;
        await client.kv.Put({ key: key('a'), value: bytes('v') });
        for (const path of ['/v3/kv/range', '/v3beta/kv/range']) {
          const socket = await openSocket(setting, path);
          socket.send({ key: base64(key('a')) });
          t.equal(dig(await socket.next(), 'kvs', 0, 'value'), base64(bytes('v')));
          t.equal(await socket.next(), 'closed');
        }
      },
    );

    rule(
      'the gateway sends the error of a rejected call over the WebSocket, and then closes the socket',
      oneAnswer,
      async (setting) => {
        const { t } = setting;
        const socket = await openSocket(setting, '/v3/kv/put');
        socket.send({ value: base64(bytes('v')) });
        t.match(dig(await socket.next(), 'message') ?? '', /key is not provided/);
        t.equal(await socket.next(), 'closed');
      },
    );

    rule('the gateway closes a WebSocket on which the client sends a malformed request', oneAnswer, async (setting) => {
      const { t } = setting;
      const socket = await openSocket(setting, '/v3/watch');
      socket.send({ create_request: 'no object' });
      let last: Json | 'closed';
      do last = await socket.next();
      while (last !== 'closed');
      t.equal(last, 'closed');
    });

    // Before 3.7, etcd did not accept the `Bearer` prefix, so its WebSockets could not authenticate a user.
    rule('the gateway accepts an auth token in the WebSocket subprotocol', { since: '3.7' }, async (setting) => {
      const { t, client, key } = setting;
      await client.auth.UserAdd({ name: 'root', password: 'root' });
      await client.auth.UserGrantRole({ user: 'root', role: 'root' });
      await client.auth.AuthEnable({});
      const { token } = await client.auth.Authenticate({ name: 'root', password: 'root' });
      const request = { create_request: { key: base64(key('a')) } };
      const socket = await openSocket(setting, '/v3/watch', { protocols: ['Bearer', token] });
      t.equal(socket.protocol, 'Bearer');
      socket.send(request);
      t.equal(dig(await socket.next(), 'result', 'created'), true);
      const asRoot = { metadata: { token } };
      await client.kv.Put({ key: key('a'), value: bytes('mine') }, asRoot);
      t.equal(dig(await socket.next(), 'result', 'events', 0, 'kv', 'value'), base64(bytes('mine')));
      const nobody = await openSocket(setting, '/v3/watch');
      nobody.send(request);
      t.match(dig(await nobody.next(), 'result', 'cancel_reason'), /user name is empty/);
      await client.auth.AuthDisable({}, asRoot);
    });
  },
  { all: { 'bcrypt-cost': 4 } },
);

conformance(
  'CORS with all origins allowed',
  ({ rule }) => {
    rule('with --cors=*, the client port serves every Host and allows every origin', async (setting) => {
      const { t } = setting;
      for (const path of ['/health', '/version', '/no-such-path']) {
        const reply = await ask(setting, path, {
          headers: { host: 'anything.example', origin: 'http://page.example:8080' },
        });
        t.equal(originOf(reply), '*', path);
        t.equal(reply.headers['access-control-allow-headers'], 'accept, content-type, authorization');
        t.equal(reply.headers['access-control-allow-methods'], 'POST, GET, OPTIONS, PUT, DELETE');
      }
      const headers = { origin: 'http://page.example:8080', 'content-type': 'text/plain' };
      for (const method of ['OPTIONS', 'POST']) {
        const reply = await ask(setting, '/v3/maintenance/status', { method, headers });
        t.strictSame([reply.status, originOf(reply)], [200, '*'], method);
      }
    });
  },
  { all: { cors: ['*'] } },
);

const pages = { divergence: 'Web pages and the JSON gateway' } as const;

conformance('Web pages', ({ rule }) => {
  const page = { origin: 'http://page.example:8080' };
  const status = '/v3/maintenance/status';

  rule(
    'by default, the client port sends no CORS header, so no web page can read a response',
    pages,
    async (setting) => {
      for (const path of ['/health', '/version', status]) {
        setting.t.equal(originOf(await ask(setting, path, { headers: page })), undefined, path);
      }
    },
  );

  rule(
    'by default, the gateway rejects calls and WebSockets from any web origin, for every content type',
    pages,
    async (setting) => {
      const { t } = setting;
      for (const origin of [page.origin, 'null', `http://${setting.client.target}`]) {
        for (const type of ['text/plain', 'application/x-www-form-urlencoded', 'application/json']) {
          const reply = await ask(setting, status, { method: 'POST', headers: { origin, 'content-type': type } });
          t.equal(reply.status, 403, `${type} of ${origin}`);
        }
        t.equal((await ask(setting, status, { method: 'OPTIONS', headers: { origin } })).status, 403, 'asked before');
        await t.rejects(openSocket(setting, '/v3/kv/put', { origin }), /403/, 'a websocket is not asked for before');
      }
    },
  );

  rule(
    'by default, the gateway rejects the content types of HTML forms, even without an Origin header',
    pages,
    async (setting) => {
      for (const type of ['text/plain', 'multipart/form-data; boundary=x']) {
        const reply = await ask(setting, status, { method: 'POST', headers: { 'content-type': type } });
        setting.t.equal(reply.status, 415, type);
      }
    },
  );

  rule(
    'the gateway accepts calls without an Origin header that have the default content type of fetch or curl',
    async (setting) => {
      // These are the content types that fetch and curl send by default, and no content type at all.
      for (const type of ['text/plain;charset=UTF-8', 'application/x-www-form-urlencoded', undefined]) {
        const headers = type === undefined ? {} : { 'content-type': type };
        setting.t.equal((await ask(setting, status, { method: 'POST', headers })).status, 200, String(type));
      }
    },
  );
});

conformance('HTTP upgrade requests', ({ rule }) => {
  rule('the client port ignores an Upgrade: h2c header, and serves the request over HTTP/1.1', async (setting) => {
    const { t } = setting;
    const headers = { connection: 'Upgrade, HTTP2-Settings', upgrade: 'h2c', 'http2-settings': 'AAMAAABkAAQAAP__' };
    t.equal((await ask(setting, '/health', { headers })).status, 200);
    t.equal((await ask(setting, '/no-such-path', { headers })).status, 404);
    t.equal((await ask(setting, '/v3/maintenance/status', { method: 'POST', headers })).status, 200);
  });
});

conformance(
  'Allowed origins and hosts',
  ({ rule }) => {
    rule('the client port sends CORS headers only for the origins listed in --cors', async (setting) => {
      const { t } = setting;
      const named = await ask(setting, '/health', {
        headers: { host: 'store.example', origin: 'http://page.example:8080' },
      });
      t.strictSame([named.status, originOf(named)], [200, 'http://page.example:8080']);
      for (const headers of [{ origin: 'http://other.example' }, {}]) {
        const reply = await ask(setting, '/health', { headers: { host: 'store.example', ...headers } });
        t.strictSame([reply.status, originOf(reply)], [200, undefined]);
      }
    });

    rule('the client port responds with 421 to any Host that is not listed in --host-whitelist', async (setting) => {
      const { t } = setting;
      const ofHost = async (host: string, path = '/health'): Promise<number> =>
        (await ask(setting, path, { headers: { host } })).status;
      t.equal(await ofHost('store.example'), 200);
      t.equal(await ofHost('store.example:2379'), 200, 'whatever port');
      t.equal(await ofHost('evil.example'), 421);
      t.equal(await ofHost('evil.example', '/v3/kv/range'), 421);
      t.equal(await ofHost('evil.example', '/metrics'), 421);
      await t.rejects(
        openSocket({ ...setting, t }, '/v3/watch'),
        /421/,
        'websockets neither: the address is not named',
      );
    });
  },
  { all: { cors: ['http://page.example:8080'], 'host-whitelist': ['store.example'] } },
);
