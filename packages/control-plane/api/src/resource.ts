/**
 * A resource: what is stored, whatever versions it is served in. autoscaling/v1 and v2 are two kinds of one resource, with one
 * place in the store and one watch cache; so are the two Event APIs.
 *
 * All functions here work on the stored shape. Objects are immutable: every function that changes one returns a new one. A
 * function that is not here does not depend on the resource (see object-rules.ts for metadata, which all share).
 */
import type { FieldError } from './field-error.ts';
import type { Column, GroupVersionKind, Kind } from './kind.ts';
import type { DeleteOptions, KubeObject } from './object.ts';
import type { Model } from './schema/schema.ts';

export type Verb = 'create' | 'delete' | 'deletecollection' | 'get' | 'list' | 'patch' | 'update' | 'watch';

/** Declared as a method, so that TypeScript accepts a specific kind wherever any kind is expected. */
type FieldValue<T> = { value(object: T): string }['value'];
/** Field selector label → its accessor. */
export type FieldLabels<T extends KubeObject = KubeObject> = Readonly<Record<string, FieldValue<T>>>;

/**
 * A subresource that reads and writes part of its object. Its representation has the shape `type`, which may be another
 * kind, such as Scale.
 */
export interface Part {
  /** Whether the writer gets no entry in `managedFields`. Kubernetes records none for a binding. */
  readonly isUnmanaged?: boolean;
  /** Whether an update without a resourceVersion is allowed. Default: that of the resource's strategy. */
  readonly allowUnconditionalUpdate?: boolean;
  /** Returns the representation that clients read and patch. */
  view(stored: KubeObject): KubeObject;
  /** Returns the representation to patch, for a write-only subresource. Default: `view`. */
  readonly draft?: (stored: KubeObject) => KubeObject;
  /**
   * Merges the request body into the stored object, before the strategy runs.
   * @throws ApiError if the change is not allowed.
   */
  merged(sent: KubeObject, stored: KubeObject, now: string): KubeObject;
  /** For a subresource of another kind: maps an applied configuration to the fields of the parent object. */
  readonly appliedFields?: (configuration: unknown) => object;
  /**
   * The strategy and validation that a write goes through: the object's, its status', none, or the subresource's own.
   */
  readonly rules: 'object' | 'status' | 'none' | PartRules;
}

/** Rules that hold at one endpoint only. */
export interface PartRules {
  /** Paths of fields that a write to this endpoint leaves unchanged, and that its writer does not come to own. Default: none. */
  readonly keeps?: readonly (readonly string[])[];
  /** The object as it is to be stored; what `keeps` names comes from `old`. `now` is RFC 3339. */
  prepare(object: KubeObject, old: KubeObject, now: string): KubeObject;
  /** All problems of the prepared object. */
  validate(object: KubeObject, old: KubeObject): readonly FieldError[];
}

/** A subresource. `responseKind` may be in another group: pods/eviction uses policy/v1. */
export interface Subresource {
  readonly name: string;
  readonly responseKind: GroupVersionKind;
  readonly verbs: readonly Verb[];
  /** The model of the body; absent if the body is not an object, as for logs. */
  readonly model?: Model;
  /** The table columns for a response of another kind than the resource. Default: name and age. */
  readonly columns?: readonly Column[];
  /** Absent if the server does more than write the object, as for logs and evictions. */
  readonly part?: Part;
}

/** A kind's hooks between decoding and validation, and on deletion. */
export interface Strategy<T extends KubeObject = KubeObject> {
  /** Whether an update without a resourceVersion is allowed. */
  readonly allowUnconditionalUpdate: boolean;
  /** An update of an absent object creates it. */
  readonly allowCreateOnUpdate: boolean;
  /** Paths beside `spec` that a write to the status leaves unchanged. The writer does not become their owner. */
  readonly statusKeeps?: readonly (readonly string[])[];
  /** Whether a write to the status takes over the fields of `spec` that it tries to change. */
  readonly statusOwnsSpec?: boolean;
  /** As `statusKeeps` for a write to the object, beside `status`. */
  readonly updateKeeps?: readonly (readonly string[])[];
  /** Objects expire this long after their last write. */
  readonly ttlSeconds: number | undefined;
  /** The default propagation policy of a delete. With `none`, every policy is ignored. */
  readonly dependents: 'deleted' | 'orphaned' | 'none';
  /** The response to a delete that removes the object. Typed clients expect the same as from Kubernetes. */
  readonly deleteAnswer: 'status' | 'object';
  /** Warnings about a new object, for what `prepareForCreate` is going to change. */
  preparationWarnings?(object: T): readonly string[];
  /** Warnings for the caller of a delete. */
  deleteWarnings?(options: DeleteOptions): readonly string[];
  /** Fills in the fields whose default is the time of the write. `now` is RFC 3339. */
  defaultTimes?(object: T, now: string): T;
  /** Clears what clients may not set, and sets generation to 1 if the resource has one. */
  prepareForCreate(object: T): T;
  /** An update of the main resource: keeps the old status, and increments generation if the spec changed. */
  prepareForUpdate(object: T, old: T): T;
  /** An update of the status subresource: keeps everything but status and parts of metadata. `now` is RFC 3339. */
  prepareForStatusUpdate(object: T, old: T, now: string): T;
  /**
   * The grace period of a delete, in seconds; `undefined` means immediate deletion. `requestedSeconds` comes from
   * DeleteOptions.
   */
  gracePeriodSeconds(object: T, requestedSeconds: number | undefined): number | undefined;
  /** Prepares an object that becomes terminating because of finalizers or a grace period. `now` is RFC 3339. */
  prepareForDelete(object: T, now: string): T;
}

export interface Resource<T extends KubeObject = KubeObject> {
  /** Group and plural of the storage version; `resource.group` of requests is that of the version they name. */
  readonly group: string;
  readonly plural: string;
  readonly singular: string;
  readonly shortNames: readonly string[];
  readonly categories: readonly string[];
  readonly namespaced: boolean;
  readonly verbs: readonly Verb[];
  /** Kubernetes' own key layout, ending with a slash, e.g. `/registry/minions/`. */
  readonly storagePrefix: string;
  readonly subresources: readonly Subresource[];
  /** The supported field selector labels, including `metadata.name` and `metadata.namespace`. */
  readonly fieldSelectors: FieldLabels<T>;
  /** All kinds in which it is served, the storage version first. */
  readonly versions: readonly Kind[];
  defaults(object: T): T;
  /** The part of `defaults` that concerns status and metadata. A write to the status subresource gets these alone. */
  statusDefaults(object: T): T;
  /** Validates a new object, including its metadata. */
  validate(object: T): readonly FieldError[];
  /** Validates an update, including immutable fields. */
  validateUpdate(object: T, old: T): readonly FieldError[];
  /** Validates a status update. */
  validateStatusUpdate(object: T, old: T): readonly FieldError[];
  /** Warnings for the client. `old` is absent on create. */
  warnings(object: T, old: T | undefined): readonly string[];
  readonly strategy: Strategy<T>;
}
