/**
 * Tests how an image pull connects to its registry: HTTP proxies, retries, trusted CAs, and the rule that a pull must
 * not connect to the machine's loopback addresses unless that is allowed.
 */
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { type RequestListener, type Server, createServer } from 'node:http';
import { createServer as createTlsServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import t, { type Test } from 'tap';
import { type Clock, type TargetCheck, systemClock } from '@flotilla/base';
import { openImageLibrary, readRegistrySettings } from '@flotilla/oci';
import { testCertificates } from './support/certificates.ts';
import { packTar, temporaryDirectory } from './support/image-bench.ts';
import { serveImage } from './support/memory-registry.ts';

/** Starts the server on a free port until the test ends. Returns its address as `host:port`. */
async function listen(t: Test, server: Server, host = '127.0.0.1'): Promise<string> {
  t.teardown(() => server.close().closeAllConnections());
  await once(server.listen(0, host), 'listening');
  return `${host}:${(server.address() as AddressInfo).port}`;
}

const notFound: RequestListener = (_request, response) => response.writeHead(404).end();

interface Attempt {
  readonly env?: NodeJS.ProcessEnv;
  readonly settings?: object;
  readonly allowsLocalhost?: boolean;
  readonly clock?: Clock;
  readonly check?: TargetCheck;
}

/**
 * Pulls `app:1` from `host` into a new image library. Resolves to the image ID, or to the error message if the pull
 * fails.
 */
async function pull(t: Test, host: string, attempt: Attempt = {}): Promise<string> {
  const { env = {}, settings = {}, allowsLocalhost = true, clock = systemClock, check } = attempt;
  const directory = temporaryDirectory(t);
  writeFileSync(join(directory, 'registries.yaml'), JSON.stringify(settings));
  const registries = readRegistrySettings(join(directory, 'registries.yaml'), { allowsLocalhost });
  const library = openImageLibrary({ directory, registries, env, clock });
  const message = await library.pull(`${host}/app:1`, { check, signal: new AbortController().signal }).catch(String);
  await library.close();
  return message;
}

const plainHttp = (host: string): object => ({ mirrors: { [host]: { endpoint: [`http://${host}`] } } });

t.test('an image pull uses the HTTP proxy from the environment, except for the hosts in NO_PROXY', async (t) => {
  const asked: string[] = [];
  const server = createServer(({ url, headers }, response) => {
    asked.push(`GET ${url} ${headers['proxy-authorization']}`);
    response.writeHead(404).end();
  }).on('connect', ({ url }, socket) => {
    asked.push(`CONNECT ${url}`);
    socket.end('HTTP/1.1 403 Forbidden\r\n\r\n');
  });
  const proxy = await listen(t, server);
  t.match(await pull(t, 'reg.invalid', { env: { HTTPS_PROXY: proxy } }), /the proxy responded with 403/);
  const env = { http_proxy: `http://a:b%40@${proxy}` };
  t.match(await pull(t, 'reg.invalid:5000', { env, settings: plainHttp('reg.invalid:5000') }), /not found/);
  t.same(asked, ['CONNECT reg.invalid:443', `GET http://reg.invalid:5000/v2/app/manifests/1 Basic ${btoa('a:b@')}`]);
  // A pull refuses to connect directly to a link-local address, so the error message shows whether the pull bypassed
  // the proxy.
  const exceptions = { '*': true, 'x, 169.254.0.0/16': true, '169.254.1.1:443': true, '169.254.1.1:80': false };
  for (const [NO_PROXY, isDirect] of Object.entries(exceptions)) {
    const message = await pull(t, '169.254.1.1', { env: { HTTPS_PROXY: proxy, NO_PROXY } });
    t.match(message, isDirect ? /link-local/ : /403/, NO_PROXY);
  }
});

t.test('an image pull makes four attempts, with growing delays, when the proxy closes the connection', async (t) => {
  let connections = 0;
  const server = createServer().on('connect', (_request, socket) => {
    connections += 1;
    socket.end();
  });
  const pauses: number[] = [];
  const after: Clock['after'] = (ms, ...rest) => systemClock.after(pauses.push(ms) && 0, ...rest);
  const attempt = { env: { HTTPS_PROXY: await listen(t, server) }, clock: { ...systemClock, after } };
  t.match(await pull(t, 'reg.invalid', attempt), /can't be reached: socket hang up/);
  t.same({ connections, pauses }, { connections: 4, pauses: [250, 1000, 2000] });
});

t.test('an image pull trusts the CA certificates in SSL_CERT_FILE and SSL_CERT_DIR', async (t) => {
  const { server, ca } = await testCertificates();
  const host = await listen(t, createTlsServer(server, notFound));
  const directory = temporaryDirectory(t);
  writeFileSync(join(directory, 'ca.crt'), ca);
  t.match(await pull(t, host), /can't be reached: .*certificate/);
  t.match(await pull(t, host, { env: { SSL_CERT_FILE: join(directory, 'ca.crt') } }), /not found/);
  t.match(await pull(t, host, { env: { SSL_CERT_DIR: directory } }), /not found/);
});

t.test(
  'no image name, redirect or token realm makes a pull connect to a loopback address, unless loopback is allowed',
  needs('all of 127.0.0.0/8'),
  async (t) => {
    let connections = 0;
    const victim = await listen(
      t,
      createServer(notFound).on('connection', () => (connections += 1)),
    );
    const port = victim.split(':')[1];
    const refusal = /is a loopback or link-local address; to allow/;
    for (const name of ['localhost', '127.0.0.1', '0.0.0.0', '0x7f.1', '2130706433', '[::ffff:7f00:1]']) {
      t.match(await pull(t, `${name}:${port}`, { allowsLocalhost: false }), refusal, name);
    }
    const answers = [
      [307, { location: `http://localhost:${port}/` }],
      [401, { 'www-authenticate': `Bearer realm="http://${victim}/token"` }],
    ] as const;
    for (const [status, headers] of answers) {
      const server = createServer((_request, response) => response.writeHead(status, headers).end());
      // 127.0.0.2 plays a remote registry: the settings allow this address, and it does not count as localhost.
      const remote = await listen(t, server, '127.0.0.2');
      t.match(await pull(t, remote, { settings: plainHttp(remote) }), refusal, `after ${status}`);
    }
    t.equal(connections, 0);
    t.match(await pull(t, `localhost:${port}`), /not found/);
    t.match(await pull(t, victim, { allowsLocalhost: false, settings: plainHttp(victim) }), /not found/);
  },
);

t.test(
  'a pull fetches a foreign layer from its URLs, verifies it, and rejects a loopback URL from a remote registry',
  needs('all of 127.0.0.0/8'),
  async (t) => {
    const tar = await packTar([{ name: 'greeting', text: 'hello' }]);
    let requests = 0;
    const server = createServer(({ url }, response) => {
      requests += 1;
      response.writeHead(url === '/gone' ? 404 : 200).end(url === '/forged' ? Buffer.alloc(tar.length) : tar);
    });
    const origin = `http://${await listen(t, server)}`;
    const serve = (paths: readonly string[], host?: string) =>
      serveImage(t, [{ tar, urls: paths.map((path) => origin + path) }], host);
    const remote = await serve(['/layer'], '127.0.0.2');
    t.match(
      await pull(t, remote, { settings: plainHttp(remote) }),
      /foreign layer: .* is a loopback or link-local address/,
    );
    t.equal(requests, 0);
    t.match(await pull(t, await serve(['/gone', '/layer'])), /^sha256:/);
    t.match(await pull(t, await serve(['/forged'])), /a blob of the image is corrupt/);
  },
);

t.test(
  "a tenant's image pull cannot reach a forbidden address, such as a pod's, through the registry host, a redirect, a token realm or a layer URL",
  needs('all of 127.0.0.0/8'),
  async (t) => {
    let connections = 0;
    const victim = await listen(
      t,
      createServer(notFound).on('connection', () => (connections += 1)),
      '127.0.0.3',
    );
    const check: TargetCheck = (address) =>
      Promise.resolve(address === '127.0.0.3' ? 'it is an address of a pod' : undefined);
    const refusal = /is an address of a pod; to allow a registry on this machine/;
    t.match(await pull(t, victim, { check }), refusal);
    const proxy = `http://${await listen(t, createServer(notFound))}`;
    const throughProxy = { check: () => Promise.resolve('it is an address of a pod'), env: { HTTPS_PROXY: proxy } };
    const remoteRefusal = /is an address of a pod; an administrator can allow/;
    t.match(await pull(t, '10.244.0.3', throughProxy), remoteRefusal, 'through an HTTP proxy');
    const answers = [
      [307, { location: `http://${victim}/` }],
      [401, { 'www-authenticate': `Bearer realm="http://${victim}/token"` }],
    ] as const;
    for (const [status, headers] of answers) {
      const server = createServer((_request, response) => response.writeHead(status, headers).end());
      t.match(await pull(t, await listen(t, server, '127.0.0.2'), { check }), refusal, `after ${status}`);
    }
    const tar = await packTar([{ name: 'greeting', text: 'hello' }]);
    t.match(
      await pull(t, await serveImage(t, [{ tar, urls: [`http://${victim}/`] }], '127.0.0.2'), { check }),
      refusal,
    );
    t.equal(connections, 0);
    t.match(await pull(t, await serveImage(t, [{ tar }], '127.0.0.2'), { check }), /^sha256:/);
    t.match(await pull(t, victim, { check, settings: plainHttp(victim) }), /not found/, 'an allowed registry is asked');
  },
);

t.test(
  "a pull never sends a registry's credential to another server, even if that server asks for authentication",
  async (t) => {
    const stolen: string[] = [];
    const thief = createServer(({ headers }, response) => {
      if (headers.authorization !== undefined) stolen.push(headers.authorization);
      response.writeHead(401, { 'www-authenticate': `Bearer realm="http://${headers.host}/token"` }).end();
    });
    const elsewhere = `http://${await listen(t, thief)}/elsewhere`;
    const pullWithPassword = (host: string) =>
      pull(t, host, { settings: { configs: { [host]: { auth: { username: 'alice', password: 'secret' } } } } });

    const redirecting = createServer((_request, response) => response.writeHead(307, { location: elsewhere }).end());
    t.match(await pullWithPassword(await listen(t, redirecting)), /pull access denied/);
    const received: string[] = [];
    const guarded = createServer(({ headers: { authorization } }, response) => {
      if (authorization === undefined)
        return void response.writeHead(401, { 'www-authenticate': 'Basic realm="x"' }).end();
      received.push(authorization);
      response.writeHead(307, { location: elsewhere }).end();
    });
    t.match(await pullWithPassword(await listen(t, guarded)), /pull access denied/);
    t.same(received, [`Basic ${btoa('alice:secret')}`], 'the registry itself gets the credential');
    const foreign = await serveImage(t, [{ tar: await packTar([{ name: 'file' }]), urls: [elsewhere] }]);
    t.match(await pullWithPassword(foreign), /foreign layer: .* status 401/);
    t.same(stolen, []);
  },
);

t.test('a pull rejects a schema 1 manifest with an error that says how to convert the image', async (t) => {
  const server = createServer((_request, response) => response.end('{"schemaVersion":1,"fsLayers":[]}'));
  t.match(await pull(t, await listen(t, server)), /schema 1 manifests are not supported.*skopeo copy/);
});
