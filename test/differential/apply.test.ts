/**
 * Applies generated histories of edits with `flotilla apply`'s code in one namespace and with kubectl in another, and
 * compares the objects after each step. Other writers change the objects in between.
 */
import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { deployments } from '@flotilla/api';
import { createRestClient, discoverResources } from '@flotilla/api-client';
import { type RestRequest, openRestConnection, readText, restPath } from '@flotilla/api-client/rest';
import { parseExactJson, stringifyExactJson } from '@flotilla/base';
import { seed, sized } from '@flotilla/base/test/support/test-run';
import { until } from '@flotilla/base/test/support/until';
import { applyLikeKubectl, findKind } from '@flotilla/cluster/kube';
import { parseManifests } from '@flotilla/cluster/manifests';
import { temporaryDirectory } from '@flotilla/oci/test/support/image-bench';
import t from 'tap';
import { startTestApiServer, tokens } from '../integration/components/api-server.ts';
import { kubernetesProgram, skipWithout } from '../support/programs.ts';
import { createDice } from './dice.ts';

const skip = skipWithout('kubernetes');
const directory = temporaryDirectory(t);
const server = await startTestApiServer();
const access = { server: server.url, tls: { ca: server.authority, serverName: 'localhost' }, token: tokens.admin };
const client = createRestClient(access);
const connection = openRestConnection({ ...access, userAgent: 'flotilla' });
t.teardown(() => (client.close(), connection.close(), server.stop()));
writeFileSync(join(directory, 'ca.crt'), server.authority);

async function kubectl(namespace: string, text: string, ...args: string[]): Promise<string> {
  writeFileSync(join(directory, 'objects.yaml'), text);
  const flags = [`--server=${server.url}`, '--certificate-authority=ca.crt', `--token=${tokens.admin}`];
  const all = [...flags, `--namespace=${namespace}`, '--filename=objects.yaml', ...args];
  return (await promisify(execFile)(kubernetesProgram('kubectl'), all, { cwd: directory, env: { HOME: directory } }))
    .stdout;
}

async function send(method: RestRequest['method'], path: string, value?: object, type = 'application/json') {
  const response = await connection.send({ method, path, body: value && { type, text: stringifyExactJson(value) } });
  const text = await readText(server.url, response);
  if ((response.statusCode ?? 500) >= 300) throw new Error(`${method} ${path}: ${text}`);
  return parseExactJson(text);
}
const merge = (path: string, manager: string, patch: object) =>
  send('PATCH', `${path}?fieldManager=${manager}`, patch, 'application/merge-patch+json');

const port = { type: 'object', required: ['name'], properties: { name: { type: 'string' }, to: { type: 'integer' } } };
const ports = { type: 'array', items: port, 'x-kubernetes-list-type': 'map', 'x-kubernetes-list-map-keys': ['name'] };
const spec = { type: 'object', properties: { ports, color: { type: 'string' } } };
await send('POST', '/apis/apiextensions.k8s.io/v1/customresourcedefinitions', {
  metadata: { name: 'boats.example.com' },
  spec: {
    group: 'example.com',
    scope: 'Namespaced',
    names: { kind: 'Boat', plural: 'boats' },
    versions: [
      {
        name: 'v1',
        served: true,
        storage: true,
        schema: { openAPIV3Schema: { type: 'object', properties: { spec } } },
      },
    ],
  },
});
await until('boats are served', async () =>
  (await discoverResources(client)).resources.some(({ kind }) => kind === 'Boat'),
);
const { allVersions: resources } = await discoverResources(client);

const { pick, maybe } = createDice(seed);
const someOf = <T>(choices: readonly T[]): T[] => choices.filter(() => pick([true, true, false]));
const someMap = () => Object.fromEntries(someOf(['a', 'b', 'c']).map((key) => [key, pick(['1', '2'])]));

/** Returns a new version of each object of the file. */
function drawObjects(name: string): readonly object[] {
  const metadata = () => ({ name, labels: maybe(0.8, [someMap()]), annotations: maybe(0.5, [someMap()]) });
  const container = (one: string) => ({
    name: one,
    image: pick(['web:1', 'web:2']),
    args: maybe(0.5, [['a'], ['b', 'a']]),
    env: Object.entries(someMap()).map(([key, value]) => ({ name: key, value })),
    resources: maybe(0.5, [{ limits: { cpu: 0.5 } }, { requests: { memory: '1Gi' } }]),
  });
  const template = {
    metadata: { labels: { app: name } },
    spec: { containers: ['web', ...someOf(['side'])].map(container) },
  };
  const namedPorts = [80, ...someOf([81, 82])].map((number) => ({ name: `p${number}`, port: number }));
  const rule = { apiGroups: [''], resources: ['pods'], verbs: ['get', ...someOf(['list'])] };
  return [
    {
      apiVersion: 'apps/v1',
      kind: 'Deployment',
      metadata: metadata(),
      spec: { replicas: maybe(0.5, [0, 2]), selector: { matchLabels: { app: name } }, template },
    },
    {
      apiVersion: 'v1',
      kind: 'Service',
      metadata: metadata(),
      spec: { clusterIP: 'None', ports: namedPorts, selector: { app: name, ...someMap() } },
    },
    { apiVersion: 'v1', kind: 'ConfigMap', metadata: metadata(), data: maybe(0.8, [someMap()]) },
    {
      apiVersion: 'v1',
      kind: 'Secret',
      metadata: metadata(),
      ...pick([{ stringData: someMap() }, { data: { a: 'MQ==' } }]),
    },
    {
      apiVersion: 'rbac.authorization.k8s.io/v1',
      kind: 'RoleList',
      items: [{ metadata: metadata(), rules: someOf([rule]) }],
    },
    {
      apiVersion: 'example.com/v1',
      kind: 'Boat',
      metadata: metadata(),
      spec: {
        color: maybe(0.5, ['red']),
        ports: someOf(['a', 'b']).map((one) => ({ name: one, to: maybe(0.5, [1, 2]) })),
      },
    },
  ];
}

