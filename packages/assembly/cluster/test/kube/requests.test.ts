/** Tests the requests of commands: logs, the wording of errors, discovery and server-side apply. */
import { createHash } from 'node:crypto';
import { text } from 'node:stream/consumers';
import { serverSideApply } from '../../dist/kube/server-side-apply.js';
import { describeFailure } from '@flotilla/base/test/support/bench';
import t from 'tap';
import { type ApiClient, ApiError, createRestClient, loadKubeconfig } from '@flotilla/api-client';
import { discoverResources, streamPodLog, throwExplained } from '@flotilla/api-client/rest';
import { findKind, findResource, inApplyOrder } from '../../dist/kube/index.js';
import { parseManifests } from '../../dist/kube/manifests.js';
import { applyUnlessOutdated } from '../../dist/kube/newest-manifest.js';
import { serveHttp } from '../support/bench.ts';
import { createKubeBench, manifestText } from '../support/kube.ts';

const listResources = async (client: ApiClient) => (await discoverResources(client)).allVersions;
const resources = await listResources((await createKubeBench(t)).client);
const how = { resources, namespace: 'shop', fieldManager: 'me' };

void t.test('streamPodLog streams a successful response, and throwExplained explains a failed one', async (t) => {
  const { kubeconfig } = await serveHttp(t, ({ url = '', headers }, response) => {
    if (url.includes('/cut/')) return void response.destroy();
    if (url.includes('/proxy/')) return void response.writeHead(502).end('bad gateway\n');
    response.end(`${url} ${headers['user-agent']} ${headers.authorization} ${headers.accept}`);
  });
  const client = createRestClient(await loadKubeconfig(kubeconfig));
  t.teardown(() => client.close());
  const read = (name: string) =>
    text(streamPodLog(client, { namespace: 'shop', name }, { query: { follow: true } })).catch(throwExplained);
  t.equal(await read('who'), '/api/v1/namespaces/shop/pods/who/log?follow=true flotilla Bearer secret */*');
  t.equal(await describeFailure(read('proxy')), 'InternalError: the API server answered 502: bad gateway');
  await t.rejects(read('cut'), { code: 'API_UNREACHABLE', message: /\. Is the cluster up\?$/, cause: Error });
});

void t.test('throwExplained names the status code only for a server error or a Status without a message', async (t) => {
  for (const [status, expected] of [
    [{ code: 418 }, 'HTTP_418: the API server answered 418'],
    [{ code: 404, reason: 'NotFound', message: 'no pod' }, 'NotFound: no pod'],
    [{ code: 500, reason: 'InternalError', message: 'timeout' }, 'InternalError: the API server answered 500: timeout'],
  ] as const)
    t.equal(
      await describeFailure(() =>
        throwExplained(new ApiError({ kind: 'Status', apiVersion: 'v1', metadata: {}, ...status })),
      ),
      expected,
    );
});

void t.test(
  'discoverResources lists the preferred version first, and skips subresources and unavailable APIs',
  async (t) => {
    const plain = {
      group: '',
      version: 'v1',
      shortNames: [],
      categories: [],
      namespaced: true,
      verbs: undefined,
      subresources: [],
    };
    const sets = { ...plain, group: 'apps', kind: 'AppSet', plural: 'sets', singular: 'set' };
    t.strictSame(resources, [
      {
        ...plain,
        kind: 'Pod',
        plural: 'pods',
        singular: 'pod',
        shortNames: ['po'],
        categories: ['all'],
        subresources: ['status'],
      },
      { ...plain, kind: 'Namespace', plural: 'namespaces', singular: '', namespaced: false },
      { ...sets, version: 'v2' },
      sets,
    ]);
    const { client, failures } = await createKubeBench(t);
    failures.set('/apis/apps/v1', 404).set('/apis/apps/v2', 503);
    t.strictSame(await listResources(client), resources.slice(0, 2));
    t.strictSame((await discoverResources(client)).staleVersions, ['apps/v2', 'apps/v1']);
    failures.set('/apis/apps/v1', 403);
    t.equal(await describeFailure(listResources(client).catch(throwExplained)), 'Forbidden: refused');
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
  const { client, writes } = await createKubeBench(t);
  for (const [apiVersion, kind, namespace, path] of [
    ['v1', 'Pod', undefined, '/api/v1/namespaces/shop/pods/a'],
    ['v1', 'Namespace', undefined, '/api/v1/namespaces/a'],
    ['apps/v1', 'AppSet', 'own', '/apis/apps/v1/namespaces/own/sets/a'],
  ] as const) {
    await serverSideApply(client, { apiVersion, kind, name: 'a', namespace, object: { kind } }, how);
    t.strictSame(writes.pop(), {
      method: 'PATCH',
      path: `${path}?fieldManager=me&fieldValidation=Strict&force=true`,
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
  const { client, bodies, failures, writes } = await createKubeBench(t);
  const applyOver = (present: string | undefined) => {
    bodies.set(path, { metadata: { resourceVersion: '7', annotations: { [key]: present } } });
    return applyUnlessOutdated(client, manifest, { ...how, server: 'one', modifiedMs: 10_000.5, nowMs: 20_000 });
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
  t.equal(await describeFailure(applyOver(undefined).catch(throwExplained)), 'Forbidden: refused');
  t.strictSame(writes, []);
});

void t.test('discoverResources needs two requests if the server aggregates its discovery documents', async (t) => {
  const { client, bodies } = await createKubeBench(t);
  const pods = { resource: 'pods', singularResource: 'pod', responseKind: { kind: 'Pod' }, scope: 'Namespaced' };
  const sets = { resource: 'sets', responseKind: { kind: 'AppSet' }, scope: 'Cluster', shortNames: ['as'] };
  bodies.clear();
  bodies.set('/api', {
    kind: 'APIGroupDiscoveryList',
    items: [{ metadata: {}, versions: [{ version: 'v1', resources: [pods] }] }],
  });
  bodies.set('/apis', {
    kind: 'APIGroupDiscoveryList',
    items: [{ metadata: { name: 'apps' }, versions: [{ version: 'v2', resources: [sets] }] }],
  });
  t.hasStrict(await listResources(client), [
    { group: '', version: 'v1', kind: 'Pod', plural: 'pods', singular: 'pod', namespaced: true },
    { group: 'apps', version: 'v2', kind: 'AppSet', shortNames: ['as'], namespaced: false },
  ]);
});
