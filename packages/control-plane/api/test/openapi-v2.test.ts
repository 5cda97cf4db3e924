/** Tests the OpenAPI v2 document of the built-in kinds. */
import { atOnce, kinds, loadDescriptions, openApiDocument, openApiV2Document } from '@flotilla/api';
import t from 'tap';

const descriptions = await loadDescriptions();

const document = atOnce(openApiV2Document(kinds, descriptions));
const apiVersions = [...new Set(kinds.map(({ apiVersion }) => apiVersion))];

/** Returns every value of the schema keyword `word` in a document, at any depth. */
function valuesOf(word: string, value: unknown): readonly unknown[] {
  if (Array.isArray(value)) return value.flatMap((item) => valuesOf(word, item));
  if (typeof value !== 'object' || value === null) return [];
  return Object.entries(value).flatMap(([key, inner]) => {
    // The keys under `properties` are field names, so they must not be mistaken for schema keywords.
    if (key === 'properties') return valuesOf(word, Object.values(inner as object));
    return key === word ? [inner] : valuesOf(word, inner);
  });
}

/** The kinds that support patch. This excludes kinds that are never stored, such as TokenReview. */
const patchable = kinds.filter(({ resource }) => resource.verbs.includes('patch'));

void t.test('every $ref in the OpenAPI v2 document resolves to a definition', (t) => {
  const known = new Set<unknown>(Object.keys(document.definitions).map((name) => `#/definitions/${name}`));
  t.same(
    valuesOf('$ref', document).filter((reference) => !known.has(reference)),
    [],
  );
  t.end();
});

void t.test('the OpenAPI v2 document has the same paths, models and operations as the v3 documents', (t) => {
  const v3 = apiVersions.map((apiVersion) => atOnce(openApiDocument(kinds, apiVersion, descriptions)));
  const keys = (records: readonly (Readonly<Record<string, unknown>> | undefined)[]): string[] =>
    [...new Set(records.flatMap((record) => Object.keys(record ?? {})))].sort();
  t.same(keys([document.paths]), keys(v3.map((one) => one?.paths)));
  t.same(keys([document.definitions]), keys(v3.map((one) => one?.components.schemas)));
  const operations = (paths: unknown): readonly string[] => valuesOf('operationId', paths).map(String).sort();
  t.same(operations(document.paths), operations(v3.map((one) => one?.paths)));
  t.end();
});

void t.test(
  'the OpenAPI v2 document has a patch operation for every patchable kind, with the query parameters that kubectl checks',
  (t) => {
    for (const { group, version, kind, apiVersion, plural, namespaced } of patchable) {
      const root = group === '' ? '/api/v1' : `/apis/${apiVersion}`;
      const item = document.paths[`${root}/${namespaced ? 'namespaces/{namespace}/' : ''}${plural}/{name}`];
      t.match(
        item?.patch,
        {
          consumes: [
            'application/json-patch+json',
            'application/merge-patch+json',
            'application/strategic-merge-patch+json',
          ],
          'x-kubernetes-action': 'patch',
          'x-kubernetes-group-version-kind': { group, version, kind },
        },
        kind,
      );
      const inQuery = item?.patch?.parameters.filter((parameter) => parameter.in === 'query') ?? [];
      t.match(
        inQuery.map(({ name }) => name),
        ['dryRun', 'fieldManager', 'fieldValidation', 'force'],
      );
      t.match(item?.parameters[0], { name: 'name', in: 'path', required: true, type: 'string' });
    }
    t.end();
  },
);

void t.test('an OpenAPI v2 operation declares the media types and schemas of its request and response', (t) => {
  const collection = document.paths['/api/v1/namespaces/{namespace}/pods'];
  const pod = { $ref: '#/definitions/io.k8s.api.core.v1.Pod' };
  t.match(collection?.post, {
    consumes: ['application/json'],
    produces: ['application/json'],
    responses: { 200: { schema: pod }, 201: { schema: pod }, 401: { description: 'Unauthorized' } },
  });
  t.same(collection?.post?.parameters[0], { name: 'body', in: 'body', required: true, schema: pod });
  t.match(collection?.get, {
    consumes: ['*/*'],
    responses: { 200: { schema: { $ref: '#/definitions/io.k8s.api.core.v1.PodList' } } },
  });
  t.match(document.paths['/api/v1/namespaces/{namespace}/pods/{name}/log']?.get, {
    produces: ['text/plain'],
    responses: { 200: { schema: { type: 'string' } } },
  });
  t.end();
});

void t.test(
  'OpenAPI v2 definitions have the patch extensions, and none of the keywords that v2 clients reject',
  (t) => {
    const { definitions } = document;
    t.match(definitions['io.k8s.api.core.v1.Container']?.properties?.['ports'], {
      type: 'array',
      items: { $ref: '#/definitions/io.k8s.api.core.v1.ContainerPort' },
      'x-kubernetes-list-map-keys': ['containerPort', 'protocol'],
      'x-kubernetes-patch-merge-key': 'containerPort',
      'x-kubernetes-patch-strategy': 'merge',
    });
    t.match(definitions['io.k8s.api.apps.v1.Deployment'], {
      type: 'object',
      'x-kubernetes-group-version-kind': [{ group: 'apps', version: 'v1', kind: 'Deployment' }],
    });
    t.match(definitions['io.k8s.api.core.v1.Container'], { required: ['name'] });
    t.match(definitions['io.k8s.apimachinery.pkg.util.intstr.IntOrString'], {
      type: 'string',
      format: 'int-or-string',
    });
    t.match(definitions['io.k8s.apimachinery.pkg.api.resource.Quantity'], { type: 'string' });
    const schema = definitions['io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.JSONSchemaProps'];
    t.strictSame(schema?.properties?.['enum']?.items, {}, 'the values of an enum have any type');
    // These two models are excluded from the check that no schema uses the keyword `default`, because they have a
    // property with that name.
    const {
      'io.k8s.api.core.v1.LimitRangeItem': _,
      'io.k8s.api.resource.v1.CapacityRequestPolicy': _policy,
      ...others
    } = definitions;
    for (const word of ['allOf', 'oneOf', 'default']) t.same(valuesOf(word, Object.values(others)), [], word);
    t.end();
  },
);
