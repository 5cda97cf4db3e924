/** Tests image pulls and pushes against a fake registry whose responses each test can override. */
import { once } from 'node:events';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { type IncomingMessage, type ServerResponse, createServer } from 'node:http';
import { createServer as createTlsServer } from 'node:https';
import { type AddressInfo, type Socket, connect } from 'node:net';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { gunzipSync } from 'node:zlib';
import { until } from '@flotilla/base/test/support/until';
import t, { type Test } from 'tap';
import { createManualClock, joinSockets, timeoutSignal } from '@flotilla/base';
import { createDirectory, describeFailure, onLinux } from '@flotilla/base/test/support/bench';
import { dialForPull, openImageLibrary, readRegistrySettings, serversWithout } from '@flotilla/oci';
import { createTransport } from '../../dist/registry/transport.js';
import { testCertificates } from '../support/certificates.ts';
import {
  type TestImage,
  createHurriedClock,
  createImage,
  createIndex,
  damage,
  describeBlob,
  mediaTypes,
  openLibrary,
  sha256,
  signal,
} from '../support/library.ts';

/**
 * Overrides how the fake registry handles a request. Returns undefined to let the registry handle the request normally.
 */
type Script = (request: IncomingMessage, response: ServerResponse) => unknown;

const image = await createImage({ layers: [[{ name: 'file', text: 'text' }]] });
const [layer = Buffer.alloc(0)] = image.layers;
const isLayer = ({ url = '' }: IncomingMessage): boolean => url.includes(sha256(layer));

/**
 * Starts a fake registry that serves the given blobs and accepts pushes. The first blob is also served as the manifest
 * of the tag `1`.
 */
async function startRegistry(t: Test, served: readonly Buffer[] = image.blobs, tls?: object) {
  const blobs = new Map([['1', served[0]], ...served.map((bytes) => [sha256(bytes), bytes] as const)]);
  const registry = { host: '', blobs, requests: [] as IncomingMessage[], script: (() => undefined) as Script };
  const answer = async (request: IncomingMessage, response: ServerResponse): Promise<unknown> => {
    registry.requests.push(request);
    if (registry.script(request, response) !== undefined) return;
    const { pathname, searchParams } = new URL(request.url ?? '', 'http://registry');
    const key = searchParams.get('digest') ?? pathname.split('/').at(-1) ?? '';
    if (request.method === 'POST') return response.writeHead(202, { location: 'upload-1?state=x' }).end();
    const found = blobs.get(key);
    if (request.method !== 'PUT')
      return response.writeHead(found ? 200 : 404, found && { 'docker-content-digest': sha256(found) }).end(found);
    blobs.set(key, await buffer(request));
    return response.writeHead(201).end();
  };
  const server = (tls ? createTlsServer(tls) : createServer()).on(
    'request',
    (...args: Parameters<typeof answer>) => void answer(...args),
  );
  t.teardown(() => server.close().closeAllConnections());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  registry.host = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  return registry;
}

function readSettings(t: Test, settings: object) {
  return readRegistrySettings(join(createDirectory(t, { settings: JSON.stringify(settings) }), 'settings'));
}

async function openBench(t: Test, served?: readonly Buffer[]) {
  const [registry, clock] = [await startRegistry(t, served), createHurriedClock()];
  const { host } = registry;
  const bench = openLibrary(t, {
    clock,
    registries: readSettings(t, { mirrors: { [host]: { endpoint: [`http://${host}`] } } }),
  });
  const pull = (more: object = {}) => bench.library.pull(`${host}/app:1`, { signal, ...more });
  return { ...bench, registry, host, clock, pull, name: `${host}/app:1` };
}

const listCalls = (requests: IncomingMessage[]) =>
  requests.splice(0).map(({ method, url }) => `${method} ${url?.replace(/sha256(:|%3A)\w+/, 'D')}`);

