/** Tests the CEL validation rules and the patterns in CRD schemas, and the limits on their cost. */
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { type Json, startCluster } from '../support/cluster.ts';
import { definition, definitions, ofSpec, untilCondition } from '../support/definitions.ts';

const cluster = await startCluster();
t.teardown(() => cluster.stop());
const client = cluster.client();

const withRules = (...rules: readonly object[]) => ({ 'x-kubernetes-validations': rules });
const causesOf = ({ json }: { readonly json: Json }): readonly string[] =>
  json.details.causes.map((cause) => {
    const { field, message } = cause as unknown as { readonly field: string; readonly message: string };
    return `${field}: ${message}`;
  });

t.test(
  'CRD validation rules check an object and its nested fields, and transition rules compare with the old value',
  async (t) => {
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
    await untilCondition(client, 'judgeds.example.com', 'Established');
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
  },
);

t.test('a rule that fails to evaluate says whether its types did not match or its cost was too high', async (t) => {
  const square = withRules({ rule: 'self.all(x, self.all(y, x + y >= 0))' });
  const properties = {
    a: { type: 'integer', ...withRules({ rule: '1 / self > 0' }) },
    b: { 'x-kubernetes-int-or-string': true, ...withRules({ rule: 'self > 1' }) },
    c: { type: 'array', maxItems: 600, items: { type: 'integer' }, ...square },
  };
  await client.create(definitions, definition('failings', ofSpec({ properties })));
  await untilCondition(client, 'failings.example.com', 'Established');
  const spec = { a: 0, b: 'text', c: Array.from({ length: 600 }, () => 1) };
  const object = { apiVersion: 'example.com/v1', kind: 'Failing', metadata: { name: 'a' }, spec };
  t.match(causesOf(await client.create('/apis/example.com/v1/namespaces/default/failings', object)), [
    /^spec.a: .* evaluating rule: /,
    /^spec.b: .*'no such overload': call arguments did not match/,
    /^spec.c: .*due to call cost exceeds limit for rule/,
  ]);
});

t.test('a CRD is rejected if its validation rules are invalid or exceed the estimated cost budget', async (t) => {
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

t.test(
  'a custom resource is rejected if matching its strings against a large schema pattern would cost too much',
  async (t) => {
    const versionsWith = (text: object) => {
      const properties = { texts: { type: 'array', items: { type: 'string', ...text } }, other: { type: 'string' } };
      return [{ name: 'v1', served: true, storage: true, schema: { openAPIV3Schema: { type: 'object', properties } } }];
    };
    const path = '/apis/example.com/v1/namespaces/default/riddles';
    const make = (name: string, texts: readonly string[]) =>
      client.create(path, { apiVersion: 'example.com/v1', kind: 'Riddle', metadata: { name }, texts });
    await client.create(definitions, definition('riddles', { versions: versionsWith({}) }));
    await untilCondition(client, 'riddles.example.com', 'Established');
    const long = 'ab'.repeat(250_000);
    t.equal((await make('old', [long])).code, 201);
    // The pattern is inside `not` to check that exceeding the cost limit is an error. If it were treated as a failed
    // match, `not` would accept the value.
    const versions = versionsWith({ not: { pattern: 'a[ab]{1000}c|a[ab]{999}[cd]|^no$' } });
    await client.patch(`${definitions}/riddles.example.com`, { spec: { versions } });
    const probe = { apiVersion: 'example.com/v1', kind: 'Riddle', metadata: { name: 'probe' }, texts: ['no'] };
    await until(async () => (await client.create(`${path}?dryRun=All`, probe)).code !== 201);

    t.equal((await make('short', ['abab'])).code, 201);
    t.match((await make('long', [long])).json, { code: 422, message: /texts\[0\].*would cost too much/u });
    const many = Array.from({ length: 30 }, () => 'x'.repeat(1000));
    t.match((await make('many', many)).json, { code: 422, message: /texts\[24\].*would cost too much/u });
    t.equal((await client.patch(`${path}/old`, { other: 'x' })).code, 200, 'a text that is stored already may stay');
  },
);
