import t from 'tap';
import { type Json, type RestClient, startCluster } from '../support/cluster.ts';

const cluster = await startCluster();
t.teardown(() => cluster.stop());
const client = cluster.client();

const definitions = '/apis/apiextensions.k8s.io/v1/customresourcedefinitions';

const schema = {
  type: 'object',
  required: ['spec'],
  properties: {
    spec: {
      type: 'object',
      required: ['size'],
      properties: {
        size: { type: 'integer', minimum: 1, maximum: 100 },
        color: { type: 'string', enum: ['red', 'green'], default: 'red' },
        replicas: { type: 'integer', default: 1 },
        ports: {
          type: 'array',
          'x-kubernetes-list-type': 'map',
          'x-kubernetes-list-map-keys': ['port'],
          items: {
            type: 'object',
            required: ['port'],
            properties: { port: { type: 'integer' }, note: { type: 'string' } },
          },
        },
      },
    },
    status: { type: 'object', properties: { replicas: { type: 'integer' }, phase: { type: 'string' } } },
  },
};

function definition(plural: string, change: object = {}): object {
  const kind = plural.charAt(0).toUpperCase() + plural.slice(1, -1);
  return {
    apiVersion: 'apiextensions.k8s.io/v1',
    kind: 'CustomResourceDefinition',
    metadata: { name: `${plural}.example.com` },
    spec: {
      group: 'example.com',
      scope: 'Namespaced',
      names: { plural, kind, shortNames: [plural.slice(0, 3)], categories: ['all'] },
      versions: [
        {
          name: 'v1',
          served: true,
          storage: true,
          schema: { openAPIV3Schema: schema },
          subresources: {
            status: {},
            scale: { specReplicasPath: '.spec.replicas', statusReplicasPath: '.status.replicas' },
          },
          additionalPrinterColumns: [
            { name: 'Size', type: 'integer', jsonPath: '.spec.size' },
            { name: 'Port', type: 'integer', jsonPath: '.spec.ports[?(@.note=="main")].port', priority: 1 },
          ],
          selectableFields: [{ jsonPath: '.spec.color' }],
        },
      ],
      ...change,
    },
  };
}

/** Resolves once a definition has a condition, as clients wait for it. */
async function untilCondition(name: string, type: string, status = 'True', from: RestClient = client): Promise<Json> {
  const path = `${definitions}?watch=true&fieldSelector=metadata.name=${name}`;
  const stream = from.watch(path);
  for (;;) {
    const { object } = await stream.next();
    const conditions = (object.status?.conditions ?? []) as readonly { type: string; status: string }[];
    if (!conditions.some((one) => one.type === type && one.status === status)) continue;
    stream.stop();
    return object;
  }
}

t.test('a definition is served by all API servers once it is established', async (t) => {
  const other = cluster.client(undefined, await cluster.another());
  const made = await client.create(definitions, definition('widgets'));
  t.equal(made.code, 201, made.text);
  await untilCondition('widgets.example.com', 'Established');
  const path = '/apis/example.com/v1/namespaces/default/widgets';
  const body = { apiVersion: 'example.com/v1', kind: 'Widget', metadata: { name: 'a' }, spec: { size: 3, colour: 1 } };
  const created = await client.create(path, body);
  t.equal(created.code, 201, created.text);
  t.match(created.json, { metadata: { generation: 1 }, spec: { size: 3, color: 'red', replicas: 1 } });
  t.notOk('colour' in created.json.spec);
  let seen = await other.get(`${path}/a`);
  while (seen.code === 404) seen = await other.get(`${path}/a`);
  t.same(seen.json, created.json);
});

const widgets = '/apis/example.com/v1/namespaces/default/widgets';

function widget(name: string, spec: object = {}): object {
  return { apiVersion: 'example.com/v1', kind: 'Widget', metadata: { name }, spec: { size: 1, ...spec } };
}

