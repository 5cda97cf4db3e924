/**
 * Types for the schemas of API objects. A schema is plain data that is used by decoding (including strict mode),
 * OpenAPI generation and strategic merge patch. The schemas of built-in kinds are built in `model-of.ts`.
 *
 * A *model* is a named object type with fields. A *field* is a schema plus properties of its use in the model, such as
 * whether it is required and its patch strategy. Rules about values, such as ranges or name formats, are deliberately
 * left to validation, because clients depend on the wording and order of those errors.
 */

declare const decoded: unique symbol;

/** Attaches the TypeScript type of the decoded values to a schema. The property does not exist at run time. */
interface Decodes<T> {
  readonly [decoded]?: T;
}

/**
 * The types of leaf values. `quantity` and `intOrString` accept a string or a number, and `raw` accepts any JSON value.
 */
export type ScalarType =
  | 'string'
  | 'bytes'
  | 'boolean'
  | 'int32'
  | 'int64'
  | 'double'
  | 'quantity'
  | 'intOrString'
  | 'time'
  | 'microTime'
  | 'duration'
  | 'raw';

export interface ScalarSchema<T> extends Decodes<T> {
  readonly type: ScalarType;
}
export interface ListSchema<T> extends Decodes<T> {
  readonly type: 'list';
  readonly items: Schema;
  /** The merge strategy of the items, if they are lists or maps themselves. */
  readonly merging?: Merging;
}
export interface MapSchema<T> extends Decodes<T> {
  readonly type: 'map';
  readonly values: Schema;
  /** The merge strategy of the values, if they are lists or maps themselves. */
  readonly merging?: Merging;
}
type Words = Readonly<Record<string, unknown>>;

/** A schema that can be rendered on demand in OpenAPI v2 or v3 format. */
export interface PublishedSchema {
  v2(): Words;
  v3(): Words;
}

/** The schema of a named object type. `name` is the OpenAPI model name, such as `io.k8s.api.core.v1.Pod`. */
export interface Model<T = unknown> extends Decodes<T> {
  readonly type: 'model';
  readonly name: string;
  /** The documentation of the model. Absent if it is loaded separately, when an OpenAPI document is built. */
  readonly description?: string;
  readonly fields: Readonly<Record<string, Field>>;
  /**
   * Whether server-side apply treats the whole object as one value with one owner (`x-kubernetes-map-type: atomic`).
   */
  readonly atomic: boolean;
  /** The schema of additional fields that are not listed in `fields`. The decoder of a built-in kind ignores it. */
  readonly others?: Schema | undefined;
  /** The schema to publish in OpenAPI, if it is more detailed than `fields`. Only custom resources set this. */
  readonly published?: PublishedSchema;
}
export type Schema<T = unknown> = ScalarSchema<T> | ListSchema<T> | MapSchema<T> | Model<T>;

/**
 * The merge strategy of a list, map or struct. Strategic merge patch uses the `patch…` properties, and server-side
 * apply uses the others.
 */
export interface Merging {
  readonly patchStrategy?: 'merge' | 'replace' | 'retainKeys' | 'merge,retainKeys';
  readonly patchMergeKey?: string;
  readonly listType?: 'atomic' | 'set' | 'map';
  readonly mapKeys?: readonly string[];
  /** Whether server-side apply replaces a map or struct as a whole (`atomic`) or merges it key by key (`granular`). */
  readonly mapType?: 'atomic' | 'granular';
}

export interface Field {
  readonly schema: Schema;
  /** The documentation of the field. Absent if it is loaded separately, when an OpenAPI document is built. */
  readonly description?: string;
  /**
   * Whether OpenAPI marks the field as required. As in Kubernetes, a missing required scalar, list or map decodes to
   * its zero value.
   */
  readonly required: boolean;
  /**
   * Whether a missing field decodes to its zero value even if OpenAPI does not require it. For example, a non-pointer
   * Go struct decodes to `{}`.
   */
  readonly filled: boolean;
  /** The value that Go's encoder writes for an unset field; undefined if it omits the field. */
  readonly unset?: unknown;
  /** Whether the field's zero value is equivalent to its absence. If so, the decoder drops a zero value. */
  readonly isLeftOutEmpty?: boolean;
  /** Whether the decoder keeps an empty list, because it has a different meaning from an absent list. */
  readonly keepsEmpty?: boolean;
  readonly merging: Merging;
  /**
   * The default value of the field. It is used to identify a list item that omits this field, if the field is one of
   * the list's merge keys.
   */
  readonly initial?: unknown;
}

/**
 * The schema of untyped values. When such values are merged, objects are merged key by key at any depth, and all other
 * values are replaced as a whole.
 */
export const anything: Schema = {
  type: 'map',
  get values() {
    return anything;
  },
};

/** The schema of a value that must be an object, but whose fields are untyped. */
export const anyObject: Schema = { type: 'map', values: anything };
