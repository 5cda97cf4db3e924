/**
 * Tests that a namespace can neither take over another namespace's hosts nor reach that namespace's pods through the
 * ingress controller.
 */
import { once } from 'node:events';
import { type IncomingMessage, createServer, request } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { connect as connectTls } from 'node:tls';
import { until } from '@flotilla/base/test/support/until';
import t, { type Test } from 'tap';
import {
  type Ingress,
  type Service,
  configMaps,
  endpointSlices,
  events,
  ingressClasses,
  ingresses,
  namespaces,
  nodes,
  pods,
  secrets,
  services,
} from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { type Dial, createManualClock, dialTcp, ownNetwork, silentLogger } from '@flotilla/base';
import { makeCertificate } from '@flotilla/base/certificate';
import { controllerName, startIngress } from '@flotilla/ingress';

const apiVersion = 'networking.k8s.io/v1';
const podAddresses = { shop: '10.244.0.2', evil: '10.244.0.3', admin: '10.244.0.4' } as const;
type Name = keyof typeof podAddresses;

const backendOf = (name: string) => ({ service: { name, port: { number: 80 } } });
const rule = (host: string | undefined, path = '/', service = 'web') => ({
  ...(host !== undefined && { host }),
  http: { paths: [{ path, pathType: 'Prefix', backend: backendOf(service) }] },
});

/**
 * Creates a cluster with three namespaces, each with one pod behind the Service `web`. `admin` enforces no Pod Security
 * level. A request to a pod's address returns the pod's namespace, and a request to any other address returns that
 * address.
 * @param beforeDial runs before each connection to a pod, and makes the connection fail if it rejects
 */
