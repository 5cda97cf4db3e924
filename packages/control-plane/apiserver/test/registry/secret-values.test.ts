/**
 * Tests that no error message quotes a value of a Secret. Errors end up in the audit log, and often in CI logs or a
 * controller's status.
 */
import t from 'tap';
import { startCluster } from '../support/cluster.ts';

const cluster = await startCluster();
t.teardown(() => cluster.stop());
const admin = cluster.client();

const [marked, markedNumber] = ['qzxhunter2qzx', 8_675_309_424];
const encoded = Buffer.from(marked).toString('base64');
/**
 * Matches fragments of the secret values. Parsers quote a few characters around a syntax error, so a partial value also
 * counts as a leak.
 */
const traces = new RegExp(`qzx|hunter|${encoded.slice(0, 6)}|${encoded.slice(-10, -4)}|8675309`);

const collection = '/api/v1/namespaces/default/secrets';
const secret = (fields: object, name = 'new'): object => ({
  apiVersion: 'v1',
  kind: 'Secret',
  metadata: { name },
  ...fields,
});
const yamlStart = 'apiVersion: v1\nkind: Secret\nmetadata: {name: stored}\nstringData:\n';
const lastApplied = { 'kubectl.kubernetes.io/last-applied-configuration': `{"stringData":{"k":"${marked}"}}` };

const types = {
  json: 'application/json',
  yaml: 'application/yaml',
  merge: 'application/merge-patch+json',
  strategic: 'application/strategic-merge-patch+json',
  operations: 'application/json-patch+json',
  apply: 'application/apply-patch+yaml',
} as const;

type Case = readonly [what: string, method: 'POST' | 'PUT' | 'PATCH', type: keyof typeof types, body: unknown];

const patches = (what: string, body: unknown): Case[] =>
  (['merge', 'strategic'] as const).map((type) => [`a ${type} patch with ${what}`, 'PATCH', type, body]);

const cases: readonly Case[] = [
  ['JSON with a value that lacks its quotes', 'POST', 'json', `{"kind":"Secret","stringData":{"k":${marked}}}`],
  ['JSON with a fault after a value', 'POST', 'json', `{"stringData":{"k":["${marked}",]}}`],
  ['a body that is only the value', 'POST', 'json', marked],
  ['a body that is a string', 'POST', 'json', `"${marked}"`],
  ['YAML with a fault after a value', 'POST', 'yaml', `${yamlStart}  k: ${marked}\n bad: [`],
  ['YAML with a value that is read as an alias', 'POST', 'yaml', `${yamlStart}  k: *${marked}`],
  ['YAML with a value that is read as a tag', 'POST', 'yaml', `${yamlStart}  k: !${marked}`],
  ['a value that is not base64', 'POST', 'json', secret({ data: { k: `${marked}!` } })],
  ['a value that is a number', 'POST', 'json', secret({ stringData: { k: markedNumber } })],
  ['a value that is a list', 'POST', 'json', secret({ stringData: { k: [marked] } })],
  ['data that is a string', 'POST', 'json', secret({ data: encoded })],
  ['an invalid key', 'POST', 'json', secret({ stringData: { 'a b': marked } })],
  ['a value that is too large', 'POST', 'json', secret({ stringData: { k: marked.repeat(100_000) } })],
  ['an unknown field', 'POST', 'json', secret({ stringdata: { k: marked } })],
  [
    'invalid registry credentials',
    'POST',
    'json',
    secret({ type: 'kubernetes.io/dockerconfigjson', stringData: { '.dockerconfigjson': `{"auths":${marked}}` } }),
  ],
  ['a change of an immutable value', 'PUT', 'json', secret({ immutable: true, stringData: { k: 'x' } }, 'stored')],
  ...patches('a fault in its JSON', `{"stringData":{"k":${marked}}}`),
  ...patches('a number for a value', { stringData: { k: markedNumber } }),
  ...patches('a value that is not base64', { data: { other: `${marked}!` } }),
  ...patches('a fault in another field', { metadata: { labels: { a: 1 } } }),
  ...patches('an unknown field', { unknown: true, stringData: { k: marked } }),
  ['a patch with an unknown directive', 'PATCH', 'strategic', { data: { $patch: 'wrong', k: encoded } }],
  ['a list patch without its key', 'PATCH', 'strategic', { metadata: { ownerReferences: [{}] }, data: { k: encoded } }],
  ['a JSON patch whose test fails', 'PATCH', 'operations', [{ op: 'test', path: '/data/k', value: `${encoded}x` }]],
  ['a JSON patch with an unknown operation', 'PATCH', 'operations', [{ op: 'set', path: '/data/k', value: encoded }]],
  ['a JSON patch to a missing path', 'PATCH', 'operations', [{ op: 'add', path: '/no/k', value: encoded }]],
  ['a JSON patch with a fault in its JSON', 'PATCH', 'operations', `[{"op":"add","value":${encoded}}]`],
  ['an apply with a fault in its YAML', 'PATCH', 'apply', `${yamlStart}  k: ${marked}\n bad: [`],
  ['an apply with a number for a value', 'PATCH', 'apply', `${yamlStart}  k: ${markedNumber}`],
  ['an apply with a list for a value', 'PATCH', 'apply', `${yamlStart}  k: [${marked}]`],
  ['an apply with a string for the data', 'PATCH', 'apply', secret({ data: encoded }, 'stored')],
  ['an apply that conflicts', 'PATCH', 'apply', secret({ data: { k: 'eA==' } }, 'stored')],
];

await t.test("no API error about a Secret quotes one of the Secret's values", async (t) => {
  const metadata = { name: 'stored', annotations: lastApplied };
  t.equal((await admin.create(collection, secret({ metadata, immutable: true, data: { k: encoded } }))).code, 201);
  for (const [what, method, type, body] of cases) {
    const path = `${collection}${method === 'POST' ? '' : '/stored'}?fieldManager=test&fieldValidation=Strict`;
    const { code, text, headers } = await admin.send(path, { method, type: types[type], body });
    t.ok(code >= 400, `${what} is rejected`);
    t.notMatch(`${text} ${headers.warning}`, traces, `${what} is not quoted`);
  }
});
