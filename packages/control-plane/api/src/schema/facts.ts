/**
 * Provides the "facts" about Kubernetes structs from `facts/fields.tsv`: the JSON name, type, protobuf number and merge
 * strategy of each field. They are parsed on first use. `scripts/write-fields.js` generates the data and documents its
 * format.
 */
import { fields as texts, publishedNames } from '../../gen/fields.js';
import type { Merging } from './schema.ts';

/** Identifies a Go struct by its name and its package (`section`), such as `rbac/v1`. */
export interface StructName {
  readonly section: string;
  readonly name: string;
}

export interface FieldFacts {
  /**
   * The JSON name of the field. Empty for an inline struct, whose fields appear directly in the parent's JSON but form
   * a separate message in protobuf.
   */
  readonly name: string;
  /** The type of the field, such as `string` or `[]core/v1.Container`. */
  readonly type: string;
  /** The protobuf field number, or 0 if the field is not encoded in protobuf. */
  readonly number: number;
  readonly required: boolean;
  readonly filled: boolean;
  /** Whether the field is a pointer in Go, so that an absent value differs from the zero value. */
  readonly isPointer: boolean;
  /** Whether Go's JSON encoder omits the field when it is empty (`omitempty`). */
  readonly isOmittable: boolean;
  /**
   * Whether Go's JSON encoder also omits the field when it is an empty struct (`omitzero`), which `omitempty` alone
   * does not do.
   */
  readonly isOmittableStruct: boolean;
  readonly merging: Merging;
  /**
   * The default value from the field's `+default` marker. Undefined if there is no marker, or if the marker refers to a
   * Go constant.
   */
  readonly initial: unknown;
}

export interface StructFacts {
  readonly atomic: boolean;
  readonly fields: readonly FieldFacts[];
}

/** Returns the name of a struct in OpenAPI documents, such as `io.k8s.api.core.v1.Pod`. */
export function publishedName({ section, name }: StructName): string {
  return `${publishedNames[section]}${name}`;
}

/** Splits a qualified struct name such as `core/v1.Pod` into its section and name. */
export function splitStructName(type: string): StructName {
  const dot = type.indexOf('.');
  return { section: type.slice(0, dot), name: type.slice(dot + 1) };
}

/** The names of all sections (Go packages, such as `core/v1`), in the order of the field table. */
export const sections: readonly string[] = Object.keys(texts);

export function hasStruct({ section, name }: StructName): boolean {
  const structs = Object.hasOwn(texts, section) ? texts[section] : undefined;
  return structs !== undefined && Object.hasOwn(structs, name);
}

/**
 * Returns the parsed field table of a struct.
 * @throws Error if the struct is unknown.
 */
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
  // The values of markers such as `+listType` are not validated here. A test checks that every marker in the field
  // table has a value that `Merging` allows.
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
