/**
 * Tests custom resources and CRDs that are crafted to block the event loop, exhaust memory, or make stored objects
 * unreadable.
 */
// This import comes first so that its execution counters, which measure the work that code does, cover every module
// that is loaded after it.
import '../support/work.ts';
import { type Kind, type KubeObject, customKinds, customResourceDefinitions, definitionSource } from '@flotilla/api';
import t from 'tap';
import { growth } from '../support/growth.ts';

/** Builds a CRD whose objects have a single field, `a`, with the given schema. */
function definitionOf(a: object, more: object = {}) {
  const schema = { openAPIV3Schema: { type: 'object', properties: { a } } };
  return customResourceDefinitions.codec.decode({
    metadata: { name: 'widgets.example.com' },
    spec: {
      group: 'example.com',
      scope: 'Cluster',
      names: { plural: 'widgets', kind: 'Widget' },
      versions: [{ name: 'v1', served: true, storage: true, schema, ...more }],
    },
  }).object;
}

function kindOf(a: object, more: object = {}): Kind {
  const definition = definitionOf(a, more);
  const [kind] = customKinds(definitionSource(definition, () => definition));
  if (!kind) throw new Error('no version is served');
  return kind;
}

const widget = (a: unknown): KubeObject & { readonly a: unknown } => ({
  apiVersion: 'example.com/v1',
  kind: 'Widget',
  metadata: { name: 'one', resourceVersion: '1' },
  a,
});
const listOf = <T>(length: number, item: (index: number) => T): T[] =>
  Array.from({ length }, (_, index) => item(index));
const withRule = (schema: object, rule: string): object => ({ ...schema, 'x-kubernetes-validations': [{ rule }] });

t.test(
  'validating an update of a long list in a custom resource matches old and new items in linear time',
  async (t) => {
    const item = { type: 'object', properties: { key: { type: 'integer' } } };
    const keyed = { 'x-kubernetes-list-type': 'map', 'x-kubernetes-list-map-keys': ['key'] };
    const lists = [
      { type: 'array', items: item, ...keyed },
      { type: 'array', items: withRule(item, 'self.key < 0') },
    ];
    const inputOf = (size: number) => listOf(2, () => widget(listOf(size, (key) => ({ key }))));
    for (const list of lists) {
      const { resource } = kindOf(list);
      const update = ([now = widget([]), old = now]: readonly KubeObject[]) => resource.validateUpdate(now, old);
      t.same(update(inputOf(3)), []);
      t.same(await growth(100, inputOf, update), []);
    }
  },
);

const text = { type: 'string' };
const problemsOf = (schema: object, a: unknown): readonly string[] =>
  kindOf(schema)
    .resource.validate(widget(a))
    .map(({ message }) => message);

// A regular expression that backtracks would take hours on each input in the next test.
t.test('duration validation and the CEL trim function handle long hostile strings without backtracking', (t) => {
  const duration = { ...text, format: 'duration' };
  t.same(problemsOf(duration, `${'11s'.repeat(60)}!`), []);
  t.same(problemsOf(withRule(duration, 'self == duration("1s")'), `1s ${'1'.repeat(2_000_000)}`), []);
  t.same(problemsOf(withRule(text, 'self.trim().endsWith("b")'), `a${' '.repeat(2_000_000)}b `), []);
  t.end();
});

t.test('the CEL URL functions handle a lone surrogate in the path and a query with 50,000 parameters', (t) => {
  t.same(problemsOf(withRule(text, 'url(self).getEscapedPath() == "/%EF%BF%BD"'), '/\ud800'), []);
  const query = listOf(50_000, (index) => `k${index}`).join('&');
  t.same(problemsOf(withRule(text, 'url(self).getQuery().k1 == ["", "b"]'), `/?${query}&k1=b`), []);
  t.end();
});

t.test('short CRD validation rules that scan large values are stopped by the runtime cost limit', async (t) => {
  const items = withRule(text, '!self.matches("x{1000}")');
  const texts = listOf(5, () => 'a'.repeat(40_000));
  t.match(problemsOf({ type: 'array', items }, texts), [/running out of cost budget/u]);
  t.match(problemsOf(withRule(text, 'self.findAll("a{200}b|c").size() > 0'), 'c'.repeat(2000)), [
    /cost limit exceeded/u,
  ]);
  const sizes = withRule({ type: 'array', items: text }, 'self.all(one, self[0].size() > 0)');
  t.match(problemsOf(sizes, ['a'.repeat(500_000), ...listOf(200, String)]), [/cost limit exceeded/u]);

  const { resource } = kindOf(
    withRule({ type: 'object', additionalProperties: text }, 'self.all(key, self.size() > 0)'),
  );
  const mapOf = (size: number) => widget(Object.fromEntries(listOf(size, (index) => [`k${index}`, ''] as const)));
  t.same(await growth(100, mapOf, (object) => resource.validate(object)), []);
});