async function openCluster(t: Test, beforeDial?: () => Promise<void>) {
  const clock = createManualClock();
  const client = createMemoryServer({ clock }).client();
  const answers = new Map<number | undefined, string>();
  const server = createServer(({ socket }, response) => response.end(answers.get(socket.remotePort)));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => server.close().closeAllConnections());
  const dial: Dial = async ({ host }) => {
    await beforeDial?.();
    const socket = await dialTcp({ host: '127.0.0.1', port: (server.address() as AddressInfo).port });
    answers.set(socket.localPort, Object.entries(podAddresses).find(([, ip]) => ip === host)?.[0] ?? host);
    return socket;
  };

  const addService = (namespace: Name, name: string, spec: Service['spec']) =>
    client.resource(services).create({ apiVersion: 'v1', kind: 'Service', metadata: { name, namespace }, spec });
  const addEndpoint = (namespace: Name, name: string, address: string) =>
    client.resource(endpointSlices).create({
      apiVersion: 'discovery.k8s.io/v1',
      kind: 'EndpointSlice',
      metadata: { name, namespace, labels: { 'kubernetes.io/service-name': name } },
      addressType: 'IPv4',
      ports: [{ port: 80 }],
      endpoints: [{ addresses: [address] }],
    });
  for (const [namespace, podIP] of Object.entries(podAddresses) as [Name, string][]) {
    const labels = namespace === 'admin' ? {} : { 'pod-security.kubernetes.io/enforce': 'baseline' };
    await client
      .resource(namespaces)
      .create({ apiVersion: 'v1', kind: 'Namespace', metadata: { name: namespace, labels }, spec: {} });
    const metadata = { name: 'web', namespace };
    const pod = await client
      .resource(pods)
      .create({ apiVersion: 'v1', kind: 'Pod', metadata, spec: { containers: [{ name: 'web', image: 'web' }] } });
    await client.resource(pods).updateStatus({ ...pod, status: { podIP } });
    const clusterIP = podIP.replace('244', '96');
    await addService(namespace, 'web', {
      clusterIP,
      clusterIPs: [clusterIP],
      selector: { app: 'web' },
      ports: [{ port: 80 }],
    });
    await addEndpoint(namespace, 'web', podIP);
  }
  const node = await client
    .resource(nodes)
    .create({ apiVersion: 'v1', kind: 'Node', metadata: { name: 'a' }, spec: {} });
  await client
    .resource(nodes)
    .updateStatus({ ...node, status: { addresses: [{ type: 'InternalIP', address: '192.0.2.11' }] } });
  const ownClass = {
    apiVersion,
    kind: 'IngressClass',
    metadata: { name: 'ours' },
    spec: { controller: controllerName },
  } as const;
  await client.resource(ingressClasses).create(ownClass);

  const start = async () => {
    // `publishService` makes all controllers in a test publish the same addresses, as the controllers on a cluster's
    // servers do.
    const place = { address: '127.0.0.1', httpPort: 0, httpsPort: 0, publishService: 'kube-system/ingress' };
    const controller = await startIngress({ client, ...place, network: { ...ownNetwork, dial }, logger: silentLogger });
    t.teardown(() => controller.close());
    await until(() => Promise.resolve(controller.ports !== undefined));
    const { http, https } = controller.ports ?? {};
    return {
      close: () => controller.close(),
      /**
       * Sends a request. Returns the response body, which identifies the backend, or the status code if it is not 200.
       */
      async ask(url: string, headers = {}): Promise<string> {
        const { host, pathname: path } = new URL(`http://${url}`);
        const asked = request({ host: '127.0.0.1', port: http, path, headers: { host, ...headers } }).end();
        const [answer] = (await once(asked, 'response')) as [IncomingMessage];
        const body = await text(answer);
        return answer.statusCode === 200 ? body : String(answer.statusCode);
      },
      async certificateOf(servername: string): Promise<unknown> {
        const socket = connectTls({ host: '127.0.0.1', port: https, servername, rejectUnauthorized: false });
        await once(socket, 'secureConnect');
        const { subject } = socket.getPeerCertificate();
        socket.destroy();
        return subject.CN;
      },
    };
  };

  const resource = client.resource(ingresses);
  const messages = async (reason: string) =>
    (await client.resource(events).list()).items.flatMap((one) => (one.reason === reason ? (one.message ?? '') : []));
  return {
    client,
    start,
    addService,
    addEndpoint,
    /** Creates an Ingress and advances the clock, so that each Ingress is one second newer than the previous one. */
    async create(namespace: Name, name: string, spec: Ingress['spec'], annotations = {}): Promise<void> {
      const metadata = { name, namespace, annotations };
      await resource.create({ apiVersion, kind: 'Ingress', metadata, spec: { ingressClassName: 'ours', ...spec } });
      await clock.advance(1_000);
    },
    async edit(namespace: Name, name: string, spec: Ingress['spec']): Promise<void> {
      const old = await resource.get({ name, namespace });
      await resource.update({ ...old, metadata: { name, namespace }, spec: { ingressClassName: 'ours', ...spec } });
    },
    async share(hosts: string): Promise<void> {
      const metadata = { name: 'ours', annotations: { 'flotilla.dev/shared-hosts': hosts } };
      await client.resource(ingressClasses).update({ ...ownClass, metadata });
    },
    /** Waits for an Event, and returns its message. */
    async told(reason: string, pattern = /./u): Promise<string | undefined> {
      await until(async () => (await messages(reason)).some((one) => pattern.test(one)));
      return (await messages(reason)).find((one) => pattern.test(one));
    },
    async recorded(namespace: Name): Promise<string | undefined> {
      const { items } = await client.resource(configMaps).list({ namespace: 'kube-system' });
      return items.find(({ metadata }) => metadata.name === `ingress-hosts-${namespace}`)?.data?.['hosts'];
    },
  };
}

t.test(
  'a newer Ingress rule or default backend never receives requests for a host that another namespace owns',
  async (t) => {
    const { create, start, told } = await openCluster(t);
    await create('shop', 'shop', { rules: [rule('shop.example', '/api'), rule('*.apps.example')] });
    const hosts = [
      'shop.example',
      'shop.example.localhost',
      '*.example',
      '*.example.localhost',
      'a.apps.example',
      undefined,
    ];
    await create('evil', 'rules', {
      rules: hosts.map((host) => rule(host, '/api/login')),
      defaultBackend: backendOf('web'),
    });
    await create('evil', 'rest', { defaultBackend: backendOf('web') });
    const { ask } = await start();
    const cases = {
      'shop.example/api/login': 'shop',
      'shop.example.localhost/api/login': 'shop',
      'shop.example/unrouted': '404',
      'a.apps.example/api/login': 'shop',
      'free.example/api/login': 'evil',
      'unnamed.test/': 'evil',
    };
    for (const [url, answer] of Object.entries(cases)) t.equal(await ask(url), answer, url);
    t.match(
      await told('HostConflict', /host shop.example b/u),
      'to namespace shop. To share, an administrator can add shop.example=shop,evil',
    );
    t.match(await told('HostConflict', /a\.apps/u), 'to namespace shop through the wildcard *.apps.example');
  },
);

