/**
 * Tests the discovery endpoints (aggregated and legacy), the OpenAPI v3 index, and the names of the API server's
 * metrics.
 */
import { createHash } from 'node:crypto';
import { kinds } from '@flotilla/api';
import t from 'tap';
import { startCluster } from '../support/cluster.ts';
import { definition, definitions, ofSpec, untilCondition } from '../support/definitions.ts';
import { defineHosts } from '../support/versioned-definition.ts';

const cluster = await startCluster();
t.teardown(() => cluster.stop());
const client = cluster.client();

const aggregated = (version: string) => `application/json;g=apidiscovery.k8s.io;v=${version};as=APIGroupDiscoveryList`;

t.test('aggregated discovery responds in the version that the Accept header requests, v2 or v2beta1', async (t) => {
  for (const version of ['v2', 'v2beta1']) {
    const accept = `${aggregated(version)},application/json`;
    const core = await client.send('/api', { headers: { accept } });
    t.equal(core.headers['content-type'], aggregated(version));
    t.match(core.json, { kind: 'APIGroupDiscoveryList', apiVersion: `apidiscovery.k8s.io/${version}` });
    const named = await client.send('/apis', { headers: { accept } });
    const groups = named.json.items.map(({ metadata }) => metadata.name);
    t.strictSame(groups.slice(0, 3), ['apiregistration.k8s.io', 'apps', 'events.k8s.io'], 'in the order of Kubernetes');
    t.strictSame(
      groups.toSorted(),
      [...new Set(kinds.map(({ group }) => group))].filter((one) => one !== '').toSorted(),
    );
  }
});

t.test('aggregated discovery responds 304 when If-None-Match has the current ETag', async (t) => {
  const headers = { accept: aggregated('v2') };
  const { headers: first } = await client.send('/api', { headers });
  const again = await client.send('/api', { headers: { ...headers, 'if-none-match': first.etag ?? '' } });
  t.match(again, { code: 304, text: /^$/ });
});

t.test('the API server serves the legacy, unaggregated discovery documents', async (t) => {
  t.match((await client.get('/api')).json, { kind: 'APIVersions', versions: ['v1'] });
  t.match((await client.get('/apis')).json, { kind: 'APIGroupList' });
  t.match((await client.get('/apis/apps')).json, { kind: 'APIGroup', preferredVersion: { groupVersion: 'apps/v1' } });
  const { json } = await client.get('/api/v1');
  t.match(json, { kind: 'APIResourceList', groupVersion: 'v1' });
  const resources = (json as unknown as { resources: { name: string; group?: string; kind: string }[] }).resources;
  t.match(
    resources.find(({ name }) => name === 'pods/eviction'),
    { group: 'policy', version: 'v1', kind: 'Eviction' },
  );
  t.equal((await client.get('/apis/nothing')).code, 404);
  t.equal((await client.get('/api/v9')).code, 404);
});

t.test(
  'OpenAPI v3 documents are served as immutable at their hashed URLs, and an outdated hash is redirected',
  async (t) => {
    const index = (await client.get('/openapi/v3')).json as unknown as {
      paths: Record<string, { serverRelativeURL: string }>;
    };
    const url = index.paths['apis/apps/v1']?.serverRelativeURL ?? '';
    const document = await client.get(url);
    t.match(document.json, {
      openapi: '3.0.0',
      components: { schemas: { 'io.k8s.api.apps.v1.Deployment': { type: 'object' } } },
    });
    t.match(document.headers['cache-control'], 'immutable');
    const outdated = await client.get('/openapi/v3/apis/apps/v1?hash=0');
    t.match(outdated, { code: 301, headers: { location: url } });
    t.equal((await client.get('/openapi/v3/apis/none/v1')).code, 404);
  },
);

t.test("the API server's request metrics have the same names as kube-apiserver's", async (t) => {
  const { text } = await client.get('/metrics');
  for (const name of [
    'apiserver_request_total',
    'apiserver_request_duration_seconds_bucket',
    'apiserver_current_inflight_requests',
  ]) {
    t.match(text, name);
  }
});

t.test('every version of a custom resource has the hash of its storage version in legacy discovery', async (t) => {
  await defineHosts(client, { group: 'hash.example.com', stored: 'v2' });
  const storageVersionHash = createHash('sha256').update('hash.example.com/v2/Host').digest().toString('base64', 0, 8);
  for (const version of ['v1', 'v2'])
    t.has((await client.get(`/apis/hash.example.com/${version}`)).json, { resources: [{ storageVersionHash }] });
});

t.test('OpenAPI v3 documents have no empty keywords, which Go clients lose when they encode a document', async (t) => {
  const open = { type: 'object', 'x-kubernetes-preserve-unknown-fields': true };
  await client.create(definitions, definition('widgets', ofSpec({ properties: { open } })));
  await untilCondition(client, 'widgets.example.com', 'Established');
  const index = (await client.get('/openapi/v3')).json as unknown as { paths: object };
  t.ok('apis/example.com/v1' in index.paths);
  for (const path of Object.keys(index.paths)) {
    const { text } = await client.get(`/openapi/v3/${path}`);
    t.same([...new Set(text.match(/"\w+":\[\]|"properties":\{\}/gu))], [], path);
  }
});
