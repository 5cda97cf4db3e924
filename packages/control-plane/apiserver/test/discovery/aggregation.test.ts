/**
 * Tests API aggregation: serving extension API servers through this API server with APIServices, as kube-aggregator
 * does.
 */
import { once } from 'node:events';
import { request as httpsRequest } from 'node:https';
import type { Duplex } from 'node:stream';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { root, startAggregatedServer, thing } from '../support/aggregated-server.ts';
import { createAuthority } from '../support/certificates.ts';
import { type Json, parseJson, startCluster } from '../support/cluster.ts';
import { grpcClient } from '../support/grpc.ts';

const proxies = await createAuthority('front proxies');
const frontProxy = {
  ca: proxies.ca,
  allowedNames: ['front-proxy-client'],
  usernameHeaders: ['x-gate-user', 'x-remote-user'],
  uidHeaders: ['x-remote-uid'],
  groupHeaders: ['x-remote-group'],
  extraHeaderPrefixes: ['x-remote-extra-', 'x-gate-extra-'],
};
const cluster = await startCluster({ frontProxy, proxyCertificate: await proxies.client('front-proxy-client') });
t.teardown(() => cluster.stop());
const client = cluster.client();
let server = await startAggregatedServer(cluster.authority, proxies.ca);
t.teardown(() => server.close());

const apiServices = '/apis/apiregistration.k8s.io/v1/apiservices';
const services = '/api/v1/namespaces/default/services';
const slices = '/apis/discovery.k8s.io/v1/namespaces/default/endpointslices';
const name = 'v1.example.com';

const apiService = (spec: object = {}): object => ({
  apiVersion: 'apiregistration.k8s.io/v1',
  kind: 'APIService',
  metadata: { name },
  spec: {
    group: 'example.com',
    version: 'v1',
    groupPriorityMinimum: 17_850,
    versionPriority: 5,
    service: { namespace: 'default', name: 'things' },
    caBundle: Buffer.from(cluster.authority.ca).toString('base64'),
    ...spec,
  },
});
const slice = (port: number): object => ({
  apiVersion: 'discovery.k8s.io/v1',
  kind: 'EndpointSlice',
  metadata: { name: 'things-1', labels: { 'kubernetes.io/service-name': 'things' } },
  addressType: 'IPv4',
  endpoints: [{ addresses: ['127.0.0.1'], conditions: { ready: true } }],
  ports: [{ name: 'https', port, protocol: 'TCP' }],
});

/** Waits until the APIService's Available condition has the given reason, and returns the condition. */
async function untilAvailability(reason: string): Promise<Json | undefined> {
  let condition: Json | undefined;
  const readReason = async (): Promise<string> => {
    const conditions = ((await client.get(`${apiServices}/${name}`)).json.status?.conditions ?? []) as readonly Json[];
    condition = conditions.find((one) => one.type === 'Available');
    return String(condition?.reason);
  };
  await until(readReason, { equals: reason });
  return condition;
}

t.test('the Available condition of an APIService reports a missing Service or missing endpoints', async (t) => {
  const made = await client.create(apiServices, apiService());
  t.match(made, { code: 201, json: { spec: { service: { port: 443 } } } }, made.text);
  t.match(await untilAvailability('ServiceNotFound'), {
    status: 'False',
    message: 'service/things in "default" is not present',
  });
  t.match(await client.get(`${root}/things`), { code: 503, json: { message: 'service unavailable' } });
  const ports = [{ name: 'https', port: 443 }];
  t.equal((await client.create(services, { metadata: { name: 'things' }, spec: { ports } })).code, 201);
  await untilAvailability('EndpointsNotFound');
  t.equal((await client.create(slices, slice(server.port))).code, 201);
  t.match(await untilAvailability('Passed'), { status: 'True', message: 'all checks passed' });
});

t.test(
  'the aggregator forwards a request with the authenticated user, ignoring X-Remote headers sent by the client',
  async (t) => {
    const answer = await client.send(`${root}/things/a?pretty=true`, {
      headers: { 'x-remote-user': 'somebody', 'x-remote-group': 'system:masters', 'x-other': 'kept' },
    });
    t.strictSame(answer.json, thing);
    const asked = server.asked.find(({ url }) => url === `${root}/things/a?pretty=true`);
    t.match(asked, {
      method: 'GET',
      proxy: 'front-proxy-client',
      headers: {
        'x-remote-user': ['admin'],
        'x-remote-group': ['system:masters', 'system:authenticated'],
        'x-other': ['kept'],
      },
    });
    t.match(await client.get(`${root}/things/none`), { code: 404, json: { message: 'no such thing' } });
  },
);