t.test(
  'a retried request stays with its Service, even if another namespace has taken over the host since the first attempt',
  async (t) => {
    let dials = 0;
    const { create, share, start } = await openCluster(t, async () => {
      if (++dials > 1) return;
      await share('shop.example=evil');
      await until(() => ask('shop.example/'), { equals: 'evil' });
      throw new Error('the connection timed out');
    });
    await create('shop', 'shop', { rules: [rule('shop.example')] });
    await create('evil', 'evil', { rules: [rule('shop.example')] });
    const { ask } = await start();
    t.equal(await ask('shop.example/'), 'shop');
  },
);

t.test(
  'requests for a host that no Ingress rule names go to the namespace that first defined a default backend or a rule without a host',
  async (t) => {
    const { create, start, told } = await openCluster(t);
    await create('shop', 'shop', { rules: [rule('shop.example')], defaultBackend: backendOf('web') });
    await create('evil', 'paths', { rules: [rule(undefined, '/login'), rule('*.0.2.1')] });
    await create('evil', 'rest', { defaultBackend: backendOf('web') });
    const { ask } = await start();
    for (const url of ['other.test/', 'other.test/login', '192.0.2.1/']) t.equal(await ask(url), 'shop', url);
    t.match(await told('HostConflict'), 'Requests for hosts that no rule names belong to namespace shop');
  },
);

t.test(
  'a namespace cannot take over a host by editing an older Ingress, even while no ingress controller is running',
  async (t) => {
    const { create, edit, start, recorded } = await openCluster(t);
    await create('evil', 'old', { rules: [rule('evil.example')] });
    await create('shop', 'shop', { rules: [rule('shop.example')] });
    const first = await start();
    await until(async () => (await recorded('shop')) !== undefined);
    await first.close();
    await edit('evil', 'old', { rules: [rule('shop.example')] });
    const controllers = await Promise.all([start(), start()]);
    await until(() => recorded('evil'), { equals: '2 shop.example\n' });
    for (const { ask } of controllers) t.equal(await ask('shop.example/'), 'shop');
  },
);

for (const [owned, awaited] of [
  ['shop.example', 'shop.example'],
  ['*.example', 'shop.example'],
  ['shop.example', '*.example'],
] as const)
  t.test(`a namespace that recreates its Ingress for ${owned} keeps it from a later rule for ${awaited}`, async (t) => {
    const { client, create, start, recorded } = await openCluster(t);
    const remove = (namespace: Name) => client.resource(ingresses).delete({ namespace, name: namespace });
    await create('shop', 'shop', { rules: [rule(owned)] });
    await create('evil', 'evil', { rules: [rule(awaited)] });
    const { ask } = await start();
    await until(async () => (await recorded('evil')) !== undefined);
    await remove('shop');
    await until(async () => (await ask('shop.example/')) !== 'shop');
    t.equal(await ask('shop.example/'), awaited === '*.example' ? 'evil' : '404');
    await create('shop', 'shop', { rules: [rule(owned), rule('shop.test')] });
    await until(() => ask('shop.test/'), { equals: 'shop' });
    t.equal(await ask('shop.example/'), 'shop');

    await Promise.all([remove('shop'), remove('evil')]);
    await until(async () => (await recorded('shop')) === undefined);
    await create('admin', 'admin', { rules: [rule('shop.example')] });
    await until(() => ask('shop.example/'), { equals: 'admin' });
  });

t.test('an administrator can share, reassign and reserve hosts with an annotation on the IngressClass', async (t) => {
  const { create, share, start, told } = await openCluster(t);
  await create('shop', 'shop', {
    rules: ['a.example', 'b.example', 'c.example', '*.apps.example'].map((host) => rule(host, '/shop')),
  });
  await create('evil', 'evil', {
    rules: ['a.example', 'b.example', 'x.apps.example'].map((host) => rule(host, '/evil')),
  });
  await create('admin', 'errors', { defaultBackend: backendOf('web') });
  await share('a.example=shop,evil b.example=evil c.example=later *.apps.example=* *=admin broken');
  const { ask } = await start();
  const cases = {
    'a.example/shop': 'shop',
    'a.example/evil': 'evil',
    'b.example/evil': 'evil',
    'b.example/shop': 'admin',
    'c.example/shop': 'admin',
    'x.apps.example/evil': 'evil',
  };
  for (const [url, answer] of Object.entries(cases)) t.equal(await ask(url), answer, url);
  t.match(await told('InvalidSharedHosts'), 'Ignoring "broken"');
});

