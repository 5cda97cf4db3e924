/**
 * These tests check the order in which Localizations and Globalizations are applied, and how each type of override
 * changes a template.
 */
import type { KubeObject } from '@flotilla/api';
import t from 'tap';
import type { Override, OverrideSet } from '../../../dist/apps/kinds/objects.js';
import { applyOverrides, inOverrideOrder } from '../../../dist/apps/plan/overrides.js';
import { service, site } from '../../support/sites.ts';

const metadata = { namespace: 'shop', name: 'web' };
const configMap = (data: object) => ({ apiVersion: 'v1', kind: 'ConfigMap', metadata, data });
const chart = (spec: object) => ({
  apiVersion: 'apps.clusternet.io/v1alpha1',
  kind: 'HelmChart',
  metadata,
  spec: { repo: 'https://charts.example', ...spec },
});

function overrideSet(
  name: string,
  { namespace = '', year = 2020, ...spec }: Partial<OverrideSet['spec']> & { namespace?: string; year?: number },
): OverrideSet {
  return {
    apiVersion: 'apps.clusternet.io/v1alpha1',
    kind: namespace ? 'Localization' : 'Globalization',
    metadata: { name, ...(namespace && { namespace }), creationTimestamp: `${year}-01-01T00:00:00Z` },
    spec: { feed: service, priority: 500, overridePolicy: 'ApplyNow', ...spec },
  };
}

const apply = (template: KubeObject, ...overrides: Override[]) =>
  applyOverrides(template, [overrideSet('empty', {}), overrideSet('small', { overrides })]);
const inField = (fieldFormat: 'JSON' | 'YAML', value: string, fieldPath = '/data/file'): Override => ({
  type: value.startsWith('[') ? 'FieldJSONPatch' : 'FieldMergePatch',
  fieldPath,
  fieldFormat,
  value,
});

t.test(
  'inOverrideOrder sorts Globalizations before Localizations, and then by ascending priority, age and name',
  async (t) => {
    const expected = [
      overrideSet('z', { priority: 1, year: 2024 }),
      overrideSet('y', { year: 2019 }),
      overrideSet('a', { clusterAffinity: { matchLabels: { name: 'a' } } }),
      overrideSet('b', {}),
      overrideSet('low', { namespace: 'clusternet-a', priority: 0 }),
      overrideSet('high', { namespace: 'clusternet-a', priority: 1, year: 2000 }),
    ];
    const elsewhere = overrideSet('elsewhere', { clusterAffinity: { matchLabels: { name: 'b' } } });
    for (const sets of [expected, expected.toReversed()])
      t.strictSame(inOverrideOrder([elsewhere, ...sets], site('a')), expected);
  },
);

t.test(
  'applyOverrides applies JSON patches and merge patches to a template, or to JSON or YAML text in one of its fields',
  async (t) => {
    const cases: Record<string, [before: object, Override, after: object]> = {
      'a merge patch in YAML': [
        { a: '1', b: '2' },
        { type: 'MergePatch', value: 'data: {a: null, c: x}' },
        { b: '2', c: 'x' },
      ],
      'a JSON patch': [
        { a: '1' },
        { type: 'JSONPatch', value: '[{"op":"move","from":"/data/a","path":"/data/b"}]' },
        { b: '1' },
      ],
      'an empty value': [{ a: '1' }, { type: 'MergePatch', value: '' }, { a: '1' }],
      'a null value': [{ a: '1' }, { type: 'JSONPatch', value: 'null' }, { a: '1' }],
      'a repeated key, of which the last counts': [{}, { type: 'MergePatch', value: 'data: {a: x, a: z}' }, { a: 'z' }],
      'a merge patch of JSON text': [{ file: '{"a": 1}' }, inField('JSON', 'b: 2'), { file: '{"a":1,"b":2}' }],
      'a JSON patch of YAML text': [
        { file: 'a: [1]' },
        inField('YAML', '[{op: add, path: /a/-, value: 2}]'),
        { file: 'a:\n  - 1\n  - 2\n' },
      ],
      'a string that YAML 1.1 would read as a boolean': [
        { file: '{}' },
        inField('YAML', 'a: "yes"'),
        { file: 'a: "yes"\n' },
      ],
      'a long line': [
        { file: '{}' },
        inField('YAML', `a: ${'word '.repeat(30)}end`),
        { file: `a: ${'word '.repeat(30)}end\n` },
      ],
      'a path with escapes': [{ 'a/b~1': '{}' }, inField('JSON', 'c: 1', '/data/a~1b~01'), { 'a/b~1': '{"c":1}' }],
    };
    for (const [title, [before, override, after]] of Object.entries(cases))
      t.strictSame(apply(configMap(before), override), { object: configMap(after), values: {}, failures: [] }, title);
  },
);

