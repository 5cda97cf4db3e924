/** Tests `patchObject`, mainly with JSON patches, including its limits and error responses. */
import { ApiError, configMaps, patchObject, type ConfigMap, type FieldValidation } from '@flotilla/api';
import t from 'tap';

const current: ConfigMap = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'a' }, data: { x: '1', y: '2' } };

function patch(contentType: string, body: unknown, fieldValidation: FieldValidation = 'Strict'): ConfigMap {
  return patchObject({ type: configMaps, current, contentType, body: JSON.stringify(body), fieldValidation }).object;
}

void t.test(
  'patchObject applies the operations of a JSON patch in order, and rejects the whole patch if one fails',
  (t) => {
    const type = 'application/json-patch+json';
    const operations = [
      { op: 'test', path: '/data/x', value: '1' },
      { op: 'replace', path: '/data/x', value: '3' },
      { op: 'remove', path: '/data/y' },
      { op: 'add', path: '/data/a~1b', value: '4' },
    ];
    t.same(patch(type, operations).data, { x: '3', 'a/b': '4' });
    t.same(current.data, { x: '1', y: '2' });
    t.throws(() => patch(type, [{ op: 'test', path: '/data/x', value: '9' }]), { code: 422, reason: 'Invalid' });
    t.throws(() => patch(type, [{ op: 'remove', path: '/data/zzz' }]), { code: 422 });
    t.throws(() => patch(type, [{ op: 'melt', path: '/data' }]), { code: 400 });
    t.throws(() => patch(type, {}), { code: 400 });
    t.throws(() => patch(type, [{ op: 'replace', path: '', value: [] }]), { code: 422 });
    t.end();
  },
);

void t.test('patchObject rejects a JSON patch with more than 10,000 operations', (t) => {
  const operations = (count: number): unknown =>
    Array.from({ length: count }, () => ({ op: 'test', path: '/data/x', value: '1' }));
  t.same(patch('application/json-patch+json', operations(10_000)).data, current.data);
  t.throws(() => patch('application/json-patch+json', operations(10_001)), {
    message: 'The allowed maximum operations in a JSON patch is 10000, got 10001',
    code: 413,
  });
  t.end();
});

void t.test(
  'as in Kubernetes, a JSON patch may use negative list indexes, and its replace and test operations accept a missing key',
  (t) => {
    const { metadata } = patch('application/json-patch+json', [
      { op: 'test', path: '/metadata/finalizers', value: null },
      { op: 'replace', path: '/metadata/finalizers', value: ['a', 'b', 'c'] },
      { op: 'remove', path: '/metadata/finalizers/-1' },
      { op: 'replace', path: '/metadata/finalizers/-2', value: 'd' },
      { op: 'add', path: '/metadata/finalizers/-1', value: 'e' },
    ]);
    t.same(metadata.finalizers, ['d', 'b', 'e']);
    t.end();
  },
);

void t.test('JSON patch operations follow RFC 6902, and fail with 422 if their path does not exist', (t) => {
  const operations = [
    { op: 'add', path: '/data', value: { list: [1, 2, 3], __proto__: null } },
    { op: 'move', from: '/data/list/0', path: '/data/list/1' },
    { op: 'add', path: '/data/list/-', value: 4 },
    { op: 'remove', path: '/data/list/0' },
    { op: 'test', path: '/data/list', value: [1, 3, 4] },
    { op: 'copy', from: '/metadata/name', path: '/data/__proto__' },
    { op: 'test', path: '/data/__proto__', value: 'a' },
    { op: 'remove', path: '/data/list' },
  ];
  t.same(Object.entries(patch('application/json-patch+json', operations).data ?? {}), [['__proto__', 'a']]);
  const missing = [
    { op: 'add', path: '/none/x', value: 1 },
    { op: 'add', path: '/metadata/finalizers/1', value: 'x' },
    { op: 'replace', path: '/none/x', value: 'x' },
    { op: 'replace', path: '/metadata/finalizers/0', value: 'x' },
    { op: 'remove', path: '/metadata/finalizers/-1' },
    { op: 'test', path: '/none/x', value: null },
    { op: 'copy', from: '/none', path: '/data/none' },
    { op: 'move', from: '/data', path: '/data/x' },
    { op: 'remove', path: '/data/constructor' },
  ];
  for (const operation of missing) {
    const emptyList = { op: 'add', path: '/metadata/finalizers', value: [] };
    t.throws(
      () => patch('application/json-patch+json', [emptyList, operation]),
      { code: 422 },
      JSON.stringify(operation),
    );
  }
  t.end();
});

void t.test(
  'patchObject rejects a JSON patch that copies too much data, nests too deeply or shifts too many list items',
  (t) => {
    const refused = (operations: unknown, message: RegExp): void => {
      t.throws(() => patch('application/json-patch+json', operations), {
        code: 422,
        status: { details: { causes: [{ message }] } },
      });
    };
    const doubling = Array.from({ length: 24 }, (_, index) => ({ op: 'copy', from: '/data', path: `/data/k${index}` }));
    refused(
      doubling,
      /^Unable to complete the copy, the accumulated size increase of copy is \d+, exceeding the limit 3145728$/u,
    );

    const steps = '/x'.repeat(600);
    const deep = (count: number): unknown => (count === 0 ? {} : { x: deep(count - 1) });
    const nesting = [
      { op: 'add', path: '/a', value: deep(600) },
      { op: 'add', path: '/b', value: deep(600) },
      { op: 'move', from: '/a', path: `/b${steps}/a` },
    ];
    refused(nesting, /^exceeded max depth$/u);

    const list = Array.from({ length: 50_000 }, () => 0);
    const moving = Array.from({ length: 2_000 }, () => ({ op: 'add', path: '/list/0', value: 0 }));
    refused(
      [{ op: 'add', path: '/list', value: list }, ...moving],
      /^the operations move more than 50000000 items of lists$/u,
    );
    t.end();
  },
);

void t.test('patchObject selects the patch format by content type, and rejects other types with 415', (t) => {
  for (const type of ['application/merge-patch+json', 'application/strategic-merge-patch+json; charset=utf-8']) {
    t.same(patch(type, { data: { x: null, z: '5' } }).data, { y: '2', z: '5' }, type);
  }
  t.throws(() => patch('application/json', {}), { code: 415, reason: 'UnsupportedMediaType' });
  t.throws(() => patch('application/apply-patch+yaml', {}), { code: 415 });
  t.end();
});

void t.test('patchObject fails with a 422 error for the field "patch" if the patched object cannot be decoded', (t) => {
  const type = 'application/merge-patch+json';
  t.throws(() => patch(type, { dat: {} }), {
    message: /^ "" is invalid: patch: Invalid value: .*strict decoding error: unknown field "dat"$/u,
    code: 422,
  });
  t.throws(() => patch(type, { data: 1 }, 'Ignore'), {
    message: /cannot unmarshal number into Go struct field ConfigMap\.data/u,
    code: 422,
  });
  t.same(patch(type, { dat: {} }, 'Ignore').data, current.data);
  t.throws(() => patch(type, 1), ApiError);
  t.end();
});
