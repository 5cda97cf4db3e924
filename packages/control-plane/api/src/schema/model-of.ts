/**
 * The models of Kubernetes' structs, made from the facts. A model is made when something first refers to it, its fields when they are first
 * read: a process pays for what it uses.
 */
import type { Sections } from '../../gen/types/index.d.ts';
import { type FieldFacts, type StructName, publishedName, structFacts, splitStructName } from './facts.ts';
import { emptyValue } from './decode.ts';
import type { Field, Model, PublishedSchema, ScalarType, Schema } from './schema.ts';

type Fields = Readonly<Record<string, Field>>;

const claimTemplates = new Set(['PersistentVolumeClaimTemplate', 'ResourceClaimTemplateSpec']);
const models = new Map<string, Model>();

/** The model of a struct in `facts/`, e.g. `loadModel('apps/v1', 'Deployment')`. Memoized. */
export function loadModel<S extends keyof Sections, N extends keyof Sections[S] & string>(
  section: S,
  name: N,
): Model<Sections[S][N]> {
  return structModel({ section, name }) as Model<Sections[S][N]>;
}

function structModel(struct: StructName): Model {
  const key = `${struct.section}.${struct.name}`;
  const known = models.get(key);
  if (known) return known;
  const made = lazyModel(publishedName(struct), () => {
    const { atomic, fields } = structFacts(struct);
    const all = modelFields(fields);
    const metadata = claimTemplates.has(struct.name) && all['metadata'];
    return { atomic, fields: metadata ? { ...all, metadata: { ...metadata, schema: claimTemplateMeta } } : all };
  });
  models.set(key, made);
  return made;
}

export type Content = Pick<Model, 'atomic' | 'fields' | 'others'>;

/** A model that is made when something first looks at its fields. */
export function lazyModel(name: string, read: () => Content, published?: PublishedSchema): Model<never> {
  let content: Content | undefined;
  const of = (): Content => (content ??= read());
  return {
    type: 'model',
    name,
    get fields() {
      return of().fields;
    },
    get atomic() {
      return of().atomic;
    },
    get others() {
      return of().others;
    },
    ...(published && { published }),
  };
}

/** Those of inline structs stand among the others. */
function modelFields(facts: readonly FieldFacts[]): Fields {
  const isObject = facts.some(({ name, type }) => name === '' && type === 'meta/v1.TypeMeta');
  return Object.assign({}, ...facts.map((one) => fieldOf(one, { isObject }))) as Fields;
}

/** Types that are structs in Go. */
const structs = new Set(['model', 'time', 'microTime', 'intOrString', 'quantity']);

function fieldOf(facts: FieldFacts, { isObject }: { readonly isObject: boolean }): Fields {
  const { name, type, required, filled, isPointer, isOmittable, isOmittableStruct, merging, initial } = facts;
  if (name === '') return structModel(splitStructName(type)).fields;
  const schema = isObject && type === 'meta/v1.ObjectMeta' ? namedMeta : schemaOf(type);
  const isStruct = !isPointer && structs.has(schema.type);
  const isWritten = !isOmittable || (isStruct && !isOmittableStruct);
  const zero = isPointer ? null : (emptyValue(schema) ?? null);
  const unset = isWritten ? zero : undefined;
  const isLeftOutEmpty = !isPointer && isOmittable;
  // An autoscaler gets default policies only if the list is absent; an empty one is invalid.
  const keepsEmpty = type === '[]autoscaling/v2.HPAScalingPolicy';
  return { [name]: { schema, required, filled, unset, isLeftOutEmpty, keepsEmpty, merging, initial } };
}

function schemaOf(type: string): Schema {
  const inner = type.slice(2);
  if (type.startsWith('[]') || type.startsWith('<>')) return { type: 'list', items: schemaOf(inner) };
  if (type.startsWith('{}')) return { type: 'map', values: schemaOf(inner) };
  // Types other than structs are named by words of the table of facts.
  return type.includes('.') ? structModel(splitStructName(type)) : { type: type as ScalarType };
}

const objectMeta = loadModel('meta/v1', 'ObjectMeta');

/** Like the metadata of a template, but it always has a name, which may be empty. */
const namedMeta = lazyModel(objectMeta.name, () => {
  const { name, managedFields, ...others } = objectMeta.fields;
  const fields = {
    ...others,
    // A client clears the managers with an empty list.
    ...(managedFields && { managedFields: { ...managedFields, keepsEmpty: true } }),
    ...(name && { name: { ...name, filled: true } }),
  };
  return { atomic: false, fields };
});

/** The template of a claim may have labels and annotations only: even an empty list is rejected. */
const claimTemplateMeta = lazyModel(objectMeta.name, () => {
  const fields = Object.entries(objectMeta.fields).map(
    ([name, field]) => [name, { ...field, keepsEmpty: field.schema.type === 'list' }] as const,
  );
  return { atomic: false, fields: Object.fromEntries(fields) };
});
