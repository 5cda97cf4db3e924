/**
 * Tests how the dashboard creates objects from YAML: splitting the text into manifests, validating them with a dry run,
 * and sending them.
 */
import t, { type Test } from 'tap';
import { type Manifest, parseManifests } from '../../dist/objects/manifests.js';
import {
  type Outcome,
  checkManifests,
  createManifests,
  outcomeHealth,
  summarizeOutcomes,
} from '../../dist/server/create.js';
import { openBrowser, refusal } from '../support/browser.ts';

const yamlOf = (kind: string, name: string, more = '', apiVersion = 'v1'): string =>
  `{ apiVersion: ${apiVersion}, kind: ${kind}, metadata: { name: ${name} }${more} }`;

function parse(...documents: readonly string[]): readonly Manifest[] {
  const parsed = parseManifests(documents.join('\n---\n'));
  if ('problem' in parsed) throw new Error(parsed.problem);
  return parsed.manifests;
}

void t.test(
  'parseManifests splits text into YAML documents and List items, and reads their values as kubectl does',
  async (t) => {
    const secret = 'apiVersion: v1\nkind: Secret\nmetadata:\n  generateName: a-\n  namespace: shop\nmode: 0644\n';
    const list = 'kind: List\nitems:\n- apiVersion: v1\n  kind: Pod\n  values: [0644, yes, "no", 1e3]';
    const json = '{"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}}';
    const [first, item, last, ...others] = parse('# only a comment', secret, '', list, json);
    t.match(first, { kind: 'Secret', name: 'a-', namespace: 'shop', yaml: '"mode":420' });
    t.match(item, { kind: 'Pod', yaml: '"values":[420,true,"no",1000]' });
    t.match(last, { apiVersion: 'apps/v1', name: 'web', yaml: json.replaceAll(' ', '') });
    t.strictSame([others, parse('')], [[], []]);
  },
);

void t.test(
  'parseManifests explains the problem with invalid YAML or with a document that is not a valid object',
  async (t) => {
    const cases = [
      ['a: 1\n---\nb: 1\nb: 2', 'This is not valid YAML: line 4: key "b" already set in map'],
      [`${yamlOf('Pod', 'a')}\n---\nkind: Pod`, 'Object 2 needs an apiVersion and a kind.'],
      ['hello', 'Object 1 needs an apiVersion and a kind.'],
      [yamlOf('Pod', 'a', '', '../v1'), 'Object 1 has the invalid apiVersion "../v1".'],
    ] as const;
    for (const [text, problem] of cases) t.strictSame(parseManifests(text), { problem });
  },
);

/**
 * Starts a fake API server that serves Namespaces, ConfigMaps and CustomResourceDefinitions. After the `widgets`
 * definition is created, its kind is served from the second discovery request on.
 */
function openServer(t: Test) {
  const stored: string[] = [];
  let requestsForKind = 0;
  const resources = [
    { name: 'configmaps/status', kind: 'ConfigMap', namespaced: true },
    { name: 'configmaps', kind: 'ConfigMap', namespaced: true },
    { name: 'namespaces', kind: 'Namespace', namespaced: false },
    { name: 'definitions', kind: 'CustomResourceDefinition', namespaced: false },
    { name: 'widgets', kind: 'Widget', namespaced: true },
  ];
  const browser = openBrowser(t, ({ method, path, body = '' }) => {
    const isServed = (): boolean => stored.includes('/api/v1/definitions/widgets') && ++requestsForKind > 1;
    if (method === 'GET') return path === '/api/v1' || isServed() ? { resources } : refusal(404, 'not found');
    const [{ kind, name }] = parse(body) as [Manifest];
    if (path.includes('/namespaces/new/') && !stored.includes('/api/v1/namespaces/new'))
      return refusal(404, 'namespaces "new" not found');
    if (name === 'invalid') return refusal(422, 'it is invalid');
    if (name === 'lost-' && !path.includes('dryRun=All')) throw new TypeError('the connection was closed');
    if (name === 'old') return refusal(409, 'configmaps "old" already exists');
    if (name === 'leaving') return refusal(409, 'object is being deleted: configmaps "leaving" already exists');
    if (!path.includes('dryRun=All')) stored.push(`${path.split('?')[0]}/${name}`);
    const headers = name === 'odd' ? { warning: '299 - "odd"' } : {};
    return Response.json({ apiVersion: 'v1', kind, metadata: { name } }, { headers });
  });
  const earlier: Outcome[] = [];
  const run = async (action: typeof checkManifests, namespace: string, ...documents: readonly string[]) => {
    const outcomes = action(parse(...documents), { namespace, earlier, signal: new AbortController().signal });
    let isDone = false;
    void outcomes.finally(() => (isDone = true));
    while (!isDone) await browser.advance(500);
    earlier.push(...(await outcomes));
    const shown = (await outcomes).map(outcomeHealth).map(({ word, why }) => (why ? `${word}: ${why}` : word));
    return [...shown, summarizeOutcomes(await outcomes).text];
  };
  return { stored, run };
}