t.test(
  'a pull through an image index records both the tag and the digest, and fetches each blob only once',
  async (t) => {
    const twice = await createImage({ layers: [layer, layer] });
    const index = createIndex(twice.manifest);
    const { library, store, registry, host, name, clock, pull, list } = await openBench(t, [index, ...twice.blobs]);
    t.equal(await library.resolve(name, { signal }), twice.id);
    const docker = [
      'application/vnd.docker.distribution.manifest.list.v2+json',
      'application/vnd.docker.distribution.manifest.v2+json',
    ];
    t.equal(
      registry.requests[0]?.headers.accept,
      [mediaTypes.index, docker[0], mediaTypes.manifest, docker[1], '*/*'].join(', '),
    );
    const manifests = ['HEAD /v2/app/manifests/1'];
    const downloads = ['GET /v2/app/manifests/D', 'GET /v2/app/manifests/D'];
    t.strictSame([listCalls(registry.requests), list('blobs/sha256')], [[...manifests, ...downloads], []]);
    const use = async ({ chains }: { chains: readonly string[] }): Promise<void> => {
      for (const chain of chains) mkdirSync(store.layerPath('own', chain), { recursive: true });
      await store.sweep();
    };
    t.equal(await pull({ use }), twice.id);
    t.strictSame(listCalls(registry.requests), [...manifests, 'GET /v2/app/blobs/D', 'GET /v2/app/blobs/D']);
    const record = {
      id: twice.id,
      manifest: twice.digest,
      index: sha256(index),
      size: twice.size,
      createdAtMs: clock.wallMs(),
      isPulled: true,
    };
    const records = store.list().toSorted((a, b) => a.name.length - b.name.length);
    t.strictSame(
      records,
      [name, `${host}/app@${sha256(index)}`].map((one) => ({ ...record, name: one })),
    );
    t.strictSame(
      [list('holds'), list('layers/own').length, library.list().length],
      [[], 2, 1],
      'a sweep meanwhile removes nothing',
    );
    await library.tag(name, name);
    await pull();
    t.strictSame(
      [listCalls(registry.requests), library.find(name)?.image.isLocal],
      [manifests, true],
      'a local tag stays local',
    );
  },
);

t.test(
  'a pull rejects a manifest that does not have the requested digest, and indexes nested more than three levels deep',
  async (t) => {
    const nested = [image.manifest];
    for (let depth = 0; depth < 4; depth++) nested.unshift(createIndex(nested[0] ?? image.manifest));
    const { library, store, registry, host, pull } = await openBench(t, [...nested, ...image.blobs]);
    await t.rejects(pull(), { message: 'its indexes are nested too deeply' });
    t.equal(await library.resolve(`${host}/app@${sha256(nested[1] ?? '')}`, { signal }), image.id);
    await library.pull(`${host}/app@${image.digest}`, { signal });
    t.strictSame(
      store.list().map(({ index }) => index),
      [undefined],
    );
    registry.blobs.set(sha256('other'), image.manifest);
    const failure = await describeFailure(library.pull(`${host}/app@${sha256('other')}`, { signal }));
    t.equal(failure, `IMAGE_PULL_FAILED: the registry returned ${image.digest} for ${sha256('other')}`);
  },
);

t.test('a pull explains each error status of a registry, and retries only the transient ones', async (t) => {
  const { registry, host, pull } = await openBench(t);
  const cases: readonly (readonly [number, string, number])[] = [
    [
      401,
      'pull access denied, repository does not exist or may require authorization: give the pod an image pull secret, or run `docker login` for a command',
      1,
    ],
    [412, 'the registry responded with status 412', 2],
    [404, 'not found', 1],
    [429, 'too many requests: the rate limit of the registry was reached; log in, or try again later', 4],
    [503, 'the registry responded with status 503', 4],
    [302, 'the registry responded with status 302', 1],
  ];
  for (const [status, reason, attempts] of cases) {
    registry.script = (_, response) => response.writeHead(status).end();
    t.strictSame(
      [await describeFailure(pull()), registry.requests.splice(0).length],
      [`IMAGE_PULL_FAILED: ${host}/app: ${reason}`, attempts],
    );
  }
  registry.script = (_, response) => response.writeHead(308, { location: '/again' }).end();
  t.equal(
    await describeFailure(pull()),
    `IMAGE_PULL_FAILED: too many redirects from http://${host}/v2/app/manifests/1`,
  );
  t.equal(registry.requests.length, 10);
  registry.script = ({ socket }) => socket.resetAndDestroy();
  t.equal(
    await describeFailure(pull()),
    `REGISTRY_UNAVAILABLE: the registry http://${host} can't be reached: read ECONNRESET`,
  );
});

