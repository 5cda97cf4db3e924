/**
 * Tests the ingress controller with an in-memory API server, real HTTP servers as backends, and Node's HTTP/1.1, HTTP/2
 * and WebSocket clients.
 */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { type IncomingMessage, type RequestOptions, type Server, createServer, request } from 'node:http';
import { connect as connectHttp2 } from 'node:http2';
import { request as secureRequest } from 'node:https';
import type { AddressInfo, Socket } from 'node:net';
import { buffer, text } from 'node:stream/consumers';
import { until } from '@flotilla/base/test/support/until';
import t, { type Test } from 'tap';
import WebSocket, { WebSocketServer } from 'ws';
import {
  endpointSlices,
  events,
  ingressClasses,
  ingresses,
  namespaces,
  secrets,
  serviceCidrs,
  services,
} from '@flotilla/api';
import { type ApiClient, createMemoryServer } from '@flotilla/api-client';
import { silentLogger, sleep, systemClock } from '@flotilla/base';
import { makeCertificate } from '@flotilla/base/certificate';
import { type IngressOptions, controllerName, startIngress } from '@flotilla/ingress';

/** Starts an HTTP server that acts as a pod. It responds with its name and a description of the request. */
async function startPod(t: Test, name: string): Promise<Server> {
  const server = createServer((asked, response) => {
    if (asked.url === '/port') return void response.end(asked.headers['x-forwarded-port']);
    void text(asked).then((body) => {
      const { host, 'x-forwarded-proto': scheme } = asked.headers;
      response.end(`${name} ${asked.method} ${String(scheme)}://${host}${asked.url} ${body}`);
    });
  });
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.teardown(() => {
    server.close();
    server.closeAllConnections();
  });
  return server;
}

const portOf = (server: Server): number => (server.address() as AddressInfo).port;

async function publish(client: ApiClient, name: string, ports: readonly number[]): Promise<void> {
  await client.resource(services).create({
    apiVersion: 'v1',
    kind: 'Service',
    metadata: { name, namespace: 'shop' },
    spec: { clusterIP: '10.96.0.9', clusterIPs: ['10.96.0.9'], ports: [{ name: 'http', port: 80, protocol: 'TCP' }] },
  });
  for (const port of ports) {
    await client.resource(endpointSlices).create({
      apiVersion: 'discovery.k8s.io/v1',
      kind: 'EndpointSlice',
      metadata: { name: `${name}-${port}`, namespace: 'shop', labels: { 'kubernetes.io/service-name': name } },
      addressType: 'IPv4',
      ports: [{ name: 'http', port, protocol: 'TCP' }],
      endpoints: [{ addresses: ['127.0.0.1'] }],
    });
  }
}

