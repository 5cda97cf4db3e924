/**
 * A kind: one served version of a resource, the shape that objects have on the wire. Data and functions, no state, so
 * that a custom resource is the same row made at run time. Discovery, OpenAPI, tables and patches follow from the row;
 * how objects are stored and what is allowed is defined by its `resource`, which all its versions share.
 */
import type { Codec } from './schema/codec.ts';
import type { FieldError } from './field-error.ts';
import type { KubeObject } from './object.ts';
import type { Resource } from './resource.ts';
import type { Model } from './schema/schema.ts';

export interface GroupVersionKind {
  readonly group: string;
  readonly version: string;
  readonly kind: string;
}
export interface GroupVersionResource {
  readonly group: string;
  readonly version: string;
  readonly resource: string;
}

export interface CellContext {
  readonly nowMs: number;
}
export type Cell = string | number | boolean | null;

/** A column of `kubectl get`. Columns with a nonzero priority are shown only with `-o wide`. */
export interface Column<T extends KubeObject = KubeObject> {
  readonly name: string;
  readonly type: 'string' | 'integer' | 'number' | 'boolean' | 'date';
  readonly format: string;
  readonly description: string;
  readonly priority: number;
  cell(object: T, context: CellContext): Cell;
}

type Awaitable<T> = T | Promise<T>;

/**
 * Converts custom resources from and to their stored form. They are validated in the request's version, and may be
 * stored in any version that was once the storage version.
 */
export interface Conversion {
  /** The strategy `None` changes only `apiVersion`, and prunes the fields that the other version does not define. */
  readonly strategy: 'None' | 'Webhook';
  /** Converts objects to a kind's version, a whole list in one call. */
  served(objects: readonly KubeObject[], kind: Kind): Awaitable<readonly KubeObject[]>;
  /** Converts an object to the storage version. */
  stored(object: KubeObject): Awaitable<KubeObject>;
  /** Prunes and defaults a stored object by the current definition. */
  read(object: KubeObject): KubeObject;
  /**
   * Converts synchronously. With a webhook, the caller must run inside `during`.
   * @throws ApiError if the webhook failed.
   */
  now(object: KubeObject, kind: Kind): KubeObject;
  /** Runs a function that calls `now`, and reruns it after each webhook conversion. */
  during<T>(compute: () => T): Awaitable<T>;
}

/** `Stored` is the shape in which the resource is stored: `T` itself for the storage version. */
export interface Kind<T extends KubeObject = KubeObject, Stored extends KubeObject = T> extends GroupVersionKind {
  /** `apps/v1`, or `v1` for the core group. */
  readonly apiVersion: string;
  readonly listKind: string;
  /** The resource name in URLs, such as `pods`. */
  readonly plural: string;
  readonly namespaced: boolean;
  /** The fields of an object and their types. Patches, managed fields and OpenAPI follow the model. */
  readonly model: Model<T>;
  readonly codec: Codec<T>;
  readonly columns: readonly Column<T>[];
  /** For a version with its own field names: field selector label → the resource's label for that field. */
  readonly fieldLabels?: Readonly<Record<string, string>> | undefined;
  /** The deprecation warning that is sent with each response. */
  readonly deprecation: string | undefined;
  readonly resource: Resource<Stored>;
  /** The conversion is lossless in both directions: fields that a version lacks are kept in annotations. */
  toStored(object: T): Stored;
  fromStored(object: Stored): T;
  /** Rules that hold only for writes in this version, besides those of the resource. `old` is absent on create. */
  validateVersion?(object: Stored, old: Stored | undefined): readonly FieldError[];
  /** Absent for built-in kinds, which are validated in their stored form. */
  readonly conversion?: Conversion;
}
