/**
 * Checks the fields and types of Flotilla's models against the generated models of the official Kubernetes JavaScript
 * client. The client is a few versions older than Flotilla's field tables, so it may lack some fields.
 */
import * as client from '@kubernetes/client-node';
import { loadDescriptions, loadModel, type Model, type Schema } from '@flotilla/api';
import { fields as texts, publishedNames } from '../gen/fields.js';
import t from 'tap';

interface Attribute {
  readonly baseName: string;
  readonly type: string;
  readonly format: string;
}

const classes = new Map<string, unknown>(Object.entries(client));

function capital(word: string): string {
  return word.charAt(0).toUpperCase() + word.slice(1);
}

/**
 * Returns the client's class name for a model, such as `V1Pod`. The name includes the group if several groups have the
 * type, as in `CoreV1Event`.
 */
function className({ name }: Model): string {
  const [group = '', version = '', struct = ''] = name.split('.').slice(-3);
  const long = `${capital(group)}${capital(version)}${struct}`;
  return classes.has(long) ? long : `${capital(version)}${struct}`;
}

/**
 * This model is skipped because the class with the same name in the Kubernetes JavaScript client describes the
 * Preconditions of meta/v1.
 */
const unpublished = 'io.k8s.api.core.v1.Preconditions';

function attributesOf(model: Model): readonly Attribute[] {
  if (model.name === unpublished) return [];
  const found = classes.get(className(model)) as { readonly attributeTypeMap?: readonly Attribute[] } | undefined;
  return found?.attributeTypeMap ?? [];
}

const scalarTypes: Readonly<Record<string, string>> = {
  string: 'string',
  bytes: 'string byte',
  boolean: 'boolean',
  int32: 'number int32',
  int64: 'number int64',
  double: 'number double',
  quantity: 'string',
  intOrString: 'IntOrString int-or-string',
  time: 'Date date-time',
  microTime: 'V1MicroTime date-time-micro',
  duration: 'string',
  raw: 'any',
};

/** Returns the type and format strings that the JavaScript client uses for a schema. */
function clientType(schema: Schema): string {
  switch (schema.type) {
    case 'model':
      return classes.has(className(schema)) ? className(schema) : 'any';
    case 'list': {
      const [type, format = ''] = clientType(schema.items).split(' ');
      return `Array<${type}> ${format}`.trim();
    }
    case 'map': {
      const [type, format = ''] = clientType(schema.values).split(' ');
      return `{ [key: string]: ${type}; } ${format}`.trim();
    }
    default:
      return scalarTypes[schema.type] ?? schema.type;
  }
}

const models = Object.entries(texts).flatMap(([section, structs]) =>
  Object.keys(structs).map((name) => loadModel(section as 'core/v1', name as 'Pod') as Model),
);

void t.test('the API models have the same fields and types as the official Kubernetes JavaScript client', (t) => {
  const known = models.filter((model) => attributesOf(model).length > 0);
  t.ok(known.length > 550, `${known.length} models are known to the client`);
  for (const model of known) {
    const theirs = attributesOf(model).map(({ baseName, type, format }) => [baseName, `${type} ${format}`.trim()]);
    const ours = theirs.map(([name = '']) => {
      const field = model.fields[name];
      return [name, field && clientType(field.schema)];
    });
    t.same(ours, theirs, model.name);
  }
  t.end();
});

/** Models whose fields have no descriptions in Kubernetes either. */
const silentModels = /[.](JSONSchemaProps|ExternalDocumentation|WatchEvent)$/u;

void t.test('every field of a published API model has a description', async (t) => {
  const descriptions = await loadDescriptions();
  const published = models.filter((model) => descriptions[model.name]?.text);
  t.ok(published.length > 550);
  t.ok(Object.keys(descriptions).every((name) => Object.values(publishedNames).some((one) => name.startsWith(one))));
  const silent = published
    .filter(({ name }) => !silentModels.test(name))
    .flatMap(({ name, fields }) =>
      Object.keys(fields).filter((key) => fields[key]?.schema.type !== 'model' && !descriptions[name]?.fields[key]),
    );
  t.same(silent, []);
});
