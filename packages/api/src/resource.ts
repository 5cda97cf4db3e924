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
/** Reads the fields that a field selector may ask for, by label. */
export type FieldLabels<T extends KubeObject = KubeObject> = Readonly<Record<string, FieldValue<T>>>;

/**
 * A part of an object that has an endpoint of its own: what is seen there, and how a write there changes the object. What is
 * seen has the shape `type`, which may be another kind than the object's, such as Scale.
 */
export interface Part {
  /** Whether the writer gets no entry in `managedFields`. Kubernetes records none for a binding. */
  readonly isUnmanaged?: boolean;
  /** Whether an update without a resourceVersion replaces whatever is there. Default: as the resource's strategy says. */
  readonly allowUnconditionalUpdate?: boolean;
  /** Returns the object as readers get it and patches change it. */
  view(stored: KubeObject): KubeObject;
  /** Returns the object as patches change it, for a part that can be written while it can't be read. Default: `view`. */
  readonly draft?: (stored: KubeObject) => KubeObject;
  /**
   * The object with what the writer sent. The rules of the part's strategy come after.
   * @throws ApiError when the object can't take it.
   */
  merged(sent: KubeObject, stored: KubeObject, now: string): KubeObject;
  /** For a part of another kind than the object: returns the fields of the object that an applied configuration of the part names. */
  readonly appliedFields?: (configuration: unknown) => object;
  /** Which rules a write here passes: those of the whole object, of its status, none but `merged`, or the part's own. */
  readonly rules: 'object' | 'status' | 'none' | PartRules;
}

/** Rules that hold at one endpoint only. */
export interface PartRules {
  /** Paths of the fields that a write to this endpoint leaves unchanged. The writer does not become their owner. */
  readonly keeps: readonly (readonly string[])[];
  /** The object as it is to be stored; what `keeps` names comes from `old`. `now` is RFC 3339. */
  prepare(object: KubeObject, old: KubeObject, now: string): KubeObject;
  /** All problems of the prepared object. */
  validate(object: KubeObject, old: KubeObject): readonly FieldError[];
}

/** Part of a resource with a URL of its own. `responseKind` may lie in another group: pods/eviction speaks policy/v1. */
export interface Subresource {
  readonly name: string;
  readonly responseKind: GroupVersionKind;
  readonly verbs: readonly Verb[];
  /** The model of the body; absent where the body is no object, as for logs. */
  readonly model?: Model;
  /** The columns of an answer that has another kind than the resource. Default: name and age. */
  readonly columns?: readonly Column[];
  /** Absent where a server does more than write the object, as for logs and evictions. */
  readonly part?: Part;
}

/** The steps of a kind between decoding and validation, and at its deletion. */
export interface Strategy<T extends KubeObject = KubeObject> {
  /** An update without a resourceVersion replaces whatever is there. */
  readonly allowUnconditionalUpdate: boolean;
  /** An update of an absent object creates it. */
  readonly allowCreateOnUpdate: boolean;
  /** Objects vanish this long after their last write. */
  readonly ttlSeconds: number | undefined;
  /** The fate of an object's dependents at a delete that names no propagation policy. `none`: no policy has an effect. */
  readonly dependents: 'deleted' | 'orphaned' | 'none';
  /** The answer to a delete that leaves nothing behind. Typed clients expect the one that Kubernetes gives. */
  readonly deleteAnswer: 'status' | 'object';
  /** Warnings for the caller of a delete. */
  deleteWarnings?(options: DeleteOptions): readonly string[];
  /** Fills in the fields whose default is the time of the write. `now` is RFC 3339. */
  defaultTimes?(object: T, now: string): T;
  /** Clears what clients may not set and sets generation 1 where the resource counts generations. */
  prepareForCreate(object: T): T;
  /** A write to the main endpoint: status stays the old one, generation rises when the spec changed. */
  prepareForUpdate(object: T, old: T): T;
  /** A write to the status endpoint: everything but status and parts of metadata stays the old one. `now` is RFC 3339. */
  prepareForStatusUpdate(object: T, old: T, now: string): T;
  /**
   * How long an object lives on after a delete, in seconds; `undefined` means that deletes are immediate.
   * `requestedSeconds` is what DeleteOptions ask for.
   */
  gracePeriodSeconds(object: T, requestedSeconds: number | undefined): number | undefined;
  /** The object after its first delete, if finalizers or a grace period still keep it; `now` is RFC 3339. */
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
  /** Value of each field label that selectors may name, `metadata.name` and `metadata.namespace` included. */
  readonly fieldSelectors: FieldLabels<T>;
  /** All kinds in which it is served, the storage version first. */
  readonly versions: readonly Kind[];
  defaults(object: T): T;
  /** All problems of a new object, metadata included. */
  validate(object: T): readonly FieldError[];
  /** All problems of a write over `old`, immutable fields included. */
  validateUpdate(object: T, old: T): readonly FieldError[];
  /** All problems of a write to the status endpoint. */
  validateStatusUpdate(object: T, old: T): readonly FieldError[];
  /** Warnings for the writer of an object, such as that nothing acts on it yet. `old` is absent for a new object. */
  warnings(object: T, old: T | undefined): readonly string[];
  readonly strategy: Strategy<T>;
}
