/**
 * The schema of the objects: plain data that decoding (with its strict mode), OpenAPI, and strategic merge patches interpret. Those of
 * built-in kinds are made from the facts (`model-of.ts`).
 *
 * A *model* is a named object with fields; a *field* is a schema with what the position adds (required, patch strategy). Deliberately not
 * here: value rules such as ranges or name formats; those are validation, because their messages and order are part of the wire.
 */

declare const decoded: unique symbol;

/** Carries the TypeScript type of decoded values; exists in types only. */
interface Decodes<T> {
  readonly [decoded]?: T;
}

/** Leaves. `quantity` and `intOrString` accept a string or a number on the wire; `raw` accepts any JSON. */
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
  /** How items merge that are lists or maps themselves. */
  readonly merging?: Merging;
}
export interface MapSchema<T> extends Decodes<T> {
  readonly type: 'map';
  readonly values: Schema;
  /** How values merge that are lists or maps themselves. */
  readonly merging?: Merging;
}
type Words = Readonly<Record<string, unknown>>;

/** A schema in the words of both versions of OpenAPI, made when it is asked for. */
export interface PublishedSchema {
  v2(): Words;
  v3(): Words;
}

/** A named object. `name` is the OpenAPI model name, e.g. `io.k8s.api.core.v1.Pod`. */
export interface Model<T = unknown> extends Decodes<T> {
  readonly type: 'model';
  readonly name: string;
  /** Absent if the description is loaded lazily, for OpenAPI only. */
  readonly description?: string;
  readonly fields: Readonly<Record<string, Field>>;
  /** The whole object has one owner in server-side apply (`x-kubernetes-map-type: atomic`). */
  readonly atomic: boolean;
  /** The schema of fields that `fields` does not name. Only custom resources have it. */
  readonly others?: Schema | undefined;
  /** The OpenAPI schema, if it has more detail than `fields`. Only custom resources have it. */
  readonly published?: PublishedSchema;
}
export type Schema<T = unknown> = ScalarSchema<T> | ListSchema<T> | MapSchema<T> | Model<T>;

/** How lists and structs merge: in strategic merge patch (`patch…`) and in server-side apply (`listType`, `mapKeys`). */
export interface Merging {
  readonly patchStrategy?: 'merge' | 'replace' | 'retainKeys' | 'merge,retainKeys';
  readonly patchMergeKey?: string;
  readonly listType?: 'atomic' | 'set' | 'map';
  readonly mapKeys?: readonly string[];
  /** For maps and structs: an atomic one is replaced as a whole by server-side apply. */
  readonly mapType?: 'atomic' | 'granular';
}

export interface Field {
  readonly schema: Schema;
  /** Same as a model's `description`. */
  readonly description?: string;
  /** Required in OpenAPI. A required scalar, list or map that is absent decodes to its zero value, as in Kubernetes' own decoder. */
  readonly required: boolean;
  /** Decodes to its zero value when absent, an object to `{}` (Kubernetes' embedded structs), though OpenAPI does not require it. */
  readonly filled: boolean;
  /** The value that Go's encoder writes for an unset field; undefined if it omits the field. */
  readonly unset?: unknown;
  /** Whether the field's zero value means the same as its absence: both are decoded as absent. */
  readonly isLeftOutEmpty?: boolean;
  /** Whether an empty list is kept, because it means something else than an absent one. */
  readonly keepsEmpty?: boolean;
  readonly merging: Merging;
  /** The default of a list's key field. */
  readonly initial?: unknown;
}

/** The TypeScript type of a schema's decoded values. */
export type TypeOf<S> = S extends Schema<infer T> ? T : never;

/** The schema of untyped values. Objects are granular at any depth; every other value is atomic. */
export const anything: Schema = {
  type: 'map',
  get values() {
    return anything;
  },
};