t.test(
  'the ingress controller routes requests to pods by host and path, over HTTP, HTTPS, HTTP/2 and WebSockets',
  async (t) => {
    const client = createMemoryServer().client();
    const pod = await startPod(t, 'pod');
    // Use port 1 for the dead endpoint. A port that was just closed could be reassigned to the controller or to another
    // test.
    const deadPort = 1;
    const sockets = new WebSocketServer({ server: pod });
    sockets.on('connection', (socket) =>
      socket.on('message', (data: Buffer) => socket.send(`echo ${data.toString()}`)),
    );
    await publish(client, 'web', [deadPort, portOf(pod)]);
    await publish(client, 'empty', []);
    await client
      .resource(namespaces)
      .create({ apiVersion: 'v1', kind: 'Namespace', metadata: { name: 'shop' }, spec: {} });
    await client.resource(serviceCidrs).create({
      apiVersion: 'networking.k8s.io/v1',
      kind: 'ServiceCIDR',
      metadata: { name: 'kubernetes' },
      spec: { cidrs: ['127.96.0.0/16'] },
    });
    await client.resource(ingressClasses).create({
      apiVersion: 'networking.k8s.io/v1',
      kind: 'IngressClass',
      metadata: { name: 'ours' },
      spec: { controller: controllerName },
    });
    const nowMs = Date.now();
    const { certificate: ca, key } = await makeCertificate({
      subject: { commonName: 'shop.example' },
      purpose: { type: 'self-signed-server', hosts: ['shop.example'] },
      notBefore: new Date(nowMs - 1000_000),
      notAfter: new Date(nowMs + 1000_000),
    });
    const base64 = (pem: string): string => Buffer.from(pem).toString('base64');
    await client.resource(secrets).create({
      apiVersion: 'v1',
      kind: 'Secret',
      metadata: { name: 'shop-tls', namespace: 'shop' },
      type: 'kubernetes.io/tls',
      data: { 'tls.crt': base64(ca), 'tls.key': base64(key) },
    });
    const ingress = await startIngress({
      client,
      address: '127.0.0.1',
      httpPort: 0,
      httpsPort: 0,
      logger: silentLogger,
    });
    t.teardown(() => ingress.close());
    t.equal(ingress.ports, undefined, 'it listens only once it has something to do');
    const pathTo = (service: string, path: string) => ({
      path,
      pathType: 'Prefix',
      backend: { service: { name: service, port: { name: 'http' } } },
    });
    await client.resource(ingresses).create({
      apiVersion: 'networking.k8s.io/v1',
      kind: 'Ingress',
      metadata: { name: 'shop', namespace: 'shop' },
      spec: {
        ingressClassName: 'ours',
        tls: [{ hosts: ['shop.example'], secretName: 'shop-tls' }],
        rules: [{ host: 'shop.example', http: { paths: [pathTo('web', '/'), pathTo('empty', '/empty')] } }],
      },
    });
    const shown = async (): Promise<string | undefined> => {
      const { status } = await client.resource(ingresses).get({ name: 'shop', namespace: 'shop' });
      return status?.loadBalancer?.ingress?.[0]?.ip;
    };
    await until(async () => (await shown()) !== undefined);
    const { http = 0, https = 0 } = ingress.ports ?? {};

    const ask = async (path: string, host = 'shop.example', body = ''): Promise<string> => {
      const asked = request({ host: '127.0.0.1', port: http, path, method: body ? 'POST' : 'GET', headers: { host } });
      asked.end(body);
      const [answer] = (await once(asked, 'response')) as [IncomingMessage];
      return `${answer.statusCode} ${await text(answer)}`;
    };
    t.equal(
      await ask('/port', 'shop.example:1'),
      `200 ${http}`,
      'the client does not choose the port that pods are told',
    );
    for (let i = 0; i < 4; i++) t.equal(await ask('/a?b=c'), '200 pod GET http://shop.example/a?b=c ');
    t.equal(await ask('/', 'shop.example', 'hello'), '200 pod POST http://shop.example/ hello');
    t.match(await ask('/empty/'), /^503 /);
    t.match(await ask('/', 'other.example'), /^404 /);

    const secure = secureRequest({
      host: '127.0.0.1',
      port: https,
      servername: 'shop.example',
      ca,
      headers: { host: 'shop.example' },
    });
    secure.end();
    const [answer] = (await once(secure, 'response')) as [IncomingMessage];
    t.equal(await text(answer), 'pod GET https://shop.example/ ');

    const session = connectHttp2(`https://127.0.0.1:${https}`, { ca, servername: 'shop.example' });
    const stream = session.request({ ':path': '/two', ':authority': 'shop.example' });
    t.equal(await text(stream), 'pod GET https://shop.example/two ');
    session.close();

    const socket = new WebSocket(`ws://127.0.0.1:${http}/socket`, { headers: { host: 'shop.example' } });
    // The connection must open even if round-robin picks the dead endpoint first.
    const opened = await Promise.race([once(socket, 'open').then(() => true), once(socket, 'error').then(() => false)]);
    t.ok(opened);
    socket.send('hi');
    const [message] = (await once(socket, 'message')) as [Buffer];
    t.equal(message.toString(), 'echo hi');
    socket.terminate();
    sockets.close();
  },
);

t.test(
  'the ingress controller records Events for a port in use, for ignored annotations, and for an IngressClass that another controller takes over',
  async (t) => {
    const client = createMemoryServer().client();
    const apiVersion = 'networking.k8s.io/v1';
    const createClass = (name: string, controller: string, annotations = {}) =>
      client
        .resource(ingressClasses)
        .create({ apiVersion, kind: 'IngressClass', metadata: { name, annotations }, spec: { controller } });
    await createClass('ours', controllerName, { 'flotilla.dev/also-serves': 'traefik, nginx' });
    const metadata = {
      name: 'shop',
      namespace: 'shop',
      annotations: { 'nginx.ingress.kubernetes.io/proxy-buffer-size': '8k' },
    };
    const spec = { ingressClassName: 'nginx', rules: [{ host: 'shop.localhost' }] };
    await client.resource(ingresses).create({ apiVersion, kind: 'Ingress', metadata, spec });
    const ports = { httpPort: portOf(await startPod(t, 'other')), httpsPort: 0, localhostPorts: { http: 0, https: 0 } };
    const clock = { ...systemClock, wallMs: () => Date.now() + 600_000 };
    const ingress = await startIngress({ client, address: '127.0.0.1', ...ports, clock, logger: silentLogger });
    t.teardown(() => ingress.close());
    const told = async (reason: string): Promise<string | undefined> => {
      const find = async () => (await client.resource(events).list()).items.find((one) => one.reason === reason);
      return (await until(find)).message;
    };
    const shown = async () => (await client.resource(ingresses).get(metadata)).status?.loadBalancer?.ingress ?? [];
    t.match(await told('ListenFailed'), 'address already in use');
    t.match(await told('AnnotationsIgnored'), 'proxy-buffer-size');
    t.match(await shown(), [{ hostname: 'localhost' }]);
    await createClass('nginx', 'k8s.io/ingress-nginx');
    t.match(await told('IngressClassNotServed'), 'Controller k8s.io/ingress-nginx');
    t.same(await shown(), []);
  },
);