t.test(
  "the ingress controller serves a host with another namespace's TLS certificate only if an administrator assigned the wildcard host * to that namespace",
  async (t) => {
    const { client, create, share, start } = await openCluster(t);
    for (const namespace of ['shop', 'evil', 'admin']) {
      const { certificate, key } = await makeCertificate({
        subject: { commonName: namespace },
        purpose: { type: 'self-signed-server', hosts: [] },
        notBefore: new Date(0),
        notAfter: new Date(1000),
      });
      const data = { 'tls.crt': btoa(certificate), 'tls.key': btoa(key) };
      const metadata = { name: 'web', namespace };
      await client
        .resource(secrets)
        .create({ apiVersion: 'v1', kind: 'Secret', metadata, type: 'kubernetes.io/tls', data });
    }
    const tls = (...hosts: string[]) => ({ hosts, secretName: 'web' });
    await create('evil', 'evil', {
      rules: [rule('evil.example')],
      tls: [tls('shop.example', 'plain.test', '*.test'), tls()],
    });
    await create('shop', 'shop', { rules: [rule('shop.example'), rule('plain.test')], tls: [tls('*.example')] });
    await create('admin', 'admin', { rules: [rule('admin.test')], tls: [tls()] });
    const { certificateOf } = await start();
    t.same(await Promise.all(['shop.example', 'evil.example'].map(certificateOf)), ['shop', 'evil']);
    t.match(await certificateOf('plain.test'), 'Fake Certificate');
    await share('*=admin');
    await until(() => certificateOf('plain.test'), { equals: 'admin' });
    t.equal(await certificateOf('shop.example'), 'shop');
  },
);

t.test(
  "a tenant's Ingress backend may point only to its own namespace's pods and Services, or outside the cluster",
  async (t) => {
    const { addEndpoint, addService, create, start, told } = await openCluster(t);
    const cases = [
      ['evil', 'ExternalName', '10.244.0.2', '502'],
      ['evil', 'ExternalName', '10.244.2', '502'],
      ['evil', 'ExternalName', '10.96.0.2', '502'],
      ['evil', 'ExternalName', '192.0.2.11', '502'],
      ['evil', 'ExternalName', 'localhost', '502'],
      ['evil', 'endpoint', '10.244.0.2', '502'],
      ['evil', 'endpoint', '192.0.2.11', '502'],
      ['evil', 'ExternalName', '10.244.0.3', 'evil'],
      ['evil', 'ExternalName', '10.96.0.3', '10.96.0.3'],
      ['evil', 'ExternalName', 'web.evil.svc.cluster.local', 'evil'],
      ['evil', 'ExternalName', '203.0.113.9', '203.0.113.9'],
      ['evil', 'endpoint', '203.0.113.9', '203.0.113.9'],
      ['admin', 'ExternalName', '192.0.2.11', '192.0.2.11'],
      ['admin', 'endpoint', '10.244.0.2', 'shop'],
      ['admin', 'ExternalName', '10.244.0.2', '502'],
    ] as const;
    await create('shop', 'shop', { rules: [rule('shop.example')] });
    for (const [index, [namespace, type, target]] of cases.entries()) {
      const name = `case-${index}`;
      await addService(
        namespace,
        name,
        type === 'endpoint' ? { ports: [{ port: 80 }] } : { type, externalName: target },
      );
      if (type === 'endpoint') await addEndpoint(namespace, name, target);
      await create(namespace, name, { rules: [rule(name, '/', name)] });
    }
    const { ask } = await start();
    t.equal(await ask('shop.example/'), 'shop', 'the controller now keeps a connection to the pod');
    for (const [index, [namespace, type, target, answer]] of cases.entries())
      t.equal(await ask(`case-${index}/`), answer, `${type} ${target} in ${namespace}`);
    t.match(await told('BackendRefused', /case-0:/u), "10.244.0.2 is an address of the cluster's pods or Services");
  },
);

const password = { 'nginx.ingress.kubernetes.io/auth-type': 'basic' };