t.test('an oversized regular expression in a CRD pattern or validation rule is rejected before it is compiled', (t) => {
  const { resource } = customResourceDefinitions;
  const refusals = (a: object): string =>
    resource
      .validate(resource.defaults(definitionOf(a)))
      .map(({ message }) => message)
      .join('\n');
  const heavy = [
    'a{1000}'.repeat(101),
    `(${'a'.repeat(101)}){1000}`,
    `(${'a'.repeat(101)}[)]\\)\\Q)\\E)(?i)\\Q\\E{2,1000}`,
    `(?i)${'[B-\\x{1e942}]'.repeat(40)}`,
  ];
  for (const pattern of heavy) {
    t.match(refusals({ ...text, pattern }), 'expression too large', pattern.slice(-30));
    t.match(problemsOf(withRule(text, '"a".matches(self)'), pattern), [/expression too large/u]);
  }
  const allOf = listOf(6, (index) => ({ pattern: `${index}${'a{1000}'.repeat(90)}` }));
  t.match(refusals({ ...text, allOf }), 'the patterns of the schemas are too large');
  const uses = [
    (pattern: string) => ({ rule: `self.matches('${pattern}')` }),
    (pattern: string) => ({ rule: `self.findAll(string(b'${pattern}'), 1) == []` }),
    (pattern: string) => ({ rule: 'true', messageExpression: `self.find('${pattern}')` }),
  ];
  const rules = allOf.map(({ pattern }, index) => uses[index % uses.length]?.(pattern));
  t.match(refusals({ ...text, 'x-kubernetes-validations': rules }), 'the patterns of the schemas are too large');
  t.notMatch(refusals({ ...text, pattern: '^[\\p{L}\\d]{1,253}(\\.[a-z]{1,63}){0,9}$' }), 'too large');
  t.notMatch(refusals({ ...text, pattern: '^[\\p{L}\\p{Z}\\p{N}_.:/=+\\-@]{0,1000}$' }), 'too large');
  t.end();
});

t.test('schema validation of a list or a map stops after 200 errors', (t) => {
  const word = { ...text, enum: ['yes'] };
  t.equal(problemsOf({ type: 'array', items: word }, listOf(1000, String)).length, 200);
  const map = Object.fromEntries(listOf(1000, (index) => [`k${index}`, 'no'] as const));
  t.equal(problemsOf({ type: 'object', additionalProperties: word }, map).length, 200);
  t.end();
});

t.test('a custom resource is rejected with 413 if schema defaults would make it too large', (t) => {
  const items = { type: 'object', properties: { note: { ...text, default: 'a'.repeat(10_000) } } };
  const { codec } = kindOf({ type: 'array', items });
  t.doesNotThrow(() => codec.decode(widget(listOf(100, () => ({})))));
  t.throws(() => codec.decode(widget(listOf(1000, () => ({})))), { code: 413 });
  t.end();
});

t.test(
  'a stored custom resource is returned without schema defaults if applying the defaults would make it too large',
  (t) => {
    const items = { type: 'object', properties: { note: { ...text, default: 'a'.repeat(10_000) } } };
    const stored = widget(listOf(1000, () => ({})));
    t.same(kindOf({ type: 'array', items }).conversion?.read(stored), stored);
    t.end();
  },
);

t.test(
  'a custom resource that was stored under an earlier schema stays readable even if the current schema rejects it',
  (t) => {
    const kind = kindOf({
      type: 'object',
      'x-kubernetes-embedded-resource': true,
      'x-kubernetes-preserve-unknown-fields': true,
    });
    const malformed = widget({ apiVersion: 'v1', kind: 1, metadata: { name: 'a', labels: 5 } });
    const mended = widget({ apiVersion: 'v1', metadata: { name: 'a' } });
    t.throws(() => kind.codec.decode(malformed), /kind|labels/);
    t.same(kind.conversion?.read(malformed), mended);
    t.same(kind.conversion?.now({ ...malformed, apiVersion: 'example.com/v2' }, kind), mended);
    // An integer beyond the safe range can be stored through a schema default or a conversion webhook, so it must be
    // readable.
    t.same(kind.conversion?.read(widget({ size: 2 ** 60 })), widget({ size: 2 ** 60 }));
    t.end();
  },
);

t.test('a CRD printer column whose JSONPath doubles its matches at each step does not take exponential time', (t) => {
  const additionalPrinterColumns = [{ name: 'Deep', type: 'integer', jsonPath: `.a${'[0,0]'.repeat(40)}` }];
  const [, column] = kindOf({ 'x-kubernetes-preserve-unknown-fields': true }, { additionalPrinterColumns }).columns;
  t.equal(column?.cell(widget(JSON.parse(`${'['.repeat(40)}7${']'.repeat(40)}`)), { nowMs: 0 }), 7);
  t.end();
});

t.test('a number in a custom resource that overflows a double is rejected instead of being stored as null', (t) => {
  const { codec } = kindOf({ 'x-kubernetes-preserve-unknown-fields': true });
  t.throws(() => codec.decode(widget(JSON.parse('{"b":1e400}'))), /a\.b is beyond 2\^53/u);
  t.end();
});

t.test('CEL findAll handles a long string, but hits the cost limit if the pattern scans far past each match', (t) => {
  const problems = (pattern: string, value: string): unknown =>
    problemsOf(withRule({ type: 'string' }, `self.findAll('${pattern}').size() > 0`), value);
  for (const pattern of ['[a-z]+', '([a-z][a-z0-9]*)', '[a-z*|]{2,}'])
    t.same(problems(pattern, 'word '.repeat(6000)), [], pattern);
  for (const pattern of ['a*b|a', 'a(a*b)?', 'a(a{1,}b)?'])
    t.match(problems(pattern, 'a'.repeat(30_000)), [/cost limit exceeded/u], pattern);
  t.end();
});