t.test('what breaks the schema is refused in the words of the standard', async (t) => {
  const { code, json } = await client.create(
    widgets,
    widget('bad', { size: 0, color: 'blue', ports: [{ port: 1 }, { port: 1 }] }),
  );
  t.equal(code, 422);
  t.equal(
    json.message,
    'Widget.example.com "bad" is invalid: [' +
      'spec.size: Invalid value: 0: spec.size in body should be greater than or equal to 1, ' +
      'spec.color: Unsupported value: "blue": supported values: "red", "green", ' +
      'spec.ports[1]: Duplicate value: {"port":1}]',
  );
});

t.test('status and scale are parts of their own, and generations count what is wanted', async (t) => {
  await client.create(widgets, widget('parts'));
  const url = `${widgets}/parts`;
  const cleared = { ...widget('parts'), spec: undefined, status: null };
  const applied = await client.patch(`${url}/status?fieldManager=a`, cleared, 'application/apply-patch+yaml');
  t.strictSame([applied.code, applied.json.status], [200, undefined], 'null may be applied to an absent status');
  const reported = await client.patch(`${url}/status`, { spec: { size: 9 }, status: { replicas: 2 } });
  t.match(reported.json, { metadata: { generation: 1 }, spec: { size: 1 }, status: { replicas: 2 } });
  const ignored = await client.patch(url, { status: { replicas: 5 } });
  t.match(ignored.json, { metadata: { generation: 1 }, status: { replicas: 2 } });
  const scaled = await client.patch(`${url}/scale`, { spec: { replicas: 4 } });
  t.match(scaled.json, { kind: 'Scale', spec: { replicas: 4 }, status: { replicas: 2 } });
  t.match((await client.get(url)).json, { metadata: { generation: 2 }, spec: { replicas: 4 } });
  t.equal((await client.patch(`${url}/scale`, { spec: { replicas: 0 } })).code, 200);
  t.equal((await client.get(url)).json.spec.replicas, 0);
});

t.test('a scale is replaced without a resourceVersion, and the object is not', async (t) => {
  await client.create(widgets, widget('replaced'));
  const url = `${widgets}/replaced`;
  const body = { apiVersion: 'autoscaling/v1', kind: 'Scale', metadata: { name: 'replaced' }, spec: { replicas: 3 } };
  t.has(await client.send(`${url}/scale`, { method: 'PUT', body }), { code: 200, json: { spec: { replicas: 3 } } });
  t.equal((await client.send(url, { method: 'PUT', body: widget('replaced') })).code, 422);
});

t.test('the writer of a status owns none of the metadata, which it cannot change', async (t) => {
  const apply = (path: string, team: string) =>
    client.send(`${widgets}/${path}?fieldManager=${team}`, {
      method: 'PATCH',
      type: 'application/apply-patch+yaml',
      body: { ...widget('owned'), metadata: { name: 'owned', labels: { team } }, status: { replicas: 1 } },
    });
  await apply('owned', 'user');
  const { code, json } = await apply('owned/status', 'operator');
  t.equal(code, 200);
  t.has(json, { metadata: { labels: { team: 'user' } }, status: { replicas: 1 } });
  t.notMatch(JSON.stringify(json.metadata.managedFields), /"f:team".*"f:team"/u);
});

t.test('items of lists have owners by their keys', async (t) => {
  const apply = (manager: string, ports: readonly object[]) =>
    client.send(`${widgets}/applied?fieldManager=${manager}`, {
      method: 'PATCH',
      type: 'application/apply-patch+yaml',
      body: widget('applied', { ports }),
    });
  t.equal((await apply('a', [{ port: 1, note: 'main' }])).code, 201);
  t.match((await apply('b', [{ port: 2 }])).json.spec, { ports: [{ port: 1, note: 'main' }, { port: 2 }] });
  const conflict = await apply('b', [{ port: 1, note: 'other' }]);
  t.match(conflict.json.message, /conflict with "a": \.spec\.ports\[port=1\]\.note/u);
  t.match((await apply('a', [])).json.spec, { ports: [{ port: 2 }] });
});