t.test('an Ingress that asks for a password answers 503 until its owner waives the annotation', async (t) => {
  const { client, create, start, told } = await openCluster(t);
  await create('shop', 'open', { rules: [rule('shop.example')], defaultBackend: backendOf('web') });
  await create('shop', 'admin', { rules: [rule('shop.example', '/admin')] }, password);
  const { ask } = await start();
  t.equal(await ask('shop.example/'), 'shop');
  for (const path of ['/admin', '//admin', '/%61dmin']) t.equal(await ask(`shop.example${path}`), '503', path);
  for (const host of ['SHOP.example.', 'shop.example:', 'shop.example.localhost'])
    t.equal(await ask('shop.example/admin', { host }), '503', host);
  t.equal(await ask('shop.example/admin', { host: 'shop.example:x' }), '400');
  t.equal(await ask('shop.example/admin', { connection: 'Upgrade', upgrade: 'websocket' }), '503');
  t.match(await told('IngressBlocked'), /kubernetes.io\/auth-type.*Traefik/u);
  const name = { namespace: 'shop', name: 'admin' };
  const annotations = { ...password, 'flotilla.dev/ignore-annotations': Object.keys(password).join() };
  const resource = client.resource(ingresses);
  await resource.update({ ...(await resource.get(name)), metadata: { ...name, annotations } });
  await told('AnnotationsIgnored');
  t.equal(await ask('shop.example/admin'), 'shop');
});

t.test('a blocked Ingress closes no route that it would not have been given', async (t) => {
  const { create, share, start, told } = await openCluster(t);
  await share('shared.example=*');
  await create('shop', 'shop', {
    rules: [rule('shop.example'), rule('shared.example'), rule('shared.example', '/api')],
  });
  await create('shop', 'twin', { rules: [rule('shop.example')] }, password);
  const shared = ['/', '/.*', '/API', '/evil'].map((path) => rule('shared.example', path));
  await create('evil', 'evil', { rules: [rule('shop.example', '/cart'), ...shared] }, password);
  const { ask } = await start();
  for (const host of ['shop.example', 'shared.example'])
    for (const path of ['/cart', '/api', '/a/..%2Fb']) t.equal(await ask(host + path), 'shop', host + path);
  t.equal(await ask('shared.example/evil'), '503');
  t.match(await told('RouteConflict', /shop.example/u), 'The older Ingress shop/shop');
});

t.test("cert-manager's solver Ingress is served, even on a host whose own Ingress is blocked", async (t) => {
  const { addEndpoint, addService, create, start } = await openCluster(t);
  const name = 'cm-acme-http-solver-x7k2p';
  await addService('admin', name, { ports: [{ port: 8089 }] });
  await addEndpoint('admin', name, '10.244.0.89');
  const path = '/.well-known/acme-challenge/Xq3_v-9TokeN';
  const backend = { service: { name, port: { number: 8089 } } };
  const annotations = { 'nginx.ingress.kubernetes.io/whitelist-source-range': '0.0.0.0/0,::/0' };
  // These are the annotations and the rule of cert-manager 1.21. A feature gate chooses the path type.
  const pathTypes = { 'a.example': 'Exact', 'b.example': 'ImplementationSpecific' };
  for (const [host, pathType] of Object.entries(pathTypes)) {
    await create('admin', host, { rules: [rule(host), rule(host, '/(.*)')] }, password);
    await create(
      'admin',
      `solver.${host}`,
      { rules: [{ host, http: { paths: [{ path, pathType, backend }] } }] },
      annotations,
    );
  }
  const { ask } = await start();
  for (const host of Object.keys(pathTypes))
    t.strictSame([await ask(host + path), await ask(host)], ['10.244.0.89', '503']);
});

t.test('an Ingress answers 503 for as long as its Service asks for a protection', async (t) => {
  const { client, create, start, told } = await openCluster(t);
  await create('shop', 'shop', { rules: [rule('shop.example')] });
  const { ask } = await start();
  t.equal(await ask('shop.example/'), 'shop');
  const annotate = async (annotations: Record<string, string>) => {
    const service = await client.resource(services).get({ namespace: 'shop', name: 'web' });
    await client.resource(services).update({ ...service, metadata: { ...service.metadata, annotations } });
  };
  await annotate({ 'konghq.com/plugins': 'key-auth' });
  await until(async () => (await ask('shop.example/')) === '503');
  t.match(await told('IngressBlocked'), 'konghq.com/plugins of the Service web');
  await annotate({});
  await until(async () => (await ask('shop.example/')) === 'shop');
});

t.test('no spelling of a path that redirects to HTTPS is served over HTTP', async (t) => {
  const { create, start } = await openCluster(t);
  await create('shop', 'open', { rules: [rule('shop.example')] });
  await create(
    'shop',
    'secure',
    { rules: [rule('shop.example', '/secure')] },
    { 'flotilla.dev/https-redirect': 'true' },
  );
  const { ask } = await start();
  for (const path of ['/secure', '/secure%2Fx', '/x/..%2Fsecure', '/SECURE'])
    t.equal(await ask(`shop.example${path}`), '308', path);
  t.equal(await ask('shop.example/securely'), 'shop');
});
