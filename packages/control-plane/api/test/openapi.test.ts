/** Tests the OpenAPI v3 documents of the built-in kinds. */
import { atOnce, kinds, loadDescriptions, openApiDocument } from '@flotilla/api';
import t from 'tap';

const descriptions = await loadDescriptions();

type Json = Readonly<Record<string, unknown>>;

function at(value: unknown, ...path: readonly string[]): unknown {
  return path.reduce<unknown>((inner, key) => (inner as Json | undefined)?.[key], value);
}

const apiVersions = [...new Set(kinds.map(({ apiVersion }) => apiVersion))];

/** Returns every `$ref` in a document. Only string values count, because one model has a field named `$ref`. */
function references(value: unknown): readonly string[] {
  if (Array.isArray(value)) return value.flatMap(references);
  if (typeof value !== 'object' || value === null) return [];
  return Object.entries(value).flatMap(([key, inner]) =>
    key === '$ref' && typeof inner === 'string' ? [inner] : references(inner),
  );
}

/** The kinds that support patch. This excludes kinds that are never stored, such as TokenReview. */
const patchable = kinds.filter(({ resource }) => resource.verbs.includes('patch'));

void t.test('openApiDocument returns undefined for an API version that is not served', (t) => {
  t.equal(atOnce(openApiDocument(kinds, 'batch/v3', descriptions)), undefined);
  t.end();
});

void t.test('every $ref in an OpenAPI v3 document resolves to a schema in the same document', (t) => {
  for (const apiVersion of apiVersions) {
    const document = atOnce(openApiDocument(kinds, apiVersion, descriptions));
    const known = new Set(
      Object.keys(document?.components.schemas ?? {}).map((name) => `#/components/schemas/${name}`),
    );
    t.same(
      references(document).filter((reference) => !known.has(reference)),
      [],
      apiVersion,
    );
  }
  t.end();
});

void t.test(
  'the OpenAPI v3 documents have a patch operation for every patchable kind, with the query parameters that kubectl checks',
  (t) => {
    for (const { group, version, kind, apiVersion, plural, namespaced } of patchable) {
      const root = group === '' ? '/api/v1' : `/apis/${apiVersion}`;
      const path = namespaced ? `${root}/namespaces/{namespace}/${plural}/{name}` : `${root}/${plural}/{name}`;
      const patch = at(atOnce(openApiDocument(kinds, apiVersion, descriptions)), 'paths', path, 'patch');
      t.same(at(patch, 'x-kubernetes-group-version-kind'), { group, version, kind }, kind);
      t.equal(at(patch, 'x-kubernetes-action'), 'patch');
      const parameters = at(patch, 'parameters') as readonly { readonly name: string; readonly in: string }[];
      for (const name of ['fieldValidation', 'fieldManager', 'dryRun'])
        t.ok(
          parameters.some((one) => one.name === name && one.in === 'query'),
          name,
        );
      t.same(Object.keys(at(patch, 'requestBody', 'content') as Json), [
        'application/json-patch+json',
        'application/merge-patch+json',
        'application/strategic-merge-patch+json',
        'application/apply-patch+yaml',
      ]);
    }
    t.end();
  },
);

void t.test('OpenAPI v3 schemas have the extensions that kubectl needs to compute patches', (t) => {
  const schemas = atOnce(openApiDocument(kinds, 'v1', descriptions))?.components.schemas ?? {};
  const property = (model: string, name: string): Json =>
    at(schemas[`io.k8s.api.core.v1.${model}`], 'properties', name) as Json;
  t.match(property('PodSpec', 'containers'), {
    type: 'array',
    items: { allOf: [{ $ref: '#/components/schemas/io.k8s.api.core.v1.Container' }] },
    'x-kubernetes-patch-merge-key': 'name',
    'x-kubernetes-patch-strategy': 'merge',
    'x-kubernetes-list-type': 'map',
    'x-kubernetes-list-map-keys': ['name'],
  });
  t.match(property('PodSpec', 'volumes'), { 'x-kubernetes-patch-strategy': 'merge,retainKeys' });
  t.match(property('Container', 'ports'), {
    'x-kubernetes-patch-merge-key': 'containerPort',
    'x-kubernetes-list-map-keys': ['containerPort', 'protocol'],
  });
  t.match(property('NodeSpec', 'taints'), { 'x-kubernetes-list-type': 'atomic' });
  t.notOk('x-kubernetes-patch-strategy' in property('NodeSpec', 'taints'));
  t.match(property('ResourceRequirements', 'limits'), {
    type: 'object',
    additionalProperties: { $ref: '#/components/schemas/io.k8s.apimachinery.pkg.api.resource.Quantity' },
  });
  t.hasStrict(schemas['io.k8s.api.core.v1.Pod'], {
    'x-kubernetes-group-version-kind': [{ group: '', version: 'v1', kind: 'Pod' }],
  });
  t.match(schemas['io.k8s.api.core.v1.Container'], { required: ['name'] });
  t.match(at(schemas['io.k8s.api.core.v1.ServicePort'], 'properties', 'targetPort'), {
    allOf: [{ $ref: '#/components/schemas/io.k8s.apimachinery.pkg.util.intstr.IntOrString' }],
  });
  t.end();
});

void t.test('the OpenAPI v3 delete operation of a kind declares whether it returns the object or a Status', (t) => {
  const document = atOnce(openApiDocument(kinds, 'v1', descriptions));
  const answers = (plural: string) =>
    references(at(document, 'paths', `/api/v1/namespaces/{namespace}/${plural}/{name}`, 'delete', 'responses'));
  t.match(answers('pods'), [/\.Pod$/u]);
  t.match(answers('configmaps'), [/\.Status$/u]);
  t.end();
});