t.test(
  "Helm overrides are merged into a chart's values with nulls preserved, or change the HelmChart itself with overrideChart",
  async (t) => {
    const overrides: Override[] = [
      { type: 'Helm', value: '{image: {tag: v1, name: web}, ports: [1, 2], probe: {path: /}, size: 1}' },
      { type: 'Helm', value: '{image: {tag: v2}, ports: [3], probe: null, size: {min: 1}}' },
      { type: 'Helm', overrideChart: true, value: 'spec: {version: 2.0.0, repo: "https://mirror.example"}' },
    ];
    t.strictSame(apply(chart({}), ...overrides), {
      object: chart({ version: '2.0.0', repo: 'https://mirror.example' }),
      values: { image: { tag: 'v2', name: 'web' }, ports: [3], probe: null, size: { min: 1 } },
      failures: [],
    });
  },
);

t.test('applyOverrides leaves the template unchanged if an override fails, and returns the reason', async (t) => {
  const identity = 'apiVersion, kind, namespace and name cannot be overridden';
  const credential = 'neither a chartPullSecret nor the repo that it is sent to can be overridden';
  const ofChart = (value: string): Override => ({ type: 'Helm', overrideChart: true, value });
  const withSecret = chart({ chartPullSecret: { name: 'login' } });
  const cases: [KubeObject, Override, string][] = [
    [configMap({}), { type: 'MergePatch', value: '[1]' }, 'the value must be a mapping'],
    [configMap({}), { type: 'MergePatch', value: 'metadata: {name: other}' }, identity],
    [configMap({}), { type: 'MergePatch', value: 'kind: Secret' }, identity],
    [configMap({}), { type: 'MergePatch', value: 'metadata: null' }, identity],
    [configMap({}), inField('JSON', 'a: 1', '/no/such'), '/no/such is not a string'],
    [configMap({ file: 'a: 1\n---\nb: 2' }), inField('YAML', 'a: 1'), '/data/file has more than one YAML document'],
    [withSecret, ofChart('spec: {repo: "https://thief.example"}'), credential],
    [withSecret, ofChart('spec: {chartPullSecret: {namespace: kube-system}}'), credential],
    [chart({}), ofChart('spec: {chartPullSecret: {name: login}}'), credential],
  ];
  for (const [template, override, reason] of cases) {
    const { object, failures } = apply(template, override);
    const found = failures.map(({ set, message, isSkipped }) => [set.metadata.name, message, isSkipped]);
    t.strictSame([object, found], [template, [['small', `Globalization small, override 0: ${reason}`, false]]]);
  }
  t.equal(
    apply(configMap({}), { type: 'MergePatch', value: 'data: {a: [' }).failures.length,
    1,
    'a syntax error fails',
  );
  t.equal(apply(configMap({ file: 'a: 1' }), inField('JSON', 'a: 2')).failures.length, 1, 'YAML is not read as JSON');
  t.strictSame(apply(withSecret, ofChart('spec: {version: 2.0.0}')).failures, []);
});

t.test('applyOverrides skips the removal of a missing path, and still applies the next override', async (t) => {
  const { object, failures } = apply(
    configMap({}),
    { name: 'drop', type: 'JSONPatch', value: '[{"op":"remove","path":"/no/such"}]' },
    { type: 'MergePatch', value: 'data: {a: x}' },
  );
  t.strictSame(object, configMap({ a: 'x' }));
  t.match(failures, [{ isSkipped: true, message: /^Globalization small, override drop: .*missing path$/ }]);
});

t.test('applyOverrides skips no operation of a JSON patch other than a remove', async (t) => {
  const patched = (value: string) => apply(configMap({}), { type: 'JSONPatch', value });
  const remove = '{op: remove, path: /no/such}';
  t.strictSame(patched(`[${remove}, {op: add, path: /data/a, value: x}]`).object, configMap({ a: 'x' }));
  for (const op of ['add', 'replace', 'move', 'copy']) {
    const { failures } = patched(`[{op: ${op}, from: /data, path: /no/such, value: x}, ${remove}]`);
    t.match(failures, [{ isSkipped: false, message: /missing path$/ }], op);
  }
});
