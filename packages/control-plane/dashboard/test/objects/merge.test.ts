/** Tests the edits that the dashboard makes to the text of a draft. */
import { formatYaml } from '@flotilla/base/format-yaml';
import { parseYaml } from '@flotilla/base/parse-yaml';
import t from 'tap';
import { parse } from 'yaml';
import { parseManifests } from '../../dist/objects/manifests.js';
import type { KindSchema, Schema } from '../../dist/objects/merge-values.js';
import { mergeChanges, readVersion, withVersion } from '../../dist/objects/merge.js';

const noSchema = { root: undefined, named: {} };
const list = (more: Schema): Schema => ({ items: { allOf: [{ $ref: '#/components/schemas/Item' }] }, ...more });
const schema: KindSchema = {
  root: {
    properties: {
      env: list({ 'x-kubernetes-patch-merge-key': 'name' }),
      ports: list({ 'x-kubernetes-list-map-keys': ['port', 'protocol'], 'x-kubernetes-patch-merge-key': 'port' }),
      finalizers: { 'x-kubernetes-list-type': 'set' },
      labels: { additionalProperties: {} },
    },
  },
  named: { Item: { properties: { protocol: { default: 'TCP' } } } },
};

function merge(base: object, own: object, current: object): readonly unknown[] {
  const merged = mergeChanges(formatYaml(own), { base, current }, schema);
  return [parseYaml(merged?.text ?? '').value, ...(merged?.conflicts ?? [])];
}

void t.test('mergeChanges matches the items of a list by their merge key', async (t) => {
  const env = (text: string) =>
    text === '' ? {} : { env: text.split(' ').map(([name, value = '0']) => ({ name, value })) };
  const cases = [
    ['an edit beside a removal and an addition', 'a b c', 'a b1 c', 'b c d', 'b1 c d'],
    ['an edit beside a new order', 'a b', 'a1 b', 'b a', 'b a1'],
    ['a new order beside an edit', 'a b', 'b a', 'a1 b', 'b a1'],
    ['additions stay behind their predecessors', 'a b', 'a b c', 'd a e b', 'd a e b c'],
    ['both sides create the list', '', 'a', 'b', 'b a'],
    ['the others remove the last item', 'a', 'a b', '', 'b'],
    ['both sides edit one item', 'a b', 'a1 b', 'b1 a2', 'b1 a1', 'env[a].value'],
    ['the others remove the edited item', 'a b', 'a1 b', 'b', 'a1 b', 'env[a]'],
    ['the others edit the removed item', 'a b', 'b', 'a1 b', 'b', 'env[a]'],
    ['both sides reorder', 'a b c', 'b a c', 'a c b', 'b a c', 'the order of env'],
    ['a repeated key', 'a a b', 'a a b1', 'a b', 'a a b1', 'env'],
  ] as const;
  for (const [title, base, own, theirs, merged, ...conflicts] of cases)
    t.strictSame(merge(env(base), env(own), env(theirs)), [env(merged), ...conflicts], title);
});

void t.test('mergeChanges uses compound keys with their defaults, sets and maps, but never positions', async (t) => {
  const [tcp, udp] = ['TCP', 'UDP'].map((protocol) => ({ port: 53, protocol }));
  t.strictSame(merge({ ports: [tcp, udp] }, { ports: [{ port: 53 }, udp] }, { ports: [{ ...tcp, name: 'a' }] }), [
    { ports: [{ port: 53, name: 'a' }] },
  ]);
  t.strictSame(merge({ finalizers: ['a'] }, { finalizers: ['a', 'b'] }, { finalizers: ['c'] }), [
    { finalizers: ['c', 'b'] },
  ]);
  t.strictSame(merge({ labels: { a: '1' } }, { labels: { a: '1', constructor: '2' } }, {}), [
    { labels: { constructor: '2' } },
  ]);
  t.strictSame(merge({ args: ['a', 'b'] }, { args: ['a', 'x'] }, { args: ['b', 'c'] }), [{ args: ['a', 'x'] }, 'args']);
});

void t.test('mergeChanges keeps comments, the key << and the meaning of aliases', async (t) => {
  const base = { '<<': 'x', env: [{ name: 'a' }, { name: 'b' }] };
  const commented = '"<<": x\nenv:\n  - name: a\n  - name: b # mine\n    mode: 0644\n';
  t.equal(
    mergeChanges(commented, { base, current: { ...base, env: [{ name: 'b' }] } }, schema)?.text,
    commented.replace('  - name: a\n', ''),
  );
  t.strictSame(merge(base, { ...base, own: 1 }, { ...base, '<<': 'y' }), [{ ...base, '<<': 'y', own: 1 }]);
  const versions = { base: { one: { a: 1 } }, current: { one: { a: 2 } } };
  const aliased = mergeChanges('one: &x { a: 1 }\ntwo: *x', versions, schema);
  t.strictSame(parseYaml(aliased?.text ?? '').value, { one: { a: 2 }, two: { a: 1 } });
  t.equal(mergeChanges('<<: x', versions, schema), undefined);
});

void t.test('withVersion sets the resourceVersion in every style, and changes nothing else', async (t) => {
  const texts = [
    'metadata:\n    name: a\nmode: 0644',
    '{"metadata":{"name":"a"},"mode":0644}',
    '{ metadata: { name: a, resourceVersion: "" }, mode: 0644 }',
    'metadata:\r\n  resourceVersion:\r\n  name: a\r\nmode: 0644',
    "metadata:\n  # the old one\n  resourceVersion: '0' # any\n  name: a\nmode: 0644",
  ];
  for (const text of texts) {
    const changed = withVersion(text, '7') ?? '';
    t.strictSame([readVersion(text), readVersion(changed)], ['', '7'], text);
    t.strictSame(parse(changed, { schema: 'failsafe' }), {
      metadata: { name: 'a', resourceVersion: '7' },
      mode: '0644',
    });
  }
  t.equal(withVersion('kind: Pod', '7'), undefined);
});

void t.test("mergeChanges adds the others' changes, and names the fields that both sides have changed", async (t) => {
  const base = { gone: 1, both: 1, list: [{ a: 1, b: 1 }], ports: [1], blank: ' \n' };
  const current = { both: 2, list: [{ a: 1, b: 2 }], ports: [1, 2], blank: ' \n', labels: { new: 'yes' }, on: 1 };
  const text = `${formatYaml({ ...base, both: 3, list: [{ a: 3, b: 1 }], ports: [3] })}mode: 0644 # mine\nempty:\n`;
  const merged = mergeChanges(text, { base, current }, noSchema);
  t.strictSame(merged?.conflicts, ['both', 'list', 'ports']);
  t.strictSame(parse(merged?.text ?? '', { version: '1.1' }), {
    ...current,
    both: 3,
    list: [{ a: 3, b: 1 }],
    ports: [3],
    mode: 0o644,
    empty: null,
  });
  t.equal(mergeChanges('a: [', { base, current }, noSchema), undefined);
});

void t.test('mergeChanges takes over a change of a large integer by 1', async (t) => {
  const [base, current] = [{ id: 9007199254740992n }, { id: 9007199254740993n }];
  const merged = mergeChanges(formatYaml({ ...base, own: 1 }), { base, current }, noSchema);
  t.strictSame(merged, { text: 'id: 9007199254740993\nown: 1\n', conflicts: [] });
});

void t.test('a manifest on the Create page keeps its large integers', async (t) => {
  const parsed = parseManifests('{ apiVersion: a/v1, kind: A, id: 9007199254740993 }');
  t.match(parsed, { manifests: [{ yaml: '"id":9007199254740993' }] });
});