const toText = (objects: readonly object[]): string => objects.map((one) => JSON.stringify(one)).join('\n---\n');
const pathsIn = (fallback: string, text: string) =>
  parseManifests(text, 'file').map(({ apiVersion, kind, name, namespace = fallback, object }) => {
    const { group, version, plural, namespaced } = findKind(resources, apiVersion, kind);
    const ref = { group, version, resource: plural, namespace: namespaced ? namespace : undefined };
    return { object, path: restPath({ ...ref, name }), collection: restPath(ref) };
  });

async function apply(namespace: string, text: string): Promise<string[]> {
  const outcomes = [];
  for (const manifest of parseManifests(text, 'file'))
    outcomes.push(await applyLikeKubectl(client, manifest, { resources, namespace }));
  return outcomes;
}

type Stored = Record<string, unknown> & { metadata: { labels?: object; annotations?: Record<string, string> } };

async function read(namespace: string, text: string): Promise<unknown[]> {
  const objects = await Promise.all(pathsIn(namespace, text).map(({ path }) => send('GET', path) as Promise<Stored>));
  return objects.map(({ metadata: { labels, annotations = {} }, ...rest }) => {
    const { 'kubectl.kubernetes.io/last-applied-configuration': _, ...others } = annotations;
    return { ...rest, labels, annotations: others };
  });
}

/** Creates objects as `flotilla apply` of 0.2.0 did. */
async function createAsBefore(namespace: string, text: string): Promise<void> {
  for (const { collection, object } of pathsIn(namespace, text))
    await send('POST', `${collection}?fieldManager=flotilla`, object);
}

const clientSide = (namespace: string, text: string) => kubectl(namespace, text, 'apply');
const serverSide = (namespace: string, text: string) =>
  kubectl(namespace, text, 'apply', '--server-side', '--force-conflicts');
const beginnings = {
  'flotilla apply': [apply, serverSide],
  'flotilla apply of 0.2.0': [createAsBefore, clientSide],
  'kubectl apply': [clientSide, clientSide],
  'kubectl apply --server-side': [serverSide, serverSide],
} as const;

for (const [index, [beginning, [beginOurs, beginTheirs]]] of Object.entries(beginnings).entries()) {
  await t.test(`objects that ${beginning} created follow their file as they do with kubectl`, { skip }, async (t) => {
    const [ours, theirs] = [`ours-${index}`, `theirs-${index}`];
    for (const name of [ours, theirs]) await send('POST', '/api/v1/namespaces', { metadata: { name } });
    const names = Array.from({ length: sized({ small: 4, full: 40 }) }, (_, i) => `history-${i}`);
    let text = toText(names.flatMap(drawObjects));
    await beginOurs(ours, text);
    await beginTheirs(theirs, text);
    for (let step = 1; step <= sized({ small: 3, full: 8 }); step++) {
      const edits = pathsIn(ours, text).map(() => maybe(0.3, [{ metadata: { labels: { [pick(['a', 'z'])]: '9' } } }]));
      for (const namespace of [ours, theirs])
        for (const [i, { path }] of pathsIn(namespace, text).entries())
          if (edits[i]) await merge(path, 'other', edits[i]);
      text = toText(names.flatMap(drawObjects));
      await apply(ours, text);
      await serverSide(theirs, text);
      t.strictSame(await read(ours, text), await read(theirs, text), `step ${step}`);
    }
    t.strictSame(new Set(await apply(ours, text)), new Set(['unchanged']));
  });
}