t.test(
  'a pull caches the bearer token per credential, and fetches a new token when the registry rejects the cached one',
  async (t) => {
    const { registry, host, pull } = await openBench(t);
    let [valid, tokens] = ['first', 0];
    registry.script = ({ url = '', headers: { authorization } }, response) => {
      if (url.startsWith('/token')) {
        tokens++;
        return authorization === `Basic ${btoa('u:p')}`
          ? response.end(JSON.stringify({ token: valid }))
          : response.writeHead(403).end();
      }
      if (authorization !== `Bearer ${valid}`)
        return response
          .writeHead(401, { 'www-authenticate': [`Other a=b, Bearer realm="http://${host}/token"`, 'Later a=b'] })
          .end();
      return url.startsWith('/v2/')
        ? response.writeHead(307, { location: url.replace('/v2/', '/moved/') }).end()
        : undefined;
    };
    const auth = { username: 'u', password: 'p' };
    t.strictSame([await pull({ auth }), tokens], [image.id, 1]);
    await t.rejects(pull(), { message: /pull access denied/ });
    valid = 'second';
    t.strictSame([await pull({ auth }), tokens], [image.id, 3]);
    t.strictSame([await pull({ auth: { registry_token: 'second' } }), tokens], [image.id, 3]);
    registry.script = (_, response) => response.writeHead(401, { 'www-authenticate': 'Other a=b' }).end();
    await t.rejects(pull({ auth: { username: 'new' } }), { message: /pull access denied/ });
    t.equal(registry.requests.at(-1)?.headers.authorization, undefined, 'a password is sent only if it is asked for');
  },
);

t.test(
  'an image pull tries the mirror before the registry, and sends each of them only its own credential',
  async (t) => {
    const [mirror, upstream] = [await startRegistry(t, [image.manifest]), await startRegistry(t)];
    for (const registry of [mirror, upstream])
      registry.script = ({ headers }, response) =>
        headers.authorization ? undefined : response.writeHead(401, { 'www-authenticate': 'Basic realm=x' }).end();
    const endpoint = [`http://${mirror.host}`];
    const registries = readSettings(t, {
      mirrors: { '*': { endpoint } },
      configs: { [mirror.host]: { auth: { auth: 'mirror' } } },
    });
    const { library } = openLibrary(t, { registries });
    await library.pull(`${upstream.host}/app:1`, { auth: { auth: 'pod' }, signal });
    const listCredentials = ({ requests }: typeof mirror) =>
      new Set(requests.flatMap(({ headers }) => headers.authorization ?? []));
    t.strictSame([mirror, upstream].map(listCredentials), [new Set(['Basic mirror']), new Set(['Basic pod'])]);
    t.equal(mirror.requests[0]?.url, `/v2/app/manifests/1?ns=${encodeURIComponent(upstream.host)}`);
    t.equal(
      await describeFailure(library.pull('localhost:1/app:2', { signal })),
      'IMAGE_PULL_FAILED: localhost:1/app: not found',
    );
    mirror.requests.length = 0;
    await library.tag(image.id, 'localhost:1/app:1');
    await t.rejects(library.push('localhost:1/app:1', { auth: undefined, signal, report() {} }), {
      code: 'REGISTRY_UNAVAILABLE',
      message: /^the registry https:\/\/localhost:1 can't be reached/,
    });
    t.strictSame(mirror.requests, [], 'a mirror gets no push');
  },
);

t.test(
  'a broken layer download resumes where it stopped, and still succeeds if the registry ignores the Range header',
  async (t) => {
    const { registry, clock, pull, library, name, store } = await openBench(t);
    const ranges: unknown[] = [];
    registry.script = (request, response) => {
      if (!isLayer(request)) return undefined;
      const attempt = ranges.push(request.headers.range);
      if (attempt > 4) return response.end(layer);
      response.writeHead(attempt === 1 ? 200 : 206).write(layer.subarray(attempt * 100 - 100, attempt * 100));
      return until(() => store.usedBytes() === image.config.length + attempt * 100).then(() => response.destroy());
    };
    await pull();
    t.strictSame(ranges, [undefined, ...[100, 200, 300, 400].map((start) => `bytes=${start}-`)]);
    t.strictSame([clock.delays, library.find(name)?.image.id], [[250, 250, 250, 250], image.id]);
  },
);

