/**
 * Tests the API server with slow or malicious clients: watchers that do not read, requests that cause many warnings,
 * and random request bodies and paths.
 */
import * as fc from 'fast-check';
import t from 'tap';
import { startCluster } from '../support/cluster.ts';
import { configMap, configMaps } from '../support/objects.ts';

const cluster = await startCluster({ watcherCapacity: 5 });
t.teardown(() => cluster.stop());
const client = cluster.client();

t.test('the API server closes a watch whose client does not read, without delaying other watchers', async (t) => {
  const { json } = await client.get(configMaps);
  const query = `watch=1&resourceVersion=${json.metadata.resourceVersion}`;
  const lazy = client.watch(`${configMaps}?${query}`);
  const count = 30;
  const text = 'x'.repeat(500_000);
  const eager = client.watch(`${configMaps}?${query}`);
  for (let index = 0; index < count; index++) {
    await client.create(configMaps, configMap(`big-${index}`, { text }));
    t.equal((await eager.next()).object.metadata.name, `big-${index}`);
  }
  eager.stop();
  let seen = 0;
  for await (const { type } of lazy) if (type === 'ADDED') seen++;
  t.ok(seen < count, `the stream ended after ${seen} of ${count}`);
});

t.test(
  'the API server limits the total size of Warning headers so that clients can still parse the response',
  async (t) => {
    const fields = Array.from(
      { length: 400 },
      (_, index) => `"${'f'.repeat(300)}${index}":1,"${'f'.repeat(300)}${index}":1`,
    );
    const body = `{"metadata":{"name":"warned"},${fields.join(',')}}`;
    const { code, headers } = await client.send(`${configMaps}?dryRun=All`, { method: 'POST', body });
    t.equal(code, 201);
    const warnings = headers['warning'] ?? '';
    t.match(warnings, /^299 - "unknown field/u);
    t.ok(warnings.length > 3_000 && warnings.length < 5_000, `${warnings.length} characters`);
  },
);

t.test('a long, malformed timeout parameter is rejected without regular expression backtracking', async (t) => {
  const { code } = await client.get(`${configMaps}?timeout=${'1111111111s'.repeat(100)}x`);
  t.equal(code, 400);
});

/** Generates text for a URL. fast-check's own generators for URLs first build a table of a million characters. */
function urlText(punctuation: string): fc.Arbitrary<string> {
  const plain = `abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789${punctuation}`.split('');
  const escaped = fc
    .nat({ max: 0x10_ffff })
    .map((point) => Buffer.from(String.fromCodePoint(point)).toString('hex').replaceAll(/../gu, '%$&'));
  return fc.string({ unit: fc.oneof({ weight: 10, arbitrary: fc.constantFrom(...plain) }, escaped) });
}

const webPath = fc.array(urlText("-._~!$&'()*+,;=:@")).map((segments) => segments.map((one) => `/${one}`).join(''));

t.test('random request bodies and paths never make the API server respond with a 5xx error', async (t) => {
  const anything = fc.oneof(
    fc.json(),
    fc.jsonValue().map((value) => JSON.stringify({ metadata: value, spec: value, data: value })),
    fc.jsonValue().map((value) =>
      JSON.stringify({
        metadata: { name: 'f', labels: value, finalizers: value },
        spec: { ports: value, template: value },
      }),
    ),
    fc.string(),
  );
  const types = fc.constantFrom(
    'application/json',
    'application/merge-patch+json',
    'application/json-patch+json',
    'application/strategic-merge-patch+json',
    'application/vnd.kubernetes.protobuf',
  );
  const paths = fc.constantFrom(
    configMaps,
    `${configMaps}/big-1`,
    '/api/v1/namespaces/default/pods',
    '/api/v1/namespaces/default/pods/p/binding',
    '/api/v1/namespaces/default/services',
    '/apis/apps/v1/namespaces/default/deployments',
    '/apis/apps/v1/namespaces/default/deployments/d/scale',
    '/api/v1/nodes',
    '/api/v1/namespaces',
  );
  const methods = fc.constantFrom('POST', 'PUT', 'PATCH', 'DELETE');
  await fc.assert(
    fc.asyncProperty(paths, methods, types, anything, async (path, method, type, body) => {
      const { code, text } = await client.send(`${path}?dryRun=All`, { method, type, body });
      if (code >= 500) throw new Error(`${method} ${path} ${type} ${JSON.stringify(body)}: ${text}`);
    }),
    { numRuns: 150 },
  );
  await fc.assert(
    fc.asyncProperty(webPath, urlText("-._~!$&'()*+,;=:@/?"), async (path, query) => {
      for (const prefix of ['', '/api/v1/namespaces', '/apis', '/openapi/v3', configMaps]) {
        const { code, text } = await client.get(`${prefix}${path === '' ? '/' : path}?${query}&timeoutSeconds=1`);
        if (code >= 500) throw new Error(`${prefix}${path}?${query}: ${text}`);
      }
    }),
    { numRuns: 20 },
  );
  t.equal((await client.get('/healthz')).text, 'ok');
});

t.test(
  'an error stays bounded however much of the request it quotes, and keeps its beginning and its end',
  async (t) => {
    const ownerReferences = Array.from({ length: 10_000 }, () => ({}));
    const review = { metadata: { ownerReferences }, spec: { resourceAttributes: { verb: 'get' } } };
    const long = '"'.repeat(500_000);
    const cases = [
      ['/apis/authorization.k8s.io/v1/selfsubjectaccessreviews', review, /is invalid: metadata: .*must be empty"/u],
      [configMaps, { kind: long }, /the kind in the data .* does not match/u],
      [configMaps, { metadata: { name: long } }, /"field":"metadata.name"/u],
    ] as const;
    for (const [path, body, expected] of cases) {
      const { text } = await client.send(path, { method: 'POST', body: JSON.stringify(body) });
      t.ok(expected.test(text) && text.length < 600_000, `${String(expected)}: ${text.length} characters`);
    }
  },
);
