/**
 * Defines `Kind`, which describes one served API version of a resource, and thus the form that its objects have on the
 * wire. A Kind has only data and functions and no state, so the Kind of a custom resource can be built at run time in
 * the same form. Discovery, OpenAPI, tables and patches are all derived from the Kind. Storage and validation are
 * defined by its `resource`, which all versions share.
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
export type Cell = string | number | bigint | boolean | null;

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
 * Converts custom resources to and from their stored form. A custom resource is validated in the request's version, and
 * an existing object may be stored in any version that was once the storage version.
 */
export interface Conversion {
  /**
   * The CRD's conversion strategy. `None` changes only `apiVersion`, and prunes the fields that the target version does
   * not define.
   */
  readonly strategy: 'None' | 'Webhook';
  /** Converts a list of objects to the version of `kind`, all in one call. */
  served(objects: readonly KubeObject[], kind: Kind): Awaitable<readonly KubeObject[]>;
  /** Converts an object to the storage version. */
  stored(object: KubeObject): Awaitable<KubeObject>;
  /** Prunes and defaults a stored object according to the current CRD. */
  read(object: KubeObject): KubeObject;
  /**
   * Converts an object to the version of `kind` synchronously. If the CRD uses a conversion webhook, this must be
   * called inside `during`.
   * @throws ApiError if the webhook failed
   */
  now(object: KubeObject, kind: Kind): KubeObject;
  /**
   * Runs a synchronous function that calls `now`. Whenever `now` needs a webhook conversion, the webhook is called and
   * the function is run again.
   */
  during<T>(compute: () => T): Awaitable<T>;
}

/**
 * One served API version of a resource, whose objects have the type `T`. `Stored` is the type in which the objects are
 * stored, which is `T` itself for the storage version.
 */
export interface Kind<T extends KubeObject = KubeObject, Stored extends KubeObject = T> extends GroupVersionKind {
  /** The `apiVersion` of the objects, such as `apps/v1`, or `v1` for the core group. */
  readonly apiVersion: string;
  readonly listKind: string;
  /** The resource name in URLs, such as `pods`. */
  readonly plural: string;
  readonly namespaced: boolean;
  /** The fields of an object and their types. Patching, managed fields and OpenAPI are all based on this model. */
  readonly model: Model<T>;
  readonly codec: Codec<T>;
  readonly columns: readonly Column<T>[];
  /**
   * Maps this version's field selector labels to the resource's labels. It is needed only if the version has different
   * field names than the stored form.
   */
  readonly fieldLabels?: Readonly<Record<string, string>> | undefined;
  /** The deprecation warning that is sent with each response. */
  readonly deprecation: string | undefined;
  readonly resource: Resource<Stored>;
  /**
   * Converts an object to its stored form. The conversion is lossless in both directions, because fields that one
   * version lacks are kept in annotations.
   */
  toStored(object: T): Stored;
  fromStored(object: Stored): T;
  /**
   * Additional validation that applies only to writes in this API version, on top of the resource's validation. `old`
   * is undefined on create.
   */
  validateVersion?(object: Stored, old: Stored | undefined): readonly FieldError[];
  /**
   * The version conversion of a custom resource. It is absent for built-in kinds, which are validated in their stored
   * form.
   */
  readonly conversion?: Conversion;
}