const configMaps = (...names: readonly string[]): string[] => names.map((name) => yamlOf('ConfigMap', name));

void t.test('createManifests creates nothing if the dry run rejects any object', async (t) => {
  const { stored, run } = openServer(t);
  const documents = [...configMaps('odd', 'old', 'invalid', 'leaving'), yamlOf('Widget', 'a', '', 'example.com/v1')];
  t.strictSame(await run(createManifests, 'shop', ...documents), [
    'Valid: Warnings: "odd"',
    'Already exists: It is left as it is.',
    'Rejected: it is invalid',
    'Rejected: object is being deleted: configmaps "leaving" already exists',
    'Rejected: The server does not have the kind Widget in example.com/v1.',
    'The server rejects 3 objects, so nothing is created.',
  ]);
  t.match(await run(createManifests, 'shop', ...configMaps('old')), [/^Already exists/, /^There is nothing new/]);
  t.strictSame(stored, []);
});

void t.test(
  'createManifests creates objects in order, including those that need an earlier Namespace or CRD in the same text',
  async (t) => {
    const { stored, run } = openServer(t);
    const documents = [
      yamlOf('Namespace', 'new'),
      yamlOf('CustomResourceDefinition', 'widgets', ', spec: { group: example.com, names: { kind: Widget } }'),
      ...configMaps('a'),
      yamlOf('Widget', 'b, namespace: shop', '', 'example.com/v1'),
    ];
    t.match(await run(checkManifests, 'new', ...documents), [
      'Valid',
      'Valid',
      'Not checked: It needs the Namespace new,',
      'Not checked: It needs the CustomResourceDefinition widgets,',
      'Ready to create 4 objects.',
    ]);
    t.strictSame(stored, []);
    t.equal((await run(createManifests, 'new', ...documents)).at(-1), 'Created 4 objects.');
    t.strictSame(stored, [
      '/api/v1/namespaces/new',
      '/api/v1/definitions/widgets',
      '/api/v1/namespaces/new/configmaps/a',
      '/apis/example.com/v1/namespaces/shop/widgets/b',
    ]);
  },
);

void t.test(
  'createManifests stops at the first rejected object in a new Namespace, where objects cannot be checked in advance with a dry run',
  async (t) => {
    const { run } = openServer(t);
    t.strictSame(await run(createManifests, 'new', yamlOf('Namespace', 'new'), ...configMaps('invalid', 'a')), [
      'Created',
      'Rejected: it is invalid',
      'Not created',
      'Created 1 object, then stopped. Correct the text, and create the rest.',
    ]);
  },
);

void t.test(
  'createManifests does not create an object with generateName again when the same text is resubmitted',
  async (t) => {
    const { stored, run } = openServer(t);
    const generated = (prefix: string): string =>
      `{ apiVersion: v1, kind: ConfigMap, metadata: { generateName: ${prefix} } }`;
    t.match(await run(createManifests, 'shop', generated('a-'), generated('lost-')), [
      'Created',
      /^Rejected: .* may have been created nevertheless/,
    ]);
    t.strictSame(await run(createManifests, 'shop', generated('b-'), generated('a-'), generated('a-')), [
      'Created',
      'Already exists: An earlier attempt has created it from this text.',
      'Created',
      'Created 2 objects.',
    ]);
    await run(createManifests, 'blog', generated('a-'));
    t.strictSame(
      stored.map((path) => path.replace(/.*namespaces.(\w+).configmaps/, '$1')),
      ['shop/a-', 'shop/b-', 'shop/a-', 'blog/a-'],
    );
  },
);
