/** Builds test objects in which chosen lists and maps (a "shape") have any given number of items. */
import { type Kind, type KubeObject, type Model, type Schema, applyMergePatch, decodeObject } from '@flotilla/api';
import { isRecord } from '@flotilla/base';
import { acceptedObject } from '../hostile/forge-objects.ts';
import { shortName } from './collections.ts';
import { besides, items, structs } from './valid-values.ts';

/**
 * The kind of items that a grown collection is filled with:
 * - `valid`: distinct items that the API server accepts.
 * - `duplicate`: the same valid item, repeated.
 * - `invalid`: items in which every string and number is invalid.
 * - `long-names`: invalid items in an object whose names get longer as the number of items grows. This catches errors
 *   that repeat a name for each item.
 */
export type Items = 'valid' | 'duplicate' | 'invalid' | 'long-names';

/** One list or map that is grown in a test object. */
export interface GrownPart {
  /**
   * The path of the list or map to enlarge, as returned by `findCollections`. If it is nested in other lists or maps,
   * each of those gets a single item.
   */
  readonly path: string;
  /**
   * The path of a collection that encloses `path`. If set, the enclosing collection is grown instead, and each of its
   * items gets a single item at `path`.
   */
  readonly along?: string;
}

export interface Shape {
  readonly kind: Kind;
  /** The shape's name in test output, such as `Pod spec.containers[].env, valid`. */
  readonly name: string;
  readonly parts: readonly GrownPart[];
  readonly items: Items;
}

type Fields = Readonly<Record<string, unknown>>;

/** Small valid objects, by kind, for the kinds that `acceptedObject` does not cover. */
const otherBases: Readonly<Record<string, Fields>> = {
  CustomResourceDefinition: {
    metadata: { name: 'grown.example.com' },
    spec: {
      group: 'example.com',
      scope: 'Namespaced',
      names: { plural: 'grown', kind: 'Grown' },
      versions: [structs['CustomResourceDefinitionVersion']?.(0)],
    },
  },
  APIService: {
    metadata: { name: 'v1.grown.example.com' },
    spec: { group: 'grown.example.com', version: 'v1', groupPriorityMinimum: 1, versionPriority: 1 },
  },
  Binding: { target: { name: 'n' } },
  TokenReview: { spec: { token: 't' } },
  SelfSubjectRulesReview: { spec: { namespace: 'default' } },
  SelfSubjectAccessReview: { metadata: {}, spec: { resourceAttributes: {} } },
  SubjectAccessReview: { metadata: {}, spec: { user: 'u', resourceAttributes: {} } },
  LocalSubjectAccessReview: {
    metadata: { namespace: 'default' },
    spec: { user: 'u', resourceAttributes: { namespace: 'default' } },
  },
};

/** Returns a small valid object of the kind, as a client would send it. */
export function smallObject(kind: Kind): object {
  return { ...acceptedObject(kind, 'grown'), ...otherBases[kind.kind] };
}

/**
 * Builds an object of `shape` with `size` items in each grown collection, as a client would send it. It is named
 * `grown` and is in the namespace `default`. Its items do not share any objects in memory.
 * @param base a valid object to start from. Default: a small object of the kind.
 */
export function growObject(shape: Shape, size: number, base?: object): KubeObject {
  const { kind, parts } = shape;
  let object: unknown = base ?? smallObject(kind);
  for (const { path, along } of parts) {
    const growth = { size, items: shape.items, stepsLeft: stepsOf(path).length - stepsOf(along ?? path).length };
    object = grow({ schema: kind.model, field: '', index: 0 }, object, stepsOf(path), growth);
  }
  const grown = JSON.parse(JSON.stringify(object)) as KubeObject;
  if (shape.items !== 'long-names') return grown;
  return { ...grown, metadata: { ...grown.metadata, name: longName(size) } };
}

const stepsOf = (path: string): readonly string[] => path.replaceAll('[]', '.[]').split('.');
const longName = (size: number): string => 'n'.repeat(16 * size);

interface Place {
  readonly schema: Schema;
  /** The struct and field that declare this value, such as `Container.env`. */
  readonly field: string;
  /** The index of the list or map item that contains this value. */
  readonly index: number;
}

interface Growth {
  readonly size: number;
  readonly items: Items;
  /** The number of path steps that remain when the walk reaches the collection to grow. */
  readonly stepsLeft: number;
}

function grow(place: Place, value: unknown, steps: readonly string[], growth: Growth): unknown {
  const { schema, index } = place;
  const [step, ...rest] = steps;
  if (schema.type === 'list' || schema.type === 'map') return growCollection(place, value, steps, growth);
  const struct = value ?? validValue(place);
  if (step === undefined || schema.type !== 'model' || !isRecord(struct)) return struct;
  const inner = schema.fields[step];
  if (!inner) throw new Error(`${schema.name} has no field ${step}`);
  const field = `${shortName(schema)}.${step}`;
  const others = besides.find(([pattern]) => pattern.test(field))?.[1];
  const whole = others ? (applyMergePatch(struct, others) as Fields) : struct;
  const name =
    growth.items === 'long-names' && growth.stepsLeft === 0 && 'name' in schema.fields
      ? { name: longName(growth.size) }
      : {};
  const grown = grow({ schema: inner.schema, field, index }, whole[step], rest, growth);
  return { ...whole, ...name, [step]: grown };
}

