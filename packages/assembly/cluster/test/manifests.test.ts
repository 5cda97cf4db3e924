/** Tests how YAML and JSON manifests are parsed into Kubernetes objects. */
import { parseManifests } from '@flotilla/cluster/manifests';
import t from 'tap';

void t.test('parseManifests returns the objects of all YAML documents and List items, in order', (t) => {
  const source = `
apiVersion: v1
kind: Service
metadata: { name: web, namespace: shop }
---
# nothing here
---
apiVersion: v1
kind: List
items:
  - { apiVersion: v1, kind: ConfigMap, metadata: { name: a } }
  - { apiVersion: apps/v1, kind: Deployment, metadata: { name: b } }
`;
  t.match(parseManifests(source, 'm.yaml'), [
    { apiVersion: 'v1', kind: 'Service', name: 'web', namespace: 'shop' },
    { kind: 'ConfigMap', name: 'a', namespace: undefined },
    { apiVersion: 'apps/v1', kind: 'Deployment', name: 'b' },
  ]);
  t.match(parseManifests('{"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "j"}}', 'm.json'), [{ name: 'j' }]);
  t.end();
});

void t.test('parseManifests reports all problems of a file in one error, and rejects a file without objects', (t) => {
  const source = 'kind: Pod\n---\napiVersion: v1\nkind: Pod\n---\njust text\n';
  t.throws(() => parseManifests(source, 'm.yaml'), {
    code: 'MANIFEST_INVALID',
    message: /no apiVersion or no kind[^]*a Pod has no metadata\.name[^]*is not an object/,
  });
  t.throws(() => parseManifests(`${source}---\na: [1\n`, 'm.yaml'), { message: /^m\.yaml:8: unexpected end/ });
  t.throws(() => parseManifests('# empty\n', 'm.yaml'), { code: 'MANIFEST_INVALID', message: /holds no objects/ });
  t.end();
});

void t.test('parseManifests reads YAML scalars and merge keys the same way as kubectl', (t) => {
  const source =
    '{ apiVersion: v1, kind: A, metadata: { name: a }, spec: [0400, yes, 1.5, ., e2, 2020-01-01, 12:30, { <<: { a: 1 } }] }';
  t.strictSame(parseManifests(source, 'a.yaml')[0]?.object['spec'], [
    256,
    true,
    1.5,
    '.',
    'e2',
    '2020-01-01',
    '12:30',
    { a: 1 },
  ]);
  t.end();
});

void t.test('a manifest that is indented with no-break spaces is refused with their line', async (t) => {
  const text = 'apiVersion: v1\nkind: Pod\nmetadata:\n\u00A0\u00A0name: a\n';
  t.throws(() => parseManifests(text, 'm.yaml'), /has no metadata.name; line 4 has a no-break space/);
});

void t.test('the items of a typed list, such as a SecretList, get its kind if they have none', async (t) => {
  const text = '{ apiVersion: v1, kind: SecretList, items: [{ metadata: { name: a } }, { metadata: { name: b } }] }';
  t.strictSame(
    parseManifests(text, 'm.yaml').map(({ apiVersion, kind, name }) => `${apiVersion} ${kind} ${name}`),
    ['v1 Secret a', 'v1 Secret b'],
  );
});