t.test('tables, selectors, discovery and OpenAPI follow the definition', async (t) => {
  await client.create(widgets, widget('green', { color: 'green', ports: [{ port: 8, note: 'main' }] }));
  const accept = 'application/json;as=Table;v=v1;g=meta.k8s.io';
  const table = await client.send(`${widgets}?fieldSelector=spec.color=green`, { headers: { accept } });
  t.match(table.json, {
    columnDefinitions: [{ name: 'Name' }, { name: 'Size', type: 'integer' }, { name: 'Port', priority: 1 }],
    rows: [{ cells: ['green', 1, 8] }],
  });
  t.equal(table.json.rows.length, 1);
  const { json } = await client.get('/apis/example.com/v1');
  t.match(json, {
    resources: [
      { name: 'widgets', singularName: 'widget', kind: 'Widget', shortNames: ['wid'], categories: ['all'] },
      { name: 'widgets/status' },
      { name: 'widgets/scale', kind: 'Scale', group: 'autoscaling' },
    ],
  });
  const { components } = (await client.get('/openapi/v3/apis/example.com/v1')).json as unknown as {
    readonly components: { readonly schemas: Readonly<Record<string, object>> };
  };
  t.match(components.schemas['com.example.v1.Widget'], {
    properties: { spec: { properties: { size: { maximum: 100 } } }, metadata: { allOf: [{ $ref: /ObjectMeta$/u }] } },
    'x-kubernetes-group-version-kind': [{ group: 'example.com', version: 'v1', kind: 'Widget' }],
  });
  const v2 = await client.get('/openapi/v2');
  t.match(v2.text, /"com\.example\.v1\.Widget":\{/u);
});

t.test('a name that another definition has is not given twice, until it is free', async (t) => {
  const names = { plural: 'widgetries', kind: 'Widgetry', shortNames: ['wid'] };
  await client.create(definitions, definition('widgetries', { names }));
  const refused = await untilCondition('widgetries.example.com', 'NamesAccepted', 'False');
  t.match(refused.status?.conditions, [
    { type: 'NamesAccepted', reason: 'ShortNamesConflict', message: '"wid" is already in use' },
    { type: 'Established', status: 'False', reason: 'NotAccepted' },
  ]);
  t.equal((await client.get('/apis/example.com/v1/widgetries')).code, 404);
});

t.test('a definition is established once its CA bundle is no placeholder, and cannot go back to one', async (t) => {
  const name = 'injecteds.example.com';
  const withBundle = (pem: string) => {
    const clientConfig = { url: 'https://127.0.0.1:1/', caBundle: Buffer.from(pem).toString('base64') };
    return { conversion: { strategy: 'Webhook', webhook: { clientConfig, conversionReviewVersions: ['v1'] } } };
  };
  await client.create(definitions, definition('injecteds', withBundle('\n')));
  const { status } = await untilCondition(name, 'NamesAccepted');
  t.has(status?.conditions[1], { type: 'Established', status: 'False', reason: 'InvalidCABundle' });
  await client.patch(`${definitions}/${name}`, { spec: withBundle(cluster.authority.ca) });
  await untilCondition(name, 'Established');
  const back = await client.patch(`${definitions}/${name}`, { spec: withBundle('\n') });
  t.match(back.json, { code: 422, message: /caBundle: Invalid value: "Cg==": unable to load root certificates/u });
});

t.test('a definition ends with its objects, which may take their time', async (t) => {
  await client.create(widgets, { ...widget('held'), metadata: { name: 'held', finalizers: ['example.com/hold'] } });
  const deleted = await client.remove(`${definitions}/widgets.example.com`);
  t.match(deleted.json.metadata.finalizers, ['customresourcecleanup.apiextensions.k8s.io']);
  const late = await client.create(widgets, widget('late'));
  t.match(late.json, {
    code: 403,
    message:
      'widgets.example.com "late" is forbidden: create not allowed while custom resource definition is terminating',
  });
  const stream = client.watch(`${definitions}?watch=true&fieldSelector=metadata.name=widgets.example.com`);
  t.equal((await stream.next()).type, 'ADDED');
  let left = await client.get(widgets);
  while (left.json.items.length > 1) left = await client.get(widgets);
  t.match(left.json.items, [{ metadata: { name: 'held' } }]);
  await client.patch(`${widgets}/held`, { metadata: { finalizers: null } });
  while ((await stream.next()).type !== 'DELETED');
  stream.stop();
  t.equal((await client.get(widgets)).code, 404);
  const heir = await untilCondition('widgetries.example.com', 'Established');
  t.match(heir.status, { acceptedNames: { shortNames: ['wid'] } });
});

t.test('a server that starts serves all definitions from its first answer on', async (t) => {
  const newcomer = cluster.client(undefined, await cluster.another());
  t.equal((await newcomer.get('/apis/example.com/v1/widgetries')).code, 200);
});

const withRules = (...rules: readonly object[]) => ({ 'x-kubernetes-validations': rules });
const ofSpec = (spec: object, more: object = {}) => ({
  versions: [
    {
      name: 'v1',
      served: true,
      storage: true,
      schema: { openAPIV3Schema: { type: 'object', ...more, properties: { spec: { type: 'object', ...spec } } } },
    },
  ],
});
const causesOf = ({ json }: { readonly json: Json }): readonly string[] =>
  json.details.causes.map((cause) => {
    const { field, message } = cause as unknown as { readonly field: string; readonly message: string };
    return `${field}: ${message}`;
  });

t.test('rules judge an object and its parts, now and against what it was', async (t) => {
  const text = { type: 'string', maxLength: 9 };
  const isNotNo = (reason: string) => withRules({ rule: 'self != "no"', reason });
  const spec = {
    ...withRules(
      { rule: 'self.a < 3' },
      {
        rule: 'self.a < 3',
        fieldPath: '.a',
        reason: 'FieldValueForbidden',
        messageExpression: 'self.a > 4 ? "big" : ""',
      },
      { rule: 'self.m["x"] == "1"' },
    ),
    properties: {
      a: {
        type: 'integer',
        ...withRules(
          { rule: 'self < 3', message: 'leaf' },
          { rule: 'self >= oldSelf' },
          { rule: '!oldSelf.hasValue() || self > 0', optionalOldSelf: true },
        ),
      },
      m: { type: 'object', maxProperties: 9, additionalProperties: { ...text, ...isNotNo('FieldValueDuplicate') } },
      l: { type: 'array', maxItems: 9, items: { ...text, ...isNotNo('FieldValueRequired') } },
    },
  };
  const name = withRules({ rule: 'self.metadata.name.startsWith("a")', message: 'name' });
  const made = await client.create(definitions, definition('judgeds', ofSpec(spec, name)));
  t.equal(made.code, 201, made.text);
  await untilCondition('judgeds.example.com', 'Established');
  const path = '/apis/example.com/v1/namespaces/default/judgeds';
  const judged = (called: string, own: object) => ({
    apiVersion: 'example.com/v1',
    kind: 'Judged',
    metadata: { name: called },
    spec: own,
  });
  t.same(causesOf(await client.create(path, judged('bad', { a: 5, m: { y: 'no', x: '2' }, l: ['a', 'no'] }))), [
    '<nil>: Invalid value: name',
    'spec: Invalid value: failed rule: self.a < 3',
    'spec.a: Forbidden: big',
    'spec: Invalid value: failed rule: self.m["x"] == "1"',
    'spec.a: Invalid value: 5: leaf',
    'spec.m[y]: Duplicate value: "no"',
    'spec.l[1]: Required value: failed rule: self != "no"',
  ]);
  const good = await client.create(path, judged('a', { a: 2, m: { x: '1' } }));
  t.equal(good.code, 201, good.text);
  t.same(causesOf(await client.patch(`${path}/a`, { spec: { a: 1 } })), [
    'spec.a: Invalid value: 1: failed rule: self >= oldSelf',
  ]);
});

t.test('rules that can not run, or might cost too much, are refused with their definition', async (t) => {
  const list = { type: 'array', items: { type: 'string' } };
  const item = { type: 'object', properties: { b: { type: 'integer' } }, ...withRules({ rule: 'self.b > oldSelf.b' }) };
  const advice =
    'try simplifying the rule, or adding maxItems, maxProperties, and maxLength where arrays, maps, and strings are declared';
  const at = 'spec.validation.openAPIV3Schema.properties[spec]';
  const cases: readonly (readonly [object, readonly string[]])[] = [
    [
      { properties: { a: { type: 'string' } }, ...withRules({ rule: 'self.b == 1' }) },
      [
        `${at}.x-kubernetes-validations[0].rule: Invalid value: {"Rule":"self.b == 1","Message":"","MessageExpression":"","Reason":null,"FieldPath":"","OptionalOldSelf":null}: compilation failed: ERROR: <input>:1:5: undefined field 'b'\n | self.b == 1\n | ....^`,
      ],
    ],
    [
      { properties: { a: list }, ...withRules({ rule: 'self.a.all(x, self.a.all(y, x == y))' }) },
      [
        `${at}.x-kubernetes-validations[0].rule: Forbidden: estimated rule cost exceeds budget by factor of more than 100x (${advice})`,
        `${at}.x-kubernetes-validations[0].rule: Forbidden: contributed to estimated rule cost total exceeding cost limit for entire OpenAPIv3 schema`,
        `spec.validation.openAPIV3Schema: Forbidden: x-kubernetes-validations estimated rule cost total for entire OpenAPIv3 schema exceeds budget by factor of more than 100x (${advice})`,
      ],
    ],
    [
      {
        ...withRules({ rule: 'true' }),
        properties: {
          a: {
            'x-kubernetes-preserve-unknown-fields': true,
            properties: { b: { type: 'string', ...withRules({ rule: 'true' }) } },
          },
        },
      },
      [
        `${at}.properties[a].properties[b].x-kubernetes-validations[0].rule: Invalid value: {"Rule":"true","Message":"","MessageExpression":"","Reason":null,"FieldPath":"","OptionalOldSelf":null}: a part of a value of no declared type can not have rules`,
      ],
    ],
    [
      { properties: { a: { type: 'array', items: item } } },
      [
        `${at}.properties[a].items.x-kubernetes-validations[0].rule: Invalid value: "self.b > oldSelf.b": oldSelf cannot be used on the uncorrelatable portion of the schema within ${at}.properties[a]`,
      ],
    ],
    [
      { properties: { a: { type: 'integer', default: 3, ...withRules({ rule: 'self > 5' }) } } },
      [`${at}.properties[a].default: Invalid value: 3: failed rule: self > 5`],
    ],
    [
      {
        default: {},
        ...withRules({ rule: 'oldSelf.hasValue()', optionalOldSelf: true, reason: 'FieldValueDuplicate' }),
      },
      [`${at}.default: Duplicate value`],
    ],
    [
      withRules({ rule: '' }, { rule: 'true ||\n true' }, { rule: 'true', fieldPath: '.b' }),
      [
        `${at}.x-kubernetes-validations[0].rule: Required value: rule is not specified`,
        `${at}.x-kubernetes-validations[1].message: Required value: message must be specified if rule contains line breaks`,
        `${at}.x-kubernetes-validations[2].fieldPath: Invalid value: ".b": must be a valid path`,
      ],
    ],
  ];
  for (const [spec, causes] of cases) {
    t.same(causesOf(await client.create(definitions, definition('refuseds', ofSpec(spec)))), causes);
  }
});

t.test('a definition with the name of a built-in resource neither serves nor deletes its objects', async (t) => {
  const group = 'apiextensions.k8s.io';
  const name = `customresourcedefinitions.${group}`;
  const versions = [{ name: 'v9', served: true, storage: true, schema: { openAPIV3Schema: schema } }];
  await client.create(definitions, definition('bystanders'));
  const made = await client.create(definitions, {
    ...definition('customresourcedefinitions', { group, scope: 'Cluster', versions }),
    metadata: { name, annotations: { 'api-approved.kubernetes.io': 'unapproved' } },
  });
  t.equal(made.code, 201, made.text);
  await untilCondition(name, 'Established');
  t.equal((await client.get(`/apis/${group}/v9/customresourcedefinitions`)).code, 404);
  await client.remove(`${definitions}/${name}`);
  while ((await client.get(`${definitions}/${name}`)).code !== 404);
  const bystander = await client.get(`${definitions}/bystanders.example.com`);
  t.equal(bystander.code, 200);
  t.notMatch(bystander.text, 'deletionTimestamp');
});

t.test('a large pattern and long texts are refused before they stop the server', async (t) => {
  const versionsWith = (text: object) => {
    const properties = { texts: { type: 'array', items: { type: 'string', ...text } }, other: { type: 'string' } };
    return [{ name: 'v1', served: true, storage: true, schema: { openAPIV3Schema: { type: 'object', properties } } }];
  };
  const path = '/apis/example.com/v1/namespaces/default/riddles';
  const make = (name: string, texts: readonly string[]) =>
    client.create(path, { apiVersion: 'example.com/v1', kind: 'Riddle', metadata: { name }, texts });
  await client.create(definitions, definition('riddles', { versions: versionsWith({}) }));
  await untilCondition('riddles.example.com', 'Established');
  const long = 'ab'.repeat(250_000);
  t.equal((await make('old', [long])).code, 201);
  // Within `not`, a match that merely failed would let the value pass.
  const versions = versionsWith({ not: { pattern: 'a[ab]{1000}c|a[ab]{999}[cd]|^no$' } });
  await client.patch(`${definitions}/riddles.example.com`, { spec: { versions } });
  const probe = { apiVersion: 'example.com/v1', kind: 'Riddle', metadata: { name: 'probe' }, texts: ['no'] };
  while ((await client.create(`${path}?dryRun=All`, probe)).code === 201);

  t.equal((await make('short', ['abab'])).code, 201);
  t.match((await make('long', [long])).json, { code: 422, message: /texts\[0\].*would cost too much/u });
  const many = Array.from({ length: 30 }, () => 'x'.repeat(1000));
  t.match((await make('many', many)).json, { code: 422, message: /texts\[24\].*would cost too much/u });
  t.equal((await client.patch(`${path}/old`, { other: 'x' })).code, 200, 'a text that is stored already may stay');
});

t.test('an apply may have unknown fields anywhere below an object that preserves them', async (t) => {
  const closed = { type: 'object', properties: { size: { type: 'integer' } } };
  const open = { type: 'object', 'x-kubernetes-preserve-unknown-fields': true, properties: { inner: closed } };
  const openAPIV3Schema = { type: 'object', properties: { spec: open, other: closed } };
  const versions = [{ name: 'v1', served: true, storage: true, schema: { openAPIV3Schema } }];
  await client.create(definitions, definition('baskets', { versions }));
  await untilCondition('baskets.example.com', 'Established');
  const apply = (content: object) =>
    client.send('/apis/example.com/v1/namespaces/default/baskets/one?fieldManager=a', {
      method: 'PATCH',
      type: 'application/apply-patch+yaml',
      body: { apiVersion: 'example.com/v1', kind: 'Basket', metadata: { name: 'one' }, ...content },
    });
  const { json } = await apply({ spec: { kept: 1, inner: { size: 1, pruned: 1 } } });
  t.strictSame(json.spec, { kept: 1, inner: { size: 1 } });
  t.match((await apply({ other: { unknown: 1 } })).json.message, '.other.unknown: field not declared in schema');
});

t.test('an object without replicas can be scaled by a patch', async (t) => {
  const [version] = ofSpec({ properties: { replicas: { type: 'integer' } } }).versions;
  const scale = { specReplicasPath: '.spec.replicas', statusReplicasPath: '.status.replicas' };
  await client.create(definitions, definition('herds', { versions: [{ ...version, subresources: { scale } }] }));
  await untilCondition('herds.example.com', 'Established');
  const path = '/apis/example.com/v1/namespaces/default/herds';
  await client.create(path, { apiVersion: 'example.com/v1', kind: 'Herd', metadata: { name: 'a' } });
  t.match((await client.patch(`${path}/a/scale`, {})).json, { code: 400, message: /cannot be empty/u });
  t.match(await client.patch(`${path}/a/scale`, { spec: { replicas: 2 } }), {
    code: 200,
    json: { spec: { replicas: 2 } },
  });
  const headers = { accept: 'application/json;as=Table;v=v1;g=meta.k8s.io' };
  t.match((await client.send(`${path}/a/scale`, { headers })).json, {
    columnDefinitions: [{ name: 'Name' }, { name: 'Desired' }, { name: 'Available' }, { name: 'Age' }],
    rows: [{ cells: ['a', 2, 0] }],
  });
});

t.test('a watch tells the end of each object of a deleted definition, and then ends', async (t) => {
  await client.create(definitions, definition('flocks', ofSpec({})));
  await untilCondition('flocks.example.com', 'Established');
  const path = '/apis/example.com/v1/namespaces/default/flocks';
  const made = await client.create(path, { apiVersion: 'example.com/v1', kind: 'Flock', metadata: { name: 'a' } });
  if (made.code !== 201) throw new Error(made.text);
  const stream = client.watch(`${path}?watch=1`);
  await stream.next();
  await client.remove(`${definitions}/flocks.example.com`);
  const types: string[] = [];
  for await (const { type } of stream) types.push(type);
  t.strictSame(types, ['DELETED']);
});

const text = { type: 'string' };
const atomic = { 'x-kubernetes-map-type': 'atomic' };

function definitionOf(plural: string, properties: object): object {
  const openAPIV3Schema = { type: 'object', properties: { spec: { type: 'object', properties } } };
  return definition(plural, { versions: [{ name: 'v1', served: true, storage: true, schema: { openAPIV3Schema } }] });
}

/** @param path the name of the object, and the query. */
function applySpec(kind: string, path: string, spec: object) {
  const body = { apiVersion: 'example.com/v1', kind, metadata: { name: path.split('?')[0] }, spec };
  const url = `/apis/example.com/v1/namespaces/default/${kind.toLowerCase()}s/${path}`;
  return client.patch(url, body, 'application/apply-patch+yaml');
}

function ownedBy({ metadata }: Json, name: string): unknown {
  const entry = metadata.managedFields.find(({ manager }) => manager === name);
  return entry && 'fieldsV1' in entry ? entry.fieldsV1 : undefined;
}

t.test('an atomic map takes any keys, and has one owner', async (t) => {
  const typed = { type: 'object', additionalProperties: text, ...atomic };
  const maps = {
    typed,
    untyped: { type: 'object', additionalProperties: true, ...atomic },
    bare: { type: 'object', ...atomic },
    mixed: { type: 'object', properties: { known: text }, additionalProperties: true, ...atomic },
  };
  const nested = { type: 'object', additionalProperties: typed };
  await client.create(definitions, definitionOf('atoms', { ...maps, nested, listed: { type: 'array', items: typed } }));
  await untilCondition('atoms.example.com', 'Established');
  for (const name of Object.keys(maps)) {
    const { json } = await applySpec('Atom', `${name}?fieldManager=a`, { [name]: { a: 'b' } });
    t.strictSame(ownedBy(json, 'a'), { 'f:spec': { [`f:${name}`]: {} } });
    const refused = await applySpec('Atom', `${name}?fieldManager=b`, { [name]: { c: 'd' } });
    t.equal(refused.json.message, `Apply failed with 1 conflict: conflict with "a": .spec.${name}`);
  }
  const forced = await applySpec('Atom', 'typed?fieldManager=b&force=true', { typed: { c: 'd' } });
  t.strictSame(forced.json.spec, { typed: { c: 'd' } });
  const deep = await applySpec('Atom', 'deep?fieldManager=a', { nested: { x: { a: 'b' } }, listed: [{ a: 'b' }] });
  t.strictSame(ownedBy(deep.json, 'a'), { 'f:spec': { 'f:listed': {}, 'f:nested': { 'f:x': {} } } });
  const url = '/apis/example.com/v1/namespaces/default/atoms/deep?fieldManager=b';
  const patched = await client.patch(url, { spec: { typed: { a: 'b' } } });
  t.strictSame(ownedBy(patched.json, 'b'), { 'f:spec': { 'f:typed': {} } });
  const mistyped = await applySpec('Atom', 'mistyped?fieldManager=a', { typed: { a: 1 } });
  t.match(mistyped.json.message, '.spec.typed.a: expected string');
});

t.test('when a schema makes a value atomic, the owner of a part owns all of it', async (t) => {
  const pair = { type: 'object', properties: { a: text, b: text } };
  const list = { type: 'array', items: text };
  await client.create(
    definitions,
    definitionOf('movers', { pair, list: { ...list, 'x-kubernetes-list-type': 'set' } }),
  );
  await untilCondition('movers.example.com', 'Established');
  await applySpec('Mover', 'one?fieldManager=a', { pair: { a: 'a' }, list: ['a'] });
  const changed = definitionOf('movers', { pair: { ...pair, ...atomic }, list, added: text });
  await client.patch(`${definitions}/movers.example.com`, changed);
  const probe = () => applySpec('Mover', 'probe?fieldManager=a', { added: 'a' });
  let probed = await probe();
  while (probed.code === 400) probed = await probe();
  const { json } = await applySpec('Mover', 'one?fieldManager=b', { pair: { b: 'b' }, list: ['b'] });
  t.equal(json.message, 'Apply failed with 2 conflicts: conflicts with "a":\n- .spec.list\n- .spec.pair');
  const url = '/apis/example.com/v1/namespaces/default/movers/one?fieldManager=b';
  const patched = await client.patch(url, { spec: { pair: { b: 'b' } } });
  t.strictSame(ownedBy(patched.json, 'a'), { 'f:spec': { 'f:list': {} } });
});

t.test('a definition ends while the admission webhook of its objects is gone', async (t) => {
  await client.create(definitions, definition('strays', ofSpec({})));
  await untilCondition('strays.example.com', 'Established');
  const path = '/apis/example.com/v1/namespaces/default/strays';
  await client.create(path, { apiVersion: 'example.com/v1', kind: 'Stray', metadata: { name: 'a' } });
  const webhook = {
    name: 'gone.example.com',
    clientConfig: { url: 'https://127.0.0.1:1/' },
    rules: [{ operations: ['DELETE'], apiGroups: ['example.com'], apiVersions: ['v1'], resources: ['strays'] }],
    sideEffects: 'None',
    admissionReviewVersions: ['v1'],
  };
  const configuration = { metadata: { name: 'gone' }, webhooks: [webhook] };
  await client.create('/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations', configuration);
  t.match((await client.send(`${path}/a`, { method: 'DELETE' })).json, { code: 500, message: /gone.example.com/u });
  const stream = client.watch(`${path}?watch=1`);
  t.teardown(() => stream.stop());
  t.has(await stream.next(), { type: 'ADDED' });
  await client.send(`${definitions}/strays.example.com`, { method: 'DELETE' });
  t.has(await stream.next(), { type: 'DELETED' });
});