t.test(
  'an Ingress whose routes all duplicate those of an older Ingress gets no address until the older Ingress is deleted',
  async (t) => {
    const client = createMemoryServer().client();
    const apiVersion = 'networking.k8s.io/v1';
    const spec = { controller: controllerName };
    const metadata = { name: 'ours', annotations: { 'flotilla.dev/shared-hosts': 'shop.localhost=*' } };
    await client.resource(ingressClasses).create({ apiVersion, kind: 'IngressClass', metadata, spec });
    const create = async (namespace: string, ...prefixes: readonly string[]) => {
      const backend = { service: { name: 'web', port: { number: 80 } } };
      const paths = prefixes.map((path) => ({ path, pathType: 'Prefix' as const, backend }));
      const spec = { ingressClassName: 'ours', rules: [{ host: 'shop.localhost', http: { paths } }] };
      await client
        .resource(ingresses)
        .create({ apiVersion, kind: 'Ingress', metadata: { name: 'web', namespace }, spec });
    };
    const hasAddress = async (namespace: string): Promise<boolean> =>
      ((await client.resource(ingresses).get({ name: 'web', namespace })).status?.loadBalancer?.ingress ?? []).length >
      0;
    const conflicts = async () =>
      (await client.resource(events).list()).items.filter(({ reason }) => reason === 'RouteConflict');

    await create('production', '/api');
    // Wait a second so that the next Ingresses are younger, because creation timestamps have a resolution of one second.
    await sleep(systemClock, 1000);
    await create('staging', '/api/');
    await create('partial', '/api', '/docs');
    const ingress = await startIngress({
      client,
      address: '127.0.0.1',
      httpPort: 0,
      httpsPort: 0,
      logger: silentLogger,
    });
    t.teardown(() => ingress.close());
    await until(async () => (await conflicts()).length, { equals: 2 });
    for (const { message } of await conflicts())
      t.equal(message, 'The older Ingress production/web serves the prefix /api of shop.localhost');
    t.same(await Promise.all(['production', 'partial', 'staging'].map(hasAddress)), [true, true, false]);

    for (const namespace of ['production', 'partial'])
      await client.resource(ingresses).delete({ name: 'web', namespace });
    await until(() => hasAddress('staging'));
  },
);

/**
 * Starts a controller whose only Ingress sends all requests to `pod`. The returned `start` function starts another
 * controller on the same API server.
 */
async function openDefaultBackend(t: Test, pod: Server, options: Partial<IngressOptions> = {}) {
  const client = createMemoryServer().client();
  const apiVersion = 'networking.k8s.io/v1';
  await publish(client, 'web', [portOf(pod)]);
  await client
    .resource(namespaces)
    .create({ apiVersion: 'v1', kind: 'Namespace', metadata: { name: 'shop' }, spec: {} });
  await client
    .resource(serviceCidrs)
    .create({ apiVersion, kind: 'ServiceCIDR', metadata: { name: 'kubernetes' }, spec: { cidrs: ['127.96.0.0/16'] } });
  await client
    .resource(ingressClasses)
    .create({ apiVersion, kind: 'IngressClass', metadata: { name: 'ours' }, spec: { controller: controllerName } });
  const spec = { ingressClassName: 'ours', defaultBackend: { service: { name: 'web', port: { number: 80 } } } };
  await client
    .resource(ingresses)
    .create({ apiVersion, kind: 'Ingress', metadata: { name: 'web', namespace: 'shop' }, spec });
  const start = async (more: Partial<IngressOptions>) => {
    const place = { address: '127.0.0.1', httpPort: 0, httpsPort: 0 };
    const started = await startIngress({ client, ...place, ...more, logger: silentLogger });
    t.teardown(() => started.close());
    return started;
  };
  const controller = await start(options);
  const { http, https } = await until(() => controller.ports);
  const ask = async (more: RequestOptions = {}): Promise<IncomingMessage> => {
    const asked = request({ host: '127.0.0.1', port: http, agent: false, ...more }).end();
    return ((await once(asked, 'response')) as [IncomingMessage])[0];
  };
  const session = () => connectHttp2(`https://127.0.0.1:${https}`, { rejectUnauthorized: false });
  return { client, start, ask, session };
}

