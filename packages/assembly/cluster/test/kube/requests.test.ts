/** Tests untyped API requests: the connection, discovery and server-side apply. */
import { createHash } from 'node:crypto';
import { text } from 'node:stream/consumers';
import { serverSideApply } from '../../dist/kube/server-side-apply.js';
import { describeFailure } from '@flotilla/base/test/support/bench';
import t from 'tap';
import { bodyOrThrow, openKubeConnection } from '@flotilla/api-client/raw-connection';
import { discoverResources, findKind, findResource, inApplyOrder } from '../../dist/kube/index.js';
import { parseManifests } from '../../dist/kube/manifests.js';
import { applyUnlessOutdated } from '../../dist/kube/newest-manifest.js';
import { serveHttp } from '../support/bench.ts';
import { createKubeBench, manifestText } from '../support/kube.ts';

const resources = await discoverResources(createKubeBench().connection);
const how = { resources, namespace: 'shop', fieldManager: 'me' };

void t.test('a KubeConnection exchanges JSON, streams a successful response, and explains a failed one', async (t) => {
  const { kubeconfig } = await serveHttp(t, (request, response) => {
    const { url, method, headers } = request;
    if (url === '/cut') return void response.destroy();
    if (url === '/proxy') return void response.writeHead(502).end('bad gateway\n');
    if (url === '/who') return void response.end(`${headers['user-agent']} ${headers.authorization} ${headers.accept}`);
    void text(request).then((body) =>
      response.end(JSON.stringify([method, headers.accept, headers['content-type'], body])),
    );
  });
  const connection = await openKubeConnection(kubeconfig);
  t.teardown(() => connection.close());
  t.strictSame(await connection.send({ method: 'PUT', path: '/', body: { type: 'a/b', value: { a: 1 } } }), {
    status: 200,
    body: ['PUT', 'application/json', 'a/b', '{"a":1}'],
  });
  const stream = (path: string) => connection.stream({ method: 'GET', path, accept: '*/*' });
  t.equal(await text(await stream('/who')), 'flotilla Bearer secret */*');
  t.equal(await describeFailure(stream('/proxy')), 'HTTP_502: the API server answered 502: bad gateway');
  await t.rejects(stream('/cut'), { code: 'API_UNREACHABLE', message: /\. Is the cluster up\?$/, cause: Error });
});

void t.test('bodyOrThrow names the status code only for a server error or a response without a message', async (t) => {
  for (const status of [200, 299]) t.equal(bodyOrThrow({ status, body: 'fine' }), 'fine');
  for (const [status, body, expected] of [
    [101, null, 'HTTP_101: the API server answered 101'],
    [300, {}, 'HTTP_300: the API server answered 300'],
    [404, { reason: 'NotFound', message: 'no pod' }, 'NotFound: no pod'],
    [500, { reason: 'InternalError', message: 'timeout' }, 'InternalError: the API server answered 500: timeout'],
  ] as const)
    t.equal(await describeFailure(() => bodyOrThrow({ status, body })), expected);
});

void t.test(
  'discoverResources lists the preferred version first, and skips subresources and unavailable APIs',
  async (t) => {
    const plain = { group: '', version: 'v1', shortNames: [], categories: [], namespaced: true };
    const sets = { ...plain, group: 'apps', kind: 'AppSet', plural: 'sets', singular: 'set' };
    t.strictSame(resources, [
      { ...plain, kind: 'Pod', plural: 'pods', singular: 'pod', shortNames: ['po'], categories: ['all'] },
      { ...plain, kind: 'Namespace', plural: 'namespaces', singular: '', namespaced: false },
      { ...sets, version: 'v2' },
      sets,
    ]);
    const { connection, failures } = createKubeBench();
    failures.set('/apis/apps/v1', 404).set('/apis/apps/v2', 503);
    t.strictSame(await discoverResources(connection), resources.slice(0, 2));
    failures.set('/apis/apps/v1', 403);
    t.equal(await describeFailure(discoverResources(connection)), 'HTTP_403: refused');
  },
);

void t.test('findResource accepts every name that kubectl accepts, and findKind only an exact match', async (t) => {
  const [pods, namespaces, preferred, older] = resources;
  for (const [words, resource] of [
    ['pods pod po POD', pods],
    ['namespace', namespaces],
    ['set AppSet sets.apps', preferred],
    ['sets.v1.apps', older],
  ] as const)
    for (const word of words.split(' ')) t.equal(findResource(resources, word), resource, word);
  for (const word of ['', 'pods.apps'])
    t.equal(
      await describeFailure(() => findResource(resources, word)),
      `UNKNOWN_RESOURCE: the server has no resource "${word}"; it has namespaces, pods, sets`,
    );
  t.equal(findKind(resources, 'apps/v1', 'AppSet'), older);
  t.equal(
    await describeFailure(() => findKind(resources, 'apps/v1', 'Pod')),
    'UNKNOWN_RESOURCE: the server has no kind Pod in apps/v1',
  );
});

