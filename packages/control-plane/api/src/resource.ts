/**
 * Defines `Resource`, a collection of stored objects, independent of the API versions in which it is served. For
 * example, the HorizontalPodAutoscalers of autoscaling/v1 and v2 are one resource, with one storage prefix and one
 * watch cache. The same holds for the two Event APIs.
 *
 * All functions of a resource work on the storage version. Objects are immutable, so a function that changes an object
 * returns a new one. Logic that is the same for all resources, such as the metadata rules in object-rules.ts, is not
 * part of this interface.
 */
import type { FieldError } from './field-error.ts';
import type { Column, GroupVersionKind, Kind } from './kind.ts';
import type { DeleteOptions, KubeObject } from './object.ts';
import type { Model } from './schema/schema.ts';

export type Verb = 'create' | 'delete' | 'deletecollection' | 'get' | 'list' | 'patch' | 'update' | 'watch';

/**
 * A function that returns the value of a selectable field. It is declared as a method because method parameters are
 * bivariant, so TypeScript accepts a specific kind where any kind is expected.
 */
type FieldValue<T> = { value(object: T): string }['value'];
/** Maps each field selector label to the function that reads the field from an object. */
export type FieldLabels<T extends KubeObject = KubeObject> = Readonly<Record<string, FieldValue<T>>>;

/**
 * The behavior of a subresource that reads and writes a part of its parent object. Clients may see that part as another
 * kind, such as Scale.
 */
export interface Part {
  /**
   * If true, a write adds no entry to `managedFields`. For example, Kubernetes records no field manager for a binding.
   */
  readonly isUnmanaged?: boolean;
  /** Whether an update without a resourceVersion is allowed. Default: the setting in the resource's strategy. */
  readonly allowUnconditionalUpdate?: boolean;
  /** Returns the representation that clients read and patch. */
  view(stored: KubeObject): KubeObject;
  /** Returns the representation that a patch is applied to, for a write-only subresource. Default: `view`. */
  readonly draft?: (stored: KubeObject) => KubeObject;
  /**
   * Merges the request body into the stored object, before the hooks of the kind's `Strategy` run.
   * @throws ApiError if the change is not allowed.
   */
  merged(sent: KubeObject, stored: KubeObject, now: string): KubeObject;
  /**
   * Converts the body of a server-side apply to the corresponding fields of the parent object. It is for a subresource
   * whose kind differs from its parent's, such as Scale.
   */
  readonly appliedFields?: (configuration: unknown) => object;
  /**
   * Selects the strategy and validation for a write: those of an object update, those of a status update, none, or
   * custom `PartRules`.
   */
  readonly rules: 'object' | 'status' | 'none' | PartRules;
}

/** The preparation and validation rules that are specific to one subresource. */
export interface PartRules {
  /**
   * Paths of the fields that a write to this subresource cannot change. The writer does not become their field manager.
   * Default: none.
   */
  readonly keeps?: readonly (readonly string[])[];
  /**
   * Returns the object to store, with the fields listed in `keeps` taken from `old`. `now` is an RFC 3339 timestamp.
   */
  prepare(object: KubeObject, old: KubeObject, now: string): KubeObject;
  /** Validates the prepared object and returns all errors. */
  validate(object: KubeObject, old: KubeObject): readonly FieldError[];
}

/**
 * A subresource, such as pods/status. `responseKind` may be in a different API group from the parent: pods/eviction
 * uses policy/v1.
 */
export interface Subresource {
  readonly name: string;
  readonly responseKind: GroupVersionKind;
  readonly verbs: readonly Verb[];
  /** The model of the body; absent if the body is not an object, as for logs. */
  readonly model?: Model;
  /** The table columns, used if the subresource returns a different kind from its parent. Default: name and age. */
  readonly columns?: readonly Column[];
  /**
   * How the subresource reads and writes its parent object. Absent if the API server has a dedicated handler for it, as
   * for logs and evictions.
   */
  readonly part?: Part;
}

/**
 * The settings and hooks that customize create, update and delete for a kind. On a write, the hooks run after decoding
 * and before validation.
 */
