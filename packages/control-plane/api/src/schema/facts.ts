/**
 * The facts about Kubernetes' structs, from `facts/fields.tsv`: JSON names, types, protobuf numbers, how values merge.
 * They are parsed on first use. `scripts/write-fields.js` writes them and describes their format.
 */
import { fields as texts, publishedNames } from '../../gen/fields.js';
import type { Merging } from './schema.ts';

/** The name of a struct and of its Go package, such as `rbac/v1`. */
export interface StructName {
  readonly section: string;
  readonly name: string;
}

export interface FieldFacts {
  /** Empty for an inline struct: its fields stand in the parent's JSON, but have a message of their own in protobuf. */
  readonly name: string;
  /** Such as `string`, `[]core/v1.Container`. */
  readonly type: string;
  /** In protobuf; 0 if it is not there. */
  readonly number: number;
  readonly required: boolean;
  readonly filled: boolean;
  /** Whether Go can tell the field's absence from its zero value. */
  readonly isPointer: boolean;
  /** Go's encoder leaves it out when it is empty. */
  readonly isOmittable: boolean;
  /** Whether Go's encoder leaves out even an empty struct, which it otherwise never does. */
  readonly isOmittableStruct: boolean;
  readonly merging: Merging;
  /** The default that the type itself declares, if it is no constant of Go. */
  readonly initial: unknown;
}

export interface StructFacts {
  readonly atomic: boolean;
  readonly fields: readonly FieldFacts[];
}

/** In OpenAPI documents, such as `io.k8s.api.core.v1.Pod`. */
export function publishedName({ section, name }: StructName): string {
  return `${publishedNames[section]}${name}`;
}

/** `core/v1.Pod` in two parts. */
export function splitStructName(type: string): StructName {
  const dot = type.indexOf('.');
  return { section: type.slice(0, dot), name: type.slice(dot + 1) };
}

/** All of them, in the order of the facts. */
export const sections: readonly string[] = Object.keys(texts);

export function hasStruct({ section, name }: StructName): boolean {
  const structs = Object.hasOwn(texts, section) ? texts[section] : undefined;
  return structs !== undefined && Object.hasOwn(structs, name);
}

/** Throws for a struct that the facts don't have. */
export function structFacts({ section, name }: StructName): StructFacts {
  const text = texts[section]?.[name];
  if (text === undefined) throw new Error(`the facts have no ${section} ${name}`);
  const [head, ...lines] = text.split('\n');
  return { atomic: head === 'atomic', fields: lines.map((line) => fieldFacts(section, line)) };
}

function fieldFacts(section: string, line: string): FieldFacts {
  const [name = '', type = '', number = '', flags = '', ...markers] = line.split(' ');
  return {
    name,
    type: type.replace(/^([^.\w]*)\./u, `$1${section}.`),
    number: Number(number),
    required: flags.includes('r'),
    filled: flags.includes('f'),
    isPointer: flags.includes('p'),
    isOmittable: flags.includes('o'),
    isOmittableStruct: flags.includes('z'),
    merging: mergingOf(markers),
    initial: initialOf(markers),
  };
}

function mergingOf(markers: readonly string[]): Merging {
  const mapKeys = valuesOf(markers, '+listMapKey');
  // Each is undefined or one of the words that the type allows: a test checks that for all facts.
  return Object.fromEntries(
    Object.entries({
      patchStrategy: valuesOf(markers, 'patchStrategy')[0],
      patchMergeKey: valuesOf(markers, 'patchMergeKey')[0],
      listType: valuesOf(markers, '+listType')[0],
      mapKeys: mapKeys.length > 0 ? mapKeys : undefined,
      mapType: valuesOf(markers, '+mapType')[0] ?? valuesOf(markers, '+structType')[0],
    }).filter(([, value]) => value !== undefined),
  );
}

function initialOf(markers: readonly string[]): unknown {
  const [text] = valuesOf(markers, '+default');
  return text === undefined ? undefined : JSON.parse(text);
}

function valuesOf(markers: readonly string[], key: string): readonly string[] {
  return markers.filter((marker) => marker.startsWith(`${key}=`)).map((marker) => marker.slice(key.length + 1));
}