t.test(
  'a pull fails if a layer is too long, truncated or never arrives, and the next pull resumes the download',
  onLinux,
  async (t) => {
    const { registry, clock, pull, store, list } = await openBench(t);
    const explain = (answer: (response: ServerResponse) => unknown): Promise<string> => {
      registry.script = (request, response) => (isLayer(request) ? answer(response) : undefined);
      registry.requests.length = 0;
      return describeFailure(pull());
    };
    const failed = 'IMAGE_PULL_FAILED: the';
    t.equal(
      await explain((response) => response.end(Buffer.alloc(layer.length + 1))),
      `${failed} registry sent a layer that is larger than its manifest says`,
    );
    t.equal(
      await explain((response) => response.end(layer.subarray(0, 100))),
      `${failed} registry sent a truncated layer`,
    );
    t.equal(registry.requests.filter(isLayer).length, 3);
    const hangUp = (response: ServerResponse) => response.socket?.end('HTTP/1.1 206 OK\r\nContent-Length: 9\r\n\r\n');
    t.equal(await explain(hangUp), `${failed} connection to the registry broke: other side closed`);
    t.strictSame([clock.delays, list('holds'), list('names')], [[500, 1000], [], []]);

    const draft = list('blobs/sha256').find((file) => file.includes('draft')) ?? '';
    writeFileSync(store.blobPath(draft), 'damaged by a power loss');
    t.equal(await explain(() => undefined), 'no failure');
    t.strictSame(
      registry.requests.filter(isLayer).map(({ headers }) => headers.range),
      ['bytes=23-', undefined],
    );
    t.equal(list('blobs/sha256').length, 3);
  },
);

t.test(
  'an image pull downloads at most three layers at once, and a concurrent pull of that image waits and takes over if the first pull fails',
  onLinux,
  async (t) => {
    const many = await createImage({ layers: ['a', 'b', 'c', 'd'].map((name) => [{ name }]) });
    const [registry, clock] = [await startRegistry(t, many.blobs), createManualClock()];
    const { library } = openLibrary(t, { clock });
    const held: ServerResponse[] = [];
    registry.script = ({ url = '' }, response) =>
      many.layers.some((one) => url.includes(sha256(one))) ? held.push(response) : undefined;
    const pull = (given = signal) => library.pull(`${registry.host}/app:1`, { signal: given });
    const [first, stop] = [pull(), new AbortController()];
    await until(() => held.length, { equals: 3 });
    const [second, third] = [pull(), pull(stop.signal)];
    await until(() => clock.pending, { equals: 6 });
    stop.abort();
    await t.rejects(third, { name: 'AbortError' });
    await clock.advance(500);
    t.equal(held.length, 3);
    registry.script = () => undefined;
    held[0]?.writeHead(404).end();
    await t.rejects(first, { message: /not found$/ });
    await clock.advance(100);
    t.equal(await second, many.id);
  },
);

async function push(bench: Awaited<ReturnType<typeof openBench>>, pushed: TestImage) {
  await bench.add(bench.name, pushed);
  const lines: string[] = [];
  const digest = await bench.library.push(bench.name, { auth: undefined, signal, report: (line) => lines.push(line) });
  return { digest, lines };
}

t.test('a push compresses uncompressed layers, and uploads only the blobs that the registry lacks', async (t) => {
  const bench = await openBench(t, [image.config]);
  const { blobs, requests } = bench.registry;
  const { digest, lines } = await push(bench, image);
  const sent = [...blobs.values()].at(-1) ?? layer;
  const manifest = {
    schemaVersion: 2,
    config: describeBlob(mediaTypes.config, image.config),
    layers: [describeBlob(mediaTypes.gzip, sent)],
  };
  t.strictSame(
    [gunzipSync(sent).equals(layer), JSON.parse(String(blobs.get('1'))), digest],
    [true, manifest, sha256(blobs.get('1') ?? '')],
  );
  t.strictSame(lines, [`${sha256(sent).slice(7, 19)}: pushed`, `${image.id.slice(7, 19)}: already exists`]);
  t.strictSame(
    requests.flatMap(({ headers }) => headers['content-type'] ?? []),
    ['application/octet-stream', mediaTypes.manifest],
  );
  const upload = ['POST /v2/app/blobs/uploads/', 'PUT /v2/app/blobs/uploads/upload-1?state=x&digest=D'];
  t.strictSame(listCalls(requests), [
    'HEAD /v2/app/blobs/D',
    ...upload,
    'HEAD /v2/app/blobs/D',
    'PUT /v2/app/manifests/1',
  ]);
  t.equal(bench.list('blobs/sha256').length, 3, 'the compressed copy is not kept');

  const compressed = await createImage({ layers: [[{ name: 'other' }]], gzip: true });
  const docker = Buffer.from(
    String(compressed.manifest).replace('{', '{ "mediaType": "docker",').replace('tar+gzip', 'tar'),
  );
  const retyped = { ...compressed, digest: sha256(docker), blobs: [docker, ...compressed.blobs] };
  t.equal((await push(bench, retyped)).digest, retyped.digest, 'an unchanged manifest keeps its digest');
  t.equal(requests.at(-1)?.headers['content-type'], 'docker');
});