t.test('large downloads that run at the same time arrive unchanged, over HTTP/1.1 and HTTP/2', async (t) => {
  const files = Array.from({ length: 4 }, () => randomBytes(4 << 20));
  const pod = await startPod(t, 'pod');
  pod
    .removeAllListeners('request')
    .on('request', ({ url = '' }, response) => response.end(files[Number(url.slice(1))]));
  const { ask, session } = await openDefaultBackend(t, pod);
  const http2 = session();
  // The first client reads nothing until the others have finished, so its chunks wait in the controller.
  const stalled = await ask({ path: '/0' });
  const others = [await ask({ path: '/1' }), http2.request({ ':path': '/2' }), http2.request({ ':path': '/3' })];
  const received = await Promise.all(others.map((body) => buffer(body)));
  received.unshift(await buffer(stalled));
  http2.close();
  t.same(
    files.map((file, i) => received[i]?.equals(file)),
    [true, true, true, true],
  );
});

t.test(
  'the ingress controller reuses a connection to a pod, unless the pod has sent unsolicited bytes on that connection',
  async (t) => {
    const pod = await startPod(t, 'pod');
    const connections: Socket[] = [];
    // The pod must not close the connection by itself.
    Object.assign(pod, { keepAliveTimeout: 0 }).on('connection', (socket) => connections.push(socket));
    const { ask } = await openDefaultBackend(t, pod);
    for (let i = 0; i < 2; i++) t.match(await text(await ask()), /^pod GET/u);
    const [kept, ...others] = connections as [Socket];
    t.same(others, []);
    kept.write('HTTP/1.1 200 OK\r\ncontent-length: 6\r\n\r\nforged');
    await new Promise((resolve) => kept.once('close', resolve));
    t.match(await text(await ask()), /^pod GET/u);
  },
);

t.test('an HTTP/2 POST without a body reaches the pod with a Content-Length of 0', async (t) => {
  const pod = await startPod(t, 'pod');
  const http2 = (await openDefaultBackend(t, pod)).session();
  const asked = once(pod, 'request') as Promise<[IncomingMessage]>;
  await text(http2.request({ ':method': 'POST' }, { endStream: true }));
  http2.close();
  t.hasStrict((await asked)[0].headers, { 'content-length': '0', 'transfer-encoding': undefined });
});

t.test('requests stop going to a pod when its EndpointSlice is deleted', async (t) => {
  const pod = await startPod(t, 'pod');
  const { client, ask } = await openDefaultBackend(t, pod);
  const status = async () => (await ask()).resume().statusCode;
  t.equal(await status(), 200);
  await client.resource(endpointSlices).delete({ namespace: 'shop', name: `web-${portOf(pod)}` });
  await until(async () => (await status()) !== 200);
  t.equal(await status(), 503);
});

t.test(
  'an ingress worker serves the connections that the ingress controller hands over, and the controller serves any that the worker declines',
  async (t) => {
    const taken: boolean[] = [];
    const handOver: IngressOptions['handOver'] = (socket, scheme) => {
      taken.push(worker.accept(socket, scheme));
      return Promise.resolve(taken.at(-1) === true);
    };
    const { start, ask, session } = await openDefaultBackend(t, await startPod(t, 'pod'), { handOver });
    const worker = await start({ isWorker: true });
    await worker.serving;
    const http2 = session();
    t.match(await text(http2.request()), /^pod GET https:/u);
    http2.close();
    t.match(await text(await ask()), /^pod GET http:/u);
    t.equal(worker.ports, undefined, 'a worker opens no port');
    await worker.close();
    t.match(await text(await ask()), /^pod GET http:/u);
    t.same(taken, [true, true, false]);
  },
);

t.test('a pod gets the path that rewrite-target makes, with the query of the request', async (t) => {
  const { client, ask } = await openDefaultBackend(t, await startPod(t, 'pod'));
  const backend = { service: { name: 'web', port: { number: 80 } } };
  const paths = [{ path: '/api(/|$)(.*)', pathType: 'ImplementationSpecific' as const, backend }];
  const annotations = { 'nginx.ingress.kubernetes.io/rewrite-target': '/v1/$2' };
  await client.resource(ingresses).create({
    apiVersion: 'networking.k8s.io/v1',
    kind: 'Ingress',
    metadata: { name: 'api', namespace: 'shop', annotations },
    spec: { ingressClassName: 'ours', rules: [{ host: 'shop.example', http: { paths } }] },
  });
  const get = async (path: string) => text(await ask({ path, headers: { host: 'shop.example' } }));
  await until(() => get('/api/users?page=2'), { equals: 'pod GET http://shop.example/v1/users?page=2 ' });
  t.equal(await get('/API'), 'pod GET http://shop.example/v1/ ');
  t.equal(await get('/apiary'), 'pod GET http://shop.example/apiary ', 'the default backend gets the other paths');
  t.match(await get('/api/..%2fadmin'), 'malformed');
});