await t.test("the first apply leaves the fields of Flotilla's components and of other programs", async (t) => {
  const deployment = (env: object[]) => ({
    apiVersion: 'apps/v1',
    kind: 'Deployment',
    metadata: { name: 'web' },
    spec: {
      selector: { matchLabels: { app: 'web' } },
      template: { metadata: { labels: { app: 'web' } }, spec: { containers: [{ name: 'web', image: 'web', env }] } },
    },
  });
  const node = (labels: object) => ({ apiVersion: 'v1', kind: 'Node', metadata: { name: 'one', labels } });
  const owned = { apiVersion: 'v1', kind: 'Secret', metadata: { name: 'owned' } };
  const settings = {
    apiVersion: 'v1',
    kind: 'ConfigMap',
    metadata: { namespace: 'kube-system', name: 'flotilla-addons' },
  };
  const before = toText([
    deployment([{ name: 'DROPPED' }]),
    { ...node({ 'node-role.kubernetes.io/db': '' }), spec: { taints: [{ key: 'db', effect: 'NoSchedule' }] } },
    {
      ...owned,
      metadata: { name: 'owned', ownerReferences: [{ apiVersion: 'v1', kind: 'Node', name: 'one', uid: '1' }] },
    },
    { ...settings, data: { dns: 'enabled' } },
  ]);
  await createAsBefore('default', before);
  const [web = '', one = '', secret = '', addons = ''] = pathsIn('default', before).map(({ path }) => path);
  const restart = { annotations: { 'kubectl.kubernetes.io/restartedAt': 'noon' } };
  const role = { 'node-role.kubernetes.io/control-plane': '' };
  await merge(web, 'flotilla', { spec: { template: { metadata: restart } } });
  await merge(one, 'flotilla', { metadata: { labels: role }, spec: { unschedulable: true } });
  const client = server.client('grpc').resource(deployments);
  const label = { type: 'application/merge-patch+json', body: { metadata: { labels: { program: 'kept' } } } } as const;
  const { resourceVersion } = (await client.patch({ namespace: 'default', name: 'web' }, label)).metadata;

  const after = [{ ...deployment([]), metadata: { name: 'web', resourceVersion } }, node({}), owned, settings];
  t.strictSame(await apply('default', toText(after)), ['configured', 'configured', 'configured', 'unchanged']);
  const {
    metadata,
    spec: { template },
  } = await client.get({ namespace: 'default', name: 'web' });
  t.strictSame([metadata.labels, template.metadata?.annotations], [{ program: 'kept' }, restart.annotations]);
  t.equal(template.spec?.containers[0]?.env, undefined);
  t.strictSame(((await send('GET', one)) as Stored)['spec'], { unschedulable: true });
  t.notMatch(JSON.stringify(await send('GET', secret)), 'ownerReferences');
  t.strictSame(((await send('GET', one)) as Stored).metadata.labels, role);
  t.hasStrict(await send('GET', addons), { data: { dns: 'enabled' } });
});

await t.test('lists and merge keys are read as kubectl reads them', { skip }, async (t) => {
  const item = (name: string) => `{apiVersion: v1, kind: ConfigMap, metadata: {name: ${name}}}`;
  const sources = '{a: &a {x: a, y: a}, b: &b {x: b, z: b}}';
  const merges = [
    'x: own, <<: *a',
    '<<: *a, x: own',
    'x: own, <<: [*a, *b]',
    '<<: *a, <<: *b',
    '"<<": text',
    'z: own, <<: {<<: *b, w: c}',
    'whole: 1e18, negative: -1.5e17',
  ];
  const text = [
    '{apiVersion: v1, kind: ConfigMapList, items: [{metadata: {name: untyped}}]}',
    `{apiVersion: v1, kind: SecretList, metadata: {name: named}, items: [${item('other-kind')}]}`,
    '{apiVersion: v1, kind: List, items: []}',
    '{apiVersion: example.com/v1, kind: AllowList, metadata: {name: no-list}}',
    ...merges.map(
      (one, i) => `{apiVersion: example.com/v1, kind: A, metadata: {name: m${i}}, from: ${sources}, spec: {${one}}}`,
    ),
  ]
    .map((one) => `# YAML, not JSON\n${one}\n`)
    .join('---\n');
  const printed = await kubectl('default', text, 'label', '--local', '--output=json', 'absent-');
  const theirs = printed.split(/^(?=\{)/m).map((one) => parseExactJson(one) as Stored);
  const summarize = ({ apiVersion, kind, metadata, spec }: Record<string, unknown>) => [
    apiVersion,
    kind,
    (metadata as { name: string }).name,
    spec,
  ];
  t.strictSame(
    parseManifests(text, 'file').map(({ object }) => summarize(object)),
    theirs.map(summarize),
  );
});

await t.test("the first apply keeps a namespace's Pod Security labels, which a restore may have written", async (t) => {
  const enforce = { 'pod-security.kubernetes.io/enforce': 'restricted' };
  const manifest = (labels: object) =>
    toText([{ apiVersion: 'v1', kind: 'Namespace', metadata: { name: 'restored', labels } }]);
  await createAsBefore('default', manifest({ ...enforce, team: 'a' }));
  await apply('default', manifest({}));
  const { metadata } = (await send('GET', '/api/v1/namespaces/restored')) as Stored;
  t.strictSame(metadata.labels, { ...enforce, 'kubernetes.io/metadata.name': 'restored' });
});