t.test('a push that the registry rejects fails with an error that gives the reason', async (t) => {
  const bench = await openBench(t, []);
  const denied =
    'push access denied: the credential is missing or was rejected; run `docker login`, or give one with --registries';
  const cases = [
    [401, '', denied],
    [403, '', denied],
    [400, '{"errors": [{"message" : "quota exceeded"}]}', 'the registry responded with status 400 (quota exceeded)'],
    [200, '', 'the registry responded with status 200'],
  ] as const;
  for (const [status, body, reason] of cases) {
    bench.registry.script = ({ method }, response) =>
      method === 'POST' ? response.writeHead(status).end(body) : undefined;
    t.equal(await describeFailure(push(bench, image)), `IMAGE_PUSH_FAILED: ${bench.host}/app: ${reason}`);
  }
  const failure = await describeFailure(buffer(bench.library.download(new URL(`http://${bench.host}/absent`), signal)));
  t.equal(failure, 'DOWNLOAD_FAILED: failed to download: the server responded with status 404');
});

t.test(
  "a node pulls an image that was loaded into the cluster from the first API server that has it, using the node's client certificate",
  async (t) => {
    const { ca, server, client } = await testCertificates();
    const start = (blobs: readonly Buffer[]) => startRegistry(t, blobs, { ...server, ca, requestCert: true });
    const [empty, full] = [await start([]), await start(image.blobs)];
    const { clock } = openLibrary(t);
    const servers = { addresses: ['127.0.0.1:1', empty.host, full.host], tls: { ca, ...client } };
    const pull = (addresses: readonly string[], given = signal) =>
      openLibrary(t).library.pull('app:1', {
        shared: { digest: image.digest, servers: { ...servers, addresses } },
        signal: given,
      });
    t.equal(await pull(servers.addresses), image.id);
    t.equal(full.requests[0]?.url, `/flotilla/images/library/app/manifests/${image.digest}`);
    const failure = `${empty.host}: docker.io/library/app: not found`;
    const expected = `IMAGE_PULL_FAILED: no server delivered the image (${failure}; ${failure}); if it is lost, load it on a server again`;
    t.equal(await describeFailure(pull([empty.host, empty.host])), expected);
    await t.rejects(pull([full.host], AbortSignal.abort()), { name: 'AbortError' });
    const shared = { name: 'app:1', digest: image.digest, id: image.id, size: 1 };
    t.strictSame(await serversWithout(shared, servers, { clock, signal }), [empty.host]);
    await t.rejects(serversWithout(shared, servers, { clock, signal: AbortSignal.abort() }), { name: 'AbortError' });
  },
);

t.test(
  'a node that pulls an image from the API servers fails over to the next server if the current server stops responding',
  async (t) => {
    const { ca, server, client } = await testCertificates();
    const start = () => startRegistry(t, image.blobs, { ...server, ca, requestCert: true });
    const [silent, stalling, healthy] = [await start(), await start(), await start()];
    silent.script = () => 'no response';
    stalling.script = (request, response) => {
      if (!isLayer(request)) return undefined;
      // Like a machine that has lost power, the server stops in the middle of the layer and serves no further request.
      stalling.script = ({ socket }) => socket.destroy();
      return response.writeHead(200, { 'content-length': layer.length }).write(layer.subarray(0, 10));
    };
    const pulls = [silent, stalling].map(({ host }) => {
      const servers = { addresses: [host, healthy.host], tls: { ca, ...client } };
      const { library } = openLibrary(t, { clock: createHurriedClock() });
      // The pull must give up on a stalled server quickly. This 120 s timeout fails the test if the pull waits five
      // minutes, as it does for an external registry.
      return library.pull('app:1', { shared: { digest: image.digest, servers }, signal: timeoutSignal(120_000) });
    });
    t.strictSame(await Promise.all(pulls), [image.id, image.id]);
  },
);