t.test("the aggregator strips every configured front-proxy user header from a client's request", async (t) => {
  const url = `${root}/things/a?gate=true`;
  await client.send(url, {
    headers: { 'x-gate-user': 'somebody', 'x-gate-extra-scope': 'all', 'x-gate-way': 'kept' },
  });
  const headers = Object.keys(server.asked.find((one) => one.url === url)?.headers ?? {});
  t.strictSame(
    headers.filter((header) => header.startsWith('x-gate-')),
    ['x-gate-way'],
  );
});

t.test(
  'the aggregator keeps the chunked encoding of a request body, so a client cannot smuggle a second request inside the body',
  async (t) => {
    const [host, port] = cluster.server.address.split(':');
    for (const method of ['GET', 'DELETE']) {
      const [path, headers] = [`${root}/things/a?chunked=${method}`, { 'transfer-encoding': 'chunked' }];
      const tls = { ...cluster.admin, ca: cluster.authority.ca, servername: 'localhost' };
      const request = httpsRequest({ ...tls, host, port, method, path, headers, agent: false });
      request.end(`GET ${root}/things/smuggled HTTP/1.1\r\nhost: a\r\nx-remote-user: somebody\r\n\r\n`);
      const [response] = (await once(request, 'response')) as [Duplex];
      await once(response.resume(), 'end');
      t.match(
        server.asked.find(({ url }) => url === path),
        { headers: { 'transfer-encoding': ['chunked'] } },
      );
    }
    t.strictSame(
      server.asked.filter(({ url }) => url?.includes('smuggled')),
      [],
    );
  },
);

t.test(
  'an API server that can reach an aggregated server keeps forwarding requests when a peer marks the APIService unavailable',
  async (t) => {
    const conditions = [{ type: 'Available', status: 'False', reason: 'PeerFailed' }];
    await client.patch(`${apiServices}/${name}/status`, { status: { conditions } });
    for (let i = 0; i < 5; i++) t.equal((await client.get(`${root}/things/a`)).code, 200);
    await client.patch(`${slices}/things-1`, { metadata: { labels: { asked: 'anew' } } });
    await untilAvailability('Passed');
  },
);

t.test('the aggregator responds 503 instead of passing on a redirect from an aggregated server', async (t) => {
  const { code, headers, json } = await client.get(`${root}/things/moved`);
  t.equal(code, 503);
  t.equal(headers.location, undefined);
  t.match(json.message, 'attempted to redirect');
});

t.test('an unauthorized request is rejected without being forwarded to the aggregated server', async (t) => {
  const user = cluster.client(await cluster.authority.client('jane', ['team']));
  const before = server.asked.length;
  const { code, json } = await user.get(`${root}/things?fieldSelector=metadata.name=a`);
  t.equal(code, 403);
  t.match(json.message, 'User "jane" cannot list resource "things" in API group "example.com" at the cluster scope');
  t.equal(server.asked.slice(before).filter(({ url }) => url?.includes('/things')).length, 0);
});

t.test(
  'an escaped slash in an aggregated API path is treated as a slash by both the authorizer and the aggregated server',
  async (t) => {
    const user = cluster.client(await cluster.authority.client('jane', ['team']));
    t.match((await user.get(`${root}/things/a%2Fconsole`)).json.message, 'cannot get resource "things/console"');
    t.match((await user.get(`${root}/things/a%2f..%2f..%2fothers`)).json.message, 'cannot list resource "others"');
    t.strictSame((await client.get(`${root}/things%2Fa`)).json, thing);
  },
);

t.test('the aggregator forwards watches and protocol upgrades', async (t) => {
  const watch = client.watch(`${root}/things?watch=true`);
  t.strictSame(await watch.next(), { type: 'ADDED', object: thing });
  watch.stop();
  const [host, port] = cluster.server.address.split(':');
  const request = httpsRequest({
    ...cluster.admin,
    ca: cluster.authority.ca,
    host,
    port,
    servername: 'localhost',
    path: `${root}/things/a/console`,
    headers: { connection: 'Upgrade', upgrade: 'echo' },
  });
  request.end();
  const [, socket] = (await once(request, 'upgrade')) as [unknown, Duplex];
  socket.write('hello');
  const [echo] = (await once(socket, 'data')) as [Buffer];
  t.equal(echo.toString(), 'hello');
  socket.destroy();
});

const aggregated = { accept: 'application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList' };