function growCollection(place: Place, value: unknown, steps: readonly string[], growth: Growth): unknown {
  const { schema, field } = place;
  if (schema.type !== 'list' && schema.type !== 'map') return value;
  const itemSchema = schema.type === 'list' ? schema.items : schema.values;
  const isGrown = steps.length === growth.stepsLeft;
  const row = items.find(([pattern]) => pattern.test(field))?.[1];
  const itemAt = (index: number, present: unknown): unknown => {
    const itemPlace = { schema: itemSchema, field: `${field}[]`, index: growth.items === 'duplicate' ? 0 : index };
    const fresh = validValue(itemPlace, row);
    const item = isRecord(fresh) && isRecord(present) ? { ...fresh, ...present } : fresh;
    if (steps.length > 0) return grow(itemPlace, present ?? item, steps.slice(1), growth);
    return isWrong(growth) ? spoiled(item, index) : item;
  };
  const indexes = isGrown ? Array.from({ length: growth.size }, (_, index) => index) : [place.index];
  if (schema.type === 'list') {
    const present: readonly unknown[] = Array.isArray(value) ? value : [];
    const kept = (at: number): unknown => (growth.items === 'duplicate' && isGrown ? undefined : present[at]);
    return [...indexes.map((index, at) => itemAt(index, kept(at))), ...present.slice(indexes.length)];
  }
  const present = isRecord(value) ? value : {};
  const needsDomain = isResourceList(place) || /userAnnotations$/iu.test(field);
  const prefix = `${steps.length === 0 && isWrong(growth) ? '-!' : ''}${needsDomain ? 'example.com/r' : 'k'}`;
  const entries = indexes.map((index) => [prefix + index, itemAt(index, present[prefix + index])] as const);
  return { ...present, ...Object.fromEntries(entries) };
}

function isWrong(growth: Growth): boolean {
  return growth.items === 'invalid' || growth.items === 'long-names';
}

function isResourceList({ schema, field }: Place): boolean {
  return (schema.type === 'map' && schema.values.type === 'quantity') || field.endsWith('ResourceStatuses');
}

const plainScalars: Readonly<Record<string, unknown>> = {
  boolean: true,
  quantity: '1',
  bytes: 'aGk=',
  time: '2026-01-01T00:00:00Z',
  microTime: '2026-01-01T00:00:00.000000Z',
  duration: '1s',
};

function validValue(place: Place, row?: (index: number) => unknown): unknown {
  const { schema, index } = place;
  if (schema.type === 'model') return validStruct(schema, place, row ?? structs[shortName(schema)]);
  if (row) return row(index);
  if (schema.type === 'list') return [validValue({ ...place, schema: schema.items })];
  if (schema.type === 'map') return {};
  if (['int32', 'int64', 'double', 'intOrString'].includes(schema.type)) return index + 1;
  return plainScalars[schema.type] ?? `v${index}`;
}

const requiredFields = new WeakMap<Model, readonly (readonly [string, Schema])[]>();

function validStruct(model: Model, place: Place, row: ((index: number) => unknown) | undefined): Fields {
  const required =
    requiredFields.get(model) ??
    Object.entries(model.fields).flatMap(([name, field]) => (field.required ? [[name, field.schema] as const] : []));
  requiredFields.set(model, required);
  const given = Object.entries(row?.(place.index) ?? {}).filter(([name]) => name in model.fields);
  const struct: Record<string, unknown> = Object.fromEntries(given);
  for (const [name, schema] of required) struct[name] ??= validValue({ ...place, schema });
  return struct;
}

/**
 * Returns a copy of `value` in which every string and number is invalid. Strings that the decoder parses (quantities,
 * base64, timestamps) are kept, because decoding would stop at the first bad one.
 */
function spoiled(value: unknown, index: number): unknown {
  if (typeof value === 'number') return -1 - index;
  if (typeof value === 'string') return /^(?:\d+[a-zA-Z]{0,2}|aGk=|2026-.*)$/u.test(value) ? value : `-!/../${index}`;
  if (Array.isArray(value)) return value.map((item) => spoiled(item, index));
  if (!isRecord(value)) return value;
  return Object.fromEntries(Object.entries(value).map(([name, inner]) => [name, spoiled(inner, index)]));
}

export interface Admitted {
  /** The stored object in the API version of its kind, with defaults, a UID and a resourceVersion. */
  readonly object: KubeObject;
  /** The validation errors. Empty if the API server would accept the object. */
  readonly errors: readonly string[];
}

/**
 * Returns what the API server would store after creating `sent` and then writing its status, with any validation
 * errors. Admission plugins are not run.
 */
export function admitObject(kind: Kind, sent: KubeObject): Admitted {
  const { resource } = kind;
  const given = resource.defaults(kind.toStored(decodeObject(kind, sent).object));
  const identity = { uid: 'uid-of-grown', creationTimestamp: '2026-01-01T00:00:00Z' };
  const created = resource.strategy.prepareForCreate({ ...given, metadata: { ...given.metadata, ...identity } });
  const isStored = resource.verbs.includes('get');
  // Ignore two expected errors. Review kinds have no name, and ephemeral containers may not be set on create, although
  // they are otherwise validated like other containers.
  const errors = resource
    .validate(created)
    .filter(({ field, message }) => (isStored || field !== 'metadata.name') && !message.endsWith('set on create'));
  const stored = { ...created, metadata: { ...created.metadata, resourceVersion: '1' } };
  const hasStatus = 'status' in sent && resource.subresources.some(({ name }) => name === 'status');
  const status: unknown = { ...Reflect.get(stored, 'status'), ...Reflect.get(given, 'status') };
  const reported = { ...stored, status };
  const last = hasStatus
    ? resource.strategy.prepareForStatusUpdate(reported, stored, identity.creationTimestamp)
    : stored;
  const all = [
    ...errors,
    ...(hasStatus ? resource.validateStatusUpdate(last, stored, identity.creationTimestamp) : []),
  ];
  return { object: kind.fromStored(last), errors: all.map(({ field, message }) => `${field}: ${message}`) };
}