t.test(
  "an image pull tells the egress proxy which addresses it may connect to, so that a remote registry's name cannot lead to a loopback address",
  async (t) => {
    const [registry, directory, reaches] = [await startRegistry(t), createDirectory(t), [] as unknown[]];
    const gateway = createServer().on('connect', ({ url = '', headers }, socket: Socket) => {
      reaches.push(`${headers['flotilla-reach'] as string} ${headers.host === url}`);
      dialForPull({ host: '127.0.0.1', port: Number(url.split(':')[1]) }, headers).then(
        (upstream) => socket.write('HTTP/1.1 200 OK\r\n\r\n', () => joinSockets(socket, upstream)),
        (error: Error) =>
          socket.end(`HTTP/1.1 502 Bad Gateway\r\nflotilla-forbidden-address: 127.0.0.1\r\n\r\n${error.message}\n`),
      );
    });
    t.teardown(() => void gateway.close());
    await once(gateway.listen(join(directory, 'socket')), 'listening');
    const library = openImageLibrary({
      directory,
      registryProxy: join(directory, 'socket'),
      env: {},
      clock: createHurriedClock(),
    });
    t.teardown(() => library.close());
    t.equal(await library.pull(`${registry.host}/app:1`, { signal }), image.id);
    const remote = `${registry.host.replace('127.0.0.1', 'remote.invalid')}/app:1`;
    const refusal = {
      message: /link-local address; to allow a registry on this machine, name it in the file of --registries$/,
    };
    await t.rejects(library.pull(remote, { signal }), refusal);
    await t.rejects(library.pull(remote, { signal, check: () => Promise.resolve(undefined) }), refusal);
    t.strictSame(new Set(reaches), new Set(['any true', 'remote true', 'outside true']));
  },
);

t.test(
  'the registry transport tunnels HTTPS through the proxy, and does not contact a host for 30 s after a timeout',
  async (t) => {
    const { server } = await testCertificates();
    const registry = await startRegistry(t, image.blobs, server);
    const proxy = createServer().on('connect', ({ url, headers }, socket: Socket) => {
      if (url !== 'r.invalid:443' || headers['proxy-authorization'] === undefined)
        return void socket.end('HTTP/1.1 407 Login\r\n\r\n<html>');
      socket.write('HTTP/1.1 200 OK\r\n\r\n');
      joinSockets(socket, connect(Number(registry.host.split(':')[1]), '127.0.0.1'));
    });
    t.teardown(() => void proxy.close());
    await once(proxy.listen(0, '127.0.0.1'), 'listening');
    const [clock, env] = [
      createManualClock(),
      { HTTPS_PROXY: `http://u:p@127.0.0.1:${(proxy.address() as AddressInfo).port}` },
    ];
    const transport = createTransport({
      tlsOf: () => ({ rejectUnauthorized: false, isOnlyCa: true }),
      gatewaySocket: undefined,
      env,
      clock,
    });
    t.teardown(() => transport.close());
    const get = (url: string, check?: () => Promise<never>) =>
      transport.send({ url: new URL(url), method: 'GET', headers: {}, allowsLoopback: false, check, signal });
    t.strictSame(await buffer((await get('https://r.invalid/1')).body), image.manifest);
    t.equal((registry.requests[0]?.socket as { servername?: string } | undefined)?.servername, 'r.invalid');
    t.equal(await describeFailure(get('https://other.invalid')), 'PROXY_REFUSED: the proxy responded with 407 Login');

    let attempts = 0;
    const timeOut = () => Promise.reject(Object.assign(new Error(`attempt ${++attempts}`), { code: 'ETIMEDOUT' }));
    for (const [waitMs, attempt] of [
      [0, 1],
      [29_999, 1],
      [1, 2],
    ] as const) {
      await clock.advance(waitMs);
      await t.rejects(get('http://192.0.2.1', timeOut), { message: `attempt ${attempt}` });
    }
  },
);

t.test('a pull replaces a layer that is damaged on disk', async (t) => {
  const [{ host }, { library, store }] = [await startRegistry(t), openLibrary(t)];
  await library.pull(`${host}/app:1`, { signal });
  damage(store.blobPath(sha256(layer)));
  await library.pull(`${host}/app:1`, { signal });
  t.strictSame(readFileSync(store.blobPath(sha256(layer))), layer);
});