t.test('discovery and OpenAPI include an aggregated API, and discovery orders the groups by priority', async (t) => {
  const { json } = await client.send('/apis', { headers: aggregated });
  const names = json.items.map(({ metadata }) => metadata.name);
  t.strictSame(names.slice(0, 4), ['apiregistration.k8s.io', 'example.com', 'apps', 'events.k8s.io']);
  t.match(json.items[1], {
    versions: [
      {
        version: 'v1',
        freshness: 'Current',
        resources: [
          {
            resource: 'things',
            scope: 'Cluster',
            shortNames: ['th'],
            responseKind: { group: 'example.com', version: 'v1', kind: 'Thing' },
            subresources: [{ subresource: 'console' }],
          },
        ],
      },
    ],
  });
  t.match((await client.get('/apis/example.com')).json, { preferredVersion: { groupVersion: 'example.com/v1' } });
  t.match((await client.get(root)).json, { kind: 'APIResourceList', groupVersion: 'example.com/v1' });
  const index = (await client.get('/openapi/v3')).json as unknown as { paths: Record<string, object> };
  t.strictSame(index.paths['apis/example.com/v1'], { serverRelativeURL: `/openapi/v3${root}?hash=A1` });
  t.ok(index.paths['apis/apps/v1']);
  t.match((await client.get(`/openapi/v3${root}?hash=A1`)).json, { info: { title: 'things' } });
  const whole = (await client.get('/openapi/v2')).json as unknown as { paths: object; definitions: object };
  t.ok(`${root}/things` in whole.paths);
  t.ok('com.example.Thing' in whole.definitions);
  t.notOk('com.example.Unused' in whole.definitions);
});

t.test('discovery over gRPC includes aggregated APIs', async (t) => {
  const { resources, close } = grpcClient(cluster, cluster.admin);
  t.teardown(close);
  const { documents } = await resources.Discover({});
  t.ok(documents.map(parseJson).some(({ items }) => items.some(({ metadata }) => metadata.name === 'example.com')));
});

t.test('while an aggregated server is down, its API responds 503 and other APIs keep working', async (t) => {
  const { port } = server;
  await server.close();
  // Changing the EndpointSlice, as happens when the aggregated server's pod terminates, triggers an immediate
  // availability check.
  await client.patch(`${slices}/things-1`, { metadata: { labels: { asked: 'again' } } });
  t.match(await untilAvailability('FailedDiscoveryCheck'), { status: 'False' });
  t.equal((await client.get(`${root}/things`)).code, 503);
  await client.get(`${root}/inventions`);
  const { text: metrics } = await client.get('/metrics');
  t.match(metrics, `aggregator_unavailable_apiservice{name="${name}"} 1`);
  t.match(metrics, `aggregator_unavailable_apiservice_total{name="${name}",reason="FailedDiscoveryCheck"}`);
  t.match(metrics, 'resource="things"');
  t.notMatch(metrics, 'inventions', 'a resource that discovery does not list is no label');
  const { json } = await client.send('/apis', { headers: aggregated });
  t.match(
    json.items.find(({ metadata }) => metadata.name === 'example.com'),
    { versions: [{ freshness: 'Stale', resources: [{ resource: 'things' }] }] },
  );
  t.equal((await client.get('/apis/apps/v1')).code, 200);
  server = await startAggregatedServer(cluster.authority, proxies.ca, port);
  await untilAvailability('Passed');
  t.equal((await client.get(`${root}/things`)).code, 200);
});

const [major = 0, minor = 0] = process.versions.node.split('.').map(Number);
/** Older releases of Node ignore the TLS option `allowPartialTrustChain`. */
const trustsPartialChains = major > 22 || (major === 22 && minor >= 9) || (major === 20 && minor >= 18);

t.test(
  "the aggregator verifies an aggregated server's certificate against caBundle unless insecureSkipTLSVerify is set",
  async (t) => {
    const other = Buffer.from(proxies.ca).toString('base64');
    await client.patch(`${apiServices}/${name}`, { spec: { caBundle: other } });
    t.match((await untilAvailability('FailedDiscoveryCheck'))?.message, /certificate/);
    const skip = !trustsPartialChains && 'needs Node 20.18 or 22.9';
    await t.test("the server's own certificate is enough", { skip }, async () => {
      const caBundle = Buffer.from(server.certificate).toString('base64');
      await client.patch(`${apiServices}/${name}`, { spec: { caBundle } });
      await untilAvailability('Passed');
      await client.patch(`${apiServices}/${name}`, { spec: { caBundle: other } });
      await untilAvailability('FailedDiscoveryCheck');
    });
    await client.patch(`${apiServices}/${name}`, { spec: { caBundle: null, insecureSkipTLSVerify: true } });
    await untilAvailability('Passed');
    t.equal((await client.get(`${root}/things`)).code, 200);
  },
);

t.test('an aggregated server outside the cluster is reached through an ExternalName Service', async (t) => {
  await client.remove(`${slices}/things-1`);
  await client.remove(`${services}/things`);
  await untilAvailability('ServiceNotFound');
  const caBundle = Buffer.from(cluster.authority.ca).toString('base64');
  const spec = { service: { port: server.port }, caBundle, insecureSkipTLSVerify: false };
  t.equal((await client.patch(`${apiServices}/${name}`, { spec })).code, 200);
  const external = { type: 'ExternalName', externalName: '127.0.0.1' };
  t.equal((await client.create(services, { metadata: { name: 'things' }, spec: external })).code, 201);
  await untilAvailability('Passed');
  t.strictSame((await client.get(`${root}/things/a`)).json, thing);
});

