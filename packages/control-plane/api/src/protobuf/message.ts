/** Builds the protobuf message layouts of Kubernetes structs from the field tables in `facts/`, on first use. */
import { hasStruct, sections, structFacts, splitStructName } from '../schema/facts.ts';
import { type KeyTable, createKeyTable } from './json-scanner.ts';
import type { LeafType } from './leaves.ts';
import { type Union, type WrittenField, schemaType, unionsOfSchema } from './unions.ts';

export interface MessageField {
  /** The JSON name of the field. Empty for an inline struct, whose fields appear directly in the parent's JSON. */
  readonly name: string;
  readonly number: number;
  readonly shape: 'one' | 'list' | 'map';
  readonly type: FieldType;
  /** Whether the field is a pointer in Go, so that an absent value differs from the zero value. */
  readonly isPointer: boolean;
}

export type FieldType = LeafType | Message;

/** A protobuf message type. Its `layout` is built on the first call of `messageLayout`. */
export interface Message {
  readonly type: string;
  /** Set if the message encodes a JSON value that can have one of several types. */
  readonly union?: Union;
  layout: Layout | undefined;
}

/** A key in the JSON of a message. */
export interface JsonKey {
  readonly field: MessageField;
  /** The field numbers of the inline structs that contain the field, outermost first. */
  readonly inlines: readonly number[];
}

interface Layout {
  /** The fields of the message, in the order of the struct. */
  readonly fields: readonly MessageField[];
  readonly byNumber: ReadonlyMap<number, MessageField>;
  readonly keys: KeyTable<JsonKey>;
}

const messages = new Map<string, Message>();

function messageOf(type: string): Message {
  const known = messages.get(type);
  if (known) return known;
  const made: Message = { type, layout: undefined };
  messages.set(type, made);
  return made;
}

export function messageLayout(message: Message): Layout {
  if (message.layout) return message.layout;
  const fields = message.union?.fields.map(messageField) ?? fieldsOf(message.type);
  const byNumber = new Map(fields.map((field) => [field.number, field]));
  message.layout = { fields, byNumber, keys: createKeyTable(fields.flatMap(keysOf)) };
  return message.layout;
}

function keysOf(field: MessageField): readonly (readonly [string, JsonKey])[] {
  const { name, number, type } = field;
  if (name !== '' || typeof type === 'string') return [[name, { field, inlines: [] }]];
  const inner = messageLayout(type).fields.flatMap(keysOf);
  return inner.map(([key, { field: same, inlines }]) => [key, { field: same, inlines: [number, ...inlines] }]);
}

function fieldsOf(type: string): readonly MessageField[] {
  const written = structFacts(splitStructName(type)).fields.filter(({ number }) => number > 0);
  const fields = written.map(messageField);
  return type === schemaType ? fields.map(withUnion) : fields;
}

function withUnion(field: MessageField): MessageField {
  const union = unionsOfSchema.get(field.name);
  return union ? { ...field, type: { type: union.type, union, layout: undefined } } : field;
}

const shapes: Readonly<Record<string, MessageField['shape']>> = { '[]': 'list', '{}': 'map' };

function messageField({ name, number, type, isPointer }: WrittenField): MessageField {
  const shape = shapes[type.slice(0, 2)];
  const inner = shape ? type.slice(2) : type;
  return { name, number, shape: shape ?? 'one', type: name === 'fieldsV1' ? 'fieldSet' : fieldType(inner), isPointer };
}

/**
 * Converts a type name from the field tables to a `FieldType`. A name with a dot is a struct, and any other name is a
 * leaf type.
 */
function fieldType(type: string): FieldType {
  if (type === '<>string') return 'strings';
  return type.includes('.') ? messageOf(type) : (type as LeafType);
}

/** The full names of the API groups that do not follow the pattern `GROUP.k8s.io`. */
const apiGroups: Readonly<Record<string, string>> = {
  apps: 'apps',
  autoscaling: 'autoscaling',
  batch: 'batch',
  flowcontrol: 'flowcontrol.apiserver.k8s.io',
  policy: 'policy',
  rbac: 'rbac.authorization.k8s.io',
};

function apiVersionOf(section: string): string {
  const [group = '', version = ''] = section.split('/');
  return group === 'core' ? version : `${apiGroups[group] ?? `${group}.k8s.io`}/${version}`;
}

const sectionsByVersion = new Map(sections.map((section) => [apiVersionOf(section), section]));

/**
 * Returns the protobuf message for an `apiVersion` and `kind`, or undefined if there is none, as for a custom resource
 * or a Table. DeleteOptions is accepted under any `apiVersion`, because clients send it with the version of the target
 * resource.
 */
export function objectMessage(apiVersion: string, kind: string): Message | undefined {
  const own = sectionsByVersion.get(apiVersion);
  const isShared = apiVersion === 'v1' || kind === 'DeleteOptions';
  const section = [own, isShared && 'meta/v1'].find((one) => one && hasStruct({ section: one, name: kind }));
  if (!section) return undefined;
  const message = messageOf(`${section}.${kind}`);
  return messageLayout(message).fields.length > 0 ? message : undefined;
}