void t.test('inApplyOrder puts Namespaces and then CustomResourceDefinitions before all other objects', async (t) => {
  const source = ['Service', 'CustomResourceDefinition', 'Pod', 'Namespace'].map((kind) => manifestText('a', kind));
  t.equal(
    inApplyOrder(parseManifests(source.join(''), 'm'))
      .map(({ kind }) => kind)
      .join(),
    'Namespace,CustomResourceDefinition,Service,Pod',
  );
});

void t.test('serverSideApply uses the default namespace only for a namespaced object that names none', async (t) => {
  const { connection, writes } = createKubeBench();
  for (const [apiVersion, kind, namespace, path] of [
    ['v1', 'Pod', undefined, '/api/v1/namespaces/shop/pods/a'],
    ['v1', 'Namespace', undefined, '/api/v1/namespaces/a'],
    ['apps/v1', 'AppSet', 'own', '/apis/apps/v1/namespaces/own/sets/a'],
  ] as const) {
    await serverSideApply(connection, { apiVersion, kind, name: 'a', namespace, object: { kind } }, how);
    t.strictSame(writes.pop(), {
      method: 'PATCH',
      path: `${path}?fieldManager=me&force=true&fieldValidation=Strict`,
      body: { type: 'application/apply-patch+yaml', value: { kind } },
    });
  }
});

void t.test("applyUnlessOutdated never replaces the content of another server's newer file", async (t) => {
  const [path, key] = ['/api/v1/namespaces/shop/pods/a', 'flotilla.dev/manifest-source'];
  const object = { metadata: { name: 'a', annotations: { note: 'kept' } }, spec: {} };
  const manifest = { apiVersion: 'v1', kind: 'Pod', name: 'a', namespace: undefined, object };
  const sameContent = createHash('sha256').update(JSON.stringify(object)).digest('hex').slice(0, 16);
  const source = (server: string, seconds: number, digest = 'ff') =>
    `${server} ${new Date(seconds * 1000).toISOString()} ${digest}`;
  const own = source('one', 10, sameContent);
  const { connection, bodies, failures, writes } = createKubeBench();
  const applyOver = (present: string | undefined) => {
    bodies.set(path, { metadata: { resourceVersion: '7', annotations: { [key]: present } } });
    return applyUnlessOutdated(connection, manifest, { ...how, server: 'one', modifiedMs: 10_000.5, nowMs: 20_000 });
  };
  for (const [title, present, recorded] of [
    ['no record', undefined, own],
    ['an older file', source('two', 9), own],
    ["this server's newer file", source('one', 11), own],
    ['a time more than a minute ahead', source('two', 81), own],
    ['an invalid time', 'two soon ff', own],
    ['an invalid server name', source('!two', 11), own],
    ['an invalid digest', source('two', 11, 'ff!'), own],
    ['a newer file with the same content', source('two', 11, sameContent), source('two', 11, sameContent)],
  ] as const) {
    await applyOver(present);
    const metadata = { name: 'a', resourceVersion: '7', annotations: { note: 'kept', [key]: recorded } };
    t.strictSame(writes.pop()?.body?.value, { ...object, metadata }, title);
  }
  for (const seconds of [10, 80])
    t.equal(
      await describeFailure(applyOver(source('two', seconds))),
      'MANIFEST_OUTDATED: server two has applied a newer file: copy that file to this server, or touch this one to apply it',
    );
  failures.set(path, 403);
  t.equal(await describeFailure(applyOver(undefined)), 'HTTP_403: refused');
  t.strictSame(writes, []);
});

void t.test('discoverResources needs two requests if the server aggregates its discovery documents', async (t) => {
  const { connection, bodies } = createKubeBench();
  const pods = { resource: 'pods', singularResource: 'pod', responseKind: { kind: 'Pod' }, scope: 'Namespaced' };
  const sets = { resource: 'sets', responseKind: { kind: 'AppSet' }, scope: 'Cluster', shortNames: ['as'] };
  bodies.clear();
  bodies.set('/api', { items: [{ metadata: {}, versions: [{ version: 'v1', resources: [pods] }] }] });
  bodies.set('/apis', { items: [{ metadata: { name: 'apps' }, versions: [{ version: 'v2', resources: [sets] }] }] });
  t.hasStrict(await discoverResources(connection), [
    { group: '', version: 'v1', kind: 'Pod', plural: 'pods', singular: 'pod', namespaced: true },
    { group: 'apps', version: 'v2', kind: 'AppSet', shortNames: ['as'], namespaced: false },
  ]);
});