t.test('the paths of an aggregated API respond 404 after its APIService is deleted', async (t) => {
  t.equal((await client.remove(`${apiServices}/${name}`)).code, 200);
  await until(async () => (await client.get(`${root}/things`)).code, { equals: 404 });
  t.equal((await client.get('/apis/example.com')).code, 404);
});

t.test('built-in API groups have local APIServices, and so does the group of a CRD while the CRD exists', async (t) => {
  const watch = client.watch(`${apiServices}?watch=true&allowWatchBookmarks=true`);
  const nextEvent = async (type: string, wanted: string): Promise<Json> => {
    for (;;) {
      const event = await watch.next();
      if (event.type === type && event.object.metadata.name === wanted) return event.object;
    }
  };
  t.match(await nextEvent('ADDED', 'v1.apps'), {
    metadata: { labels: { 'kube-aggregator.kubernetes.io/automanaged': 'onstart' } },
    spec: { group: 'apps', version: 'v1', groupPriorityMinimum: 17_800, versionPriority: 15 },
    status: { conditions: [{ type: 'Available', status: 'True', reason: 'Local' }] },
  });
  const definitions = '/apis/apiextensions.k8s.io/v1/customresourcedefinitions';
  const schema = { openAPIV3Schema: { type: 'object' } };
  await client.create(definitions, {
    metadata: { name: 'gadgets.example.org' },
    spec: {
      group: 'example.org',
      scope: 'Cluster',
      names: { plural: 'gadgets', kind: 'Gadget' },
      versions: [{ name: 'v1', served: true, storage: true, schema }],
    },
  });
  t.match(await nextEvent('ADDED', 'v1.example.org'), { spec: { groupPriorityMinimum: 1_000, versionPriority: 100 } });
  await client.remove(`${definitions}/gadgets.example.org`);
  await nextEvent('DELETED', 'v1.example.org');
  watch.stop();
});

t.test(
  'an APIService for metrics.k8s.io, as metrics-server creates it, replaces the built-in metrics API',
  async (t) => {
    const spec = { group: 'metrics.k8s.io', version: 'v1beta1', service: { namespace: 'default', name: 'absent' } };
    const metadata = { name: 'v1beta1.metrics.k8s.io' };
    const untilCode = (code: number): Promise<void> =>
      until(async () => (await client.get('/apis/metrics.k8s.io/v1beta1')).code, { equals: code });
    const versions = async () => (await client.get('/apis')).text.match(/(?<="groupVersion":"metrics\.k8s\.io\/)\w+/gu);
    t.same(new Set(await versions()), new Set(['v1', 'v1beta1']));
    t.match((await client.get('/apis/metrics.k8s.io/v1/nodes')).json, { apiVersion: 'metrics.k8s.io/v1' });
    if (!t.equal((await client.create(apiServices, { ...apiService(spec), metadata })).code, 201)) return;
    await untilCode(503);
    t.same(new Set(await versions()), new Set(['v1beta1']), 'kubectl would prefer a built-in v1');
    await client.remove(`${apiServices}/${metadata.name}`);
    await untilCode(200);
  },
);

t.test(
  'the extension-apiserver-authentication ConfigMap publishes the client CA and the front-proxy settings',
  async (t) => {
    const path = '/api/v1/namespaces/kube-system/configmaps';
    const watch = client.watch(`${path}?watch=true&fieldSelector=metadata.name=extension-apiserver-authentication`);
    const { object } = await watch.next();
    watch.stop();
    t.match(object.data, {
      'requestheader-allowed-names': '["front-proxy-client"]',
      'requestheader-username-headers': '["X-Gate-User","X-Remote-User"]',
      'requestheader-group-headers': '["X-Remote-Group"]',
      'requestheader-extra-headers-prefix': '["X-Remote-Extra-","X-Gate-Extra-"]',
    });
    t.equal(object.data['client-ca-file']?.trim(), cluster.authority.ca.trim());
    t.equal(object.data['requestheader-client-ca-file']?.trim(), proxies.ca.trim());
  },
);

t.test(
  'validation of an APIService rejects a name other than <version>.<group>, out-of-range priorities and a caBundle without a Service',
  async (t) => {
    const { code, json } = await client.create(apiServices, {
      metadata: { name: 'v2.example.com' },
      spec: { group: 'example.com', version: 'v1', groupPriorityMinimum: 0, versionPriority: 1_001, caBundle: 'YQ==' },
    });
    t.equal(code, 422);
    t.strictSame(
      json.details.causes.map(({ field }) => field),
      ['metadata.name', 'spec.groupPriorityMinimum', 'spec.versionPriority', 'spec.caBundle'],
    );
  },
);
