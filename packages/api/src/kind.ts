/**
 * A kind: one served version of a resource, the shape that objects have on the wire. Data and functions, no state, so
 * that a custom resource is the same row made at run time. Discovery, OpenAPI, tables and patches follow from the row;
 * how objects are stored and what is allowed is defined by its `resource`, which all its versions share.
 */
import type { Codec } from './schema/codec.ts';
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

/** A column of the table that `kubectl get` prints. Those of another priority than 0 show only with `-o wide`. */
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
 * Converts custom resources from and to their stored form. Their rules apply to the version of the request, not to the
 * stored one. They may be stored in any version that was once the storage version.
 */
export interface Conversion {
  /** The strategy `None` changes only the `apiVersion`; fields that the other version does not know are dropped. */
  readonly strategy: 'None' | 'Webhook';
  /** Objects in the version of a kind; one call for a whole list. */
  served(objects: readonly KubeObject[], kind: Kind): Awaitable<readonly KubeObject[]>;
  /** An object as it is to be stored. */
  stored(object: KubeObject): Awaitable<KubeObject>;
  /** A stored object as the present definition knows it: without fields that are gone, with defaults that are new. */
  read(object: KubeObject): KubeObject;
  /**
   * An object in the version of a kind, for code that can't wait. With a webhook, that code must run inside `during`.
   * @throws ApiError when the webhook has failed.
   */
  now(object: KubeObject, kind: Kind): KubeObject;
  /** Runs a function that calls `now`. The function runs again after each conversion that a webhook had to do. */
  during<T>(compute: () => T): Awaitable<T>;
}

/** `Stored` is the shape in which the resource is stored: `T` itself for the storage version. */
export interface Kind<T extends KubeObject = KubeObject, Stored extends KubeObject = T> extends GroupVersionKind {
  /** `apps/v1`, or `v1` for the core group. */
  readonly apiVersion: string;
  readonly listKind: string;
  /** The URL's word, such as `pods`. */
  readonly plural: string;
  readonly namespaced: boolean;
  /** The fields of an object and their types. Patches, managed fields and OpenAPI follow the model. */
  readonly model: Model<T>;
  readonly codec: Codec<T>;
  readonly columns: readonly Column<T>[];
  /** For a version with its own words: each label that its field selectors may name, and the resource's label for that field. */
  readonly fieldLabels?: Readonly<Record<string, string>> | undefined;
  /** A text that tells clients to use another kind. It is sent as a warning with each answer. */
  readonly deprecation: string | undefined;
  readonly resource: Resource<Stored>;
  /** The conversion is lossless in both directions: fields that a version lacks are kept in annotations. */
  toStored(object: T): Stored;
  fromStored(object: Stored): T;
  /** Absent for built-in kinds: their rules know the stored shape. */
  readonly conversion?: Conversion;
}