export interface Strategy<T extends KubeObject = KubeObject> {
  /** Whether an update without a resourceVersion is allowed. */
  readonly allowUnconditionalUpdate: boolean;
  /** Whether an update of an object that does not exist creates the object. */
  readonly allowCreateOnUpdate: boolean;
  /**
   * Paths of fields, in addition to `spec`, that a status update cannot change. The writer does not become their field
   * manager.
   */
  readonly statusKeeps?: readonly (readonly string[])[];
  /**
   * Paths of fields, in addition to `status`, that an update of the main resource cannot change. The writer does not
   * become their field manager.
   */
  readonly updateKeeps?: readonly (readonly string[])[];
  /** Seconds after its last write at which an object expires. Undefined if objects do not expire. */
  readonly ttlSeconds: number | undefined;
  /**
   * What happens to dependents by default when an object is deleted. With `none`, the propagation policy of the request
   * is ignored.
   */
  readonly dependents: 'deleted' | 'orphaned' | 'none';
  /**
   * Whether a completed delete returns a Status or the deleted object. This must match Kubernetes, because typed
   * clients decode the response.
   */
  readonly deleteAnswer: 'status' | 'object';
  /** Returns warnings about the changes that `prepareForCreate` is about to make to a new object. */
  preparationWarnings?(object: T): readonly string[];
  /** Returns the warnings for the client of a delete request. */
  deleteWarnings?(options: DeleteOptions): readonly string[];
  /** Fills in the fields whose default is the time of the write. `now` is RFC 3339. */
  defaultTimes?(object: T, now: string): T;
  /**
   * Removes the fields whose feature gate is off. `prepareForCreate` and `prepareForUpdate` begin with this step. It
   * therefore runs after `managedFields` are computed, so a client that sent a dropped field is still recorded as its
   * manager, as in Kubernetes.
   */
  dropDisabledFields(object: T): T;
  /**
   * Prepares a new object: clears the fields that clients may not set, and sets `metadata.generation` to 1 if the
   * resource uses it.
   */
  prepareForCreate(object: T): T;
  /**
   * Prepares an update of the main resource: keeps the old status, and increments `metadata.generation` if the spec
   * changed.
   */
  prepareForUpdate(object: T, old: T, now: string): T;
  /**
   * Prepares a status update: discards all changes except those to the status and to parts of the metadata. `now` is an
   * RFC 3339 timestamp.
   */
  prepareForStatusUpdate(object: T, old: T, now: string): T;
  /**
   * Returns the grace period of a delete in seconds, or undefined for immediate deletion. `requestedSeconds` comes from
   * the DeleteOptions.
   */
  gracePeriodSeconds(object: T, requestedSeconds: number | undefined): number | undefined;
  /** Prepares an object that becomes terminating because of finalizers or a grace period. `now` is RFC 3339. */
  prepareForDelete(object: T, now: string): T;
}

export interface Resource<T extends KubeObject = KubeObject> {
  /**
   * The API group of the storage version. A request may name a different group if the resource is served in several, as
   * Events are.
   */
  readonly group: string;
  readonly plural: string;
  readonly singular: string;
  readonly shortNames: readonly string[];
  readonly categories: readonly string[];
  readonly namespaced: boolean;
  readonly verbs: readonly Verb[];
  /**
   * The key prefix of the objects in the store, with a trailing slash. It is the same as in Kubernetes, for example
   * `/registry/minions/` for nodes.
   */
  readonly storagePrefix: string;
  readonly subresources: readonly Subresource[];
  /** The supported field selector labels, including `metadata.name` and `metadata.namespace`. */
  readonly fieldSelectors: FieldLabels<T>;
  /** The served versions of the resource. The storage version comes first. */
  readonly versions: readonly Kind[];
  defaults(object: T): T;
  /** Applies only the defaults of the status and metadata. A status update calls this instead of `defaults`. */
  statusDefaults(object: T): T;
  /** Validates a new object, including its metadata. */
  validate(object: T): readonly FieldError[];
  /** Validates an update, including immutable fields. */
  validateUpdate(object: T, old: T): readonly FieldError[];
  /** Validates a status update. */
  validateStatusUpdate(object: T, old: T, now: string): readonly FieldError[];
  /** Returns the warnings for the client that writes the object. `old` is undefined on create. */
  warnings(object: T, old: T | undefined): readonly string[];
  readonly strategy: Strategy<T>;
}
