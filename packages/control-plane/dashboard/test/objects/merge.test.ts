/** Tests the edits that the dashboard makes to the text of a draft. */
import { formatYaml } from '@flotilla/base/format-yaml';
import t from 'tap';
import { parse } from 'yaml';
import { parseManifests } from '../../dist/objects/manifests.js';
import { mergeChanges, readVersion, withVersion } from '../../dist/objects/merge.js';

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
  const merged = mergeChanges(text, { base, current });
  t.strictSame(merged?.conflicts, ['both', 'ports']);
  t.strictSame(parse(merged?.text ?? '', { version: '1.1' }), {
    ...current,
    both: 3,
    list: [{ a: 3, b: 2 }],
    ports: [3],
    mode: 0o644,
    empty: null,
  });
  t.equal(mergeChanges('a: [', { base, current }), undefined);
});

void t.test('mergeChanges takes over a change of a large integer by 1', async (t) => {
  const [base, current] = [{ id: 9007199254740992n }, { id: 9007199254740993n }];
  const merged = mergeChanges(formatYaml({ ...base, own: 1 }), { base, current });
  t.strictSame(merged, { text: 'id: 9007199254740993\nown: 1\n', conflicts: [] });
});

void t.test('a manifest on the Create page keeps its large integers', async (t) => {
  const parsed = parseManifests('{ apiVersion: a/v1, kind: A, id: 9007199254740993 }');
  t.match(parsed, { manifests: [{ yaml: '"id":9007199254740993' }] });
});
