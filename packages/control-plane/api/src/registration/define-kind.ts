/**
 * Builds a kind and its resource from a short definition, deriving names, verbs, the storage prefix and common rules. A
 * resource that is served in several versions lists the others in `otherVersions`.
 */
import type { FieldError } from '../field-error.ts';
import { type Codec, compiledCodec } from '../schema/codec.ts';
import type { Column, Kind } from '../kind.ts';
import type { FieldLabels, Part, Resource, Strategy, Subresource, Verb } from '../resource.ts';
import type { KubeObject } from '../object.ts';
import { decode } from '../schema/decode.ts';
import type { Model } from '../schema/schema.ts';
import { ageColumn, nameColumn } from '../columns.ts';
import { withoutDisabledFields } from './disabled-fields.ts';
import { apiVersionOf } from './kind-registry.ts';
import { freshMetadata, metadataFromOld, withMetadata } from '../object-rules.ts';
import {
  finalizerWarnings,
  validateMetadata,
  validateMetadataUpdate,
  type MetadataRules,
  type NameRule,
} from '../validation/metadata.ts';
import { pathSegmentProblems } from '../validation/names.ts';

/**
 * An additional served version of a resource. The kind and plural are those of the storage version, and so is the group
 * by default.
 */
export interface VersionDefinition<T extends KubeObject, Stored extends KubeObject> {
  readonly group?: string;
  readonly version: string;
  readonly model: Model<T>;
  /** The codec that decodes objects of this version. Default: the built-in codec for `model`. */
  readonly codec?: Codec<T>;
  /** Maps this version's field selector labels to those of the storage version. See `Kind`. */
  readonly fieldLabels?: Kind['fieldLabels'];
  toStored(object: T): Stored;
  fromStored(object: Stored): T;
  /** Extra validation for writes through this version. See `Kind`. */
  validateVersion?(object: Stored, old: Stored | undefined): readonly FieldError[];
}

export interface KindDefinition<T extends KubeObject> {
  readonly group: string;
  readonly version: string;
  readonly kind: string;
  readonly plural: string;
  readonly shortNames?: readonly string[];
  readonly categories?: readonly string[];
  readonly namespaced: boolean;
  readonly model: Model<T>;
  /** The codec that decodes objects of the storage version. Default: the built-in codec for `model`. */
  readonly codec?: Codec<T>;
  /**
   * The key prefix of the objects in the store. Default: `/registry/PLURAL/`. Set it if Kubernetes uses a different
   * prefix.
   */
  readonly storagePrefix?: string;
  readonly nameRule: NameRule;
  /**
   * If true, `nameRule` is checked only on create, so an update may set a `generateName` that violates the rule. Status
   * updates never check `nameRule`.
   */
  readonly checksNameOnCreateOnly?: boolean;
  /** Overrides of the metadata validation rules that apply to status updates. */
  readonly statusMetadata?: Partial<MetadataRules>;
  /** Whether finalizer names without a domain prefix are accepted. The client then gets a warning. */
  readonly takesPlainFinalizers?: boolean;
  /** The deprecation warning for clients that use this version. See `Kind`. */
  readonly deprecation?: string;
  /** The API verbs that the resource supports. Default: all eight verbs. */
  readonly verbs?: readonly Verb[];
  /** The subresources other than `status`, which is added automatically if the model has a status field. */
  readonly subresources?: readonly Subresource[];
  /** Whether the `status` subresource is missing although the model has a status, because its feature gate is off. */
  readonly lacksStatusSubresource?: boolean;
  /** The supported field selectors, in addition to `metadata.name` and `metadata.namespace`. */
  readonly fieldSelectors?: FieldLabels<T>;
  /** The kind's table columns. Default: `Name` and `Age`. */
  readonly columns?: readonly Column<T>[];
  readonly otherVersions?: readonly VersionDefinition<KubeObject, T>[];
  defaults?(object: T): T;
  /**
   * Applies defaults to the status and metadata. Unlike `defaults`, it runs on every write, including status updates.
   */
  statusDefaults?(object: T): T;
  /** Validates a new object, except for its metadata, which is validated the same way for all kinds. */
  validate?(object: T): readonly FieldError[];
  /** Validates everything but metadata on update. Default: `validate`. */
  validateUpdate?(object: T, old: T): readonly FieldError[];
  validateStatusUpdate?(object: T, old: T, now: string): readonly FieldError[];
  /** Returns the warnings for the client that writes the object. `old` is undefined on create. */
  warnings?(object: T, old: T | undefined): readonly string[];
  /** Whether an update increments `metadata.generation`. A kind without this function has no generation. */
  raisesGeneration?(object: T, old: T): boolean;
  /** Whether status is kept on create, as when a kubelet registers its node. */
  readonly isCreatedWithStatus?: boolean;
  /**
   * Overrides of the default strategy. The `prepareFor…` hooks run after the metadata and status handling that all
   * kinds share.
   */
  readonly strategy?: Partial<Omit<Strategy<T>, 'dropDisabledFields'>>;
}

const allVerbs: readonly Verb[] = ['create', 'delete', 'deletecollection', 'get', 'list', 'patch', 'update', 'watch'];

type WithStatus = KubeObject & { readonly status?: unknown };

/**
 * Returns `object` with the status of the second argument. An update of the main resource uses this to keep the old
 * status, which only the status subresource may change.
 */
function withStatusOf<T extends KubeObject>(object: T, { status }: WithStatus): T {
  return { ...object, status };
}

/**
 * Returns the old object with the status and metadata of a status update. Changes to the deletion fields are not
 * discarded here, because validation rejects them.
 */
function onlyStatusOf<T extends KubeObject>(object: T, old: T): T {
  return metadataFromOld({ ...withStatusOf(old, object), metadata: object.metadata }, old);
}

/**
 * Returns the initial status of a new object, which has only the fields that Go always serializes, such as
 * `replicas: 0`.
 */
function emptyStatusOf({ fields: { status } }: Model): object {
  return status?.schema.type === 'model' ? (decode(status.schema, {}).object as object) : {};
}

/**
 * The status subresource reads and writes the whole object in the requested version. `prepareForStatusUpdate` then
 * discards changes outside the status and metadata.
 */
const statusPart: Part = { view: (stored) => stored, merged: (sent) => sent, rules: 'status' };

function statusSubresource<T extends KubeObject>(definition: KindDefinition<T>): Subresource[] {
  const { group, version, kind, model, verbs = allVerbs } = definition;
  // A kind that cannot be updated, such as a TokenReview, gets no status subresource. Its status appears only in the
  // response.
  if (!('status' in model.fields) || !verbs.includes('update') || definition.lacksStatusSubresource) return [];
  const responseKind = { group, version, kind };
  return [{ name: 'status', responseKind, verbs: ['get', 'patch', 'update'], model, part: statusPart }];
}

/**
 * Builds the strategy of a kind. Each `prepareFor…` hook runs the steps shared by all kinds first, and then the kind's
 * own hook.
 */
function strategyOf<T extends KubeObject>(definition: KindDefinition<T>): Strategy<T> {
  const { model, strategy = {}, raisesGeneration, isCreatedWithStatus = false } = definition;
  const hasStatus = 'status' in model.fields;
  const firstGeneration = raisesGeneration && 1;
  const withoutDisabled = (object: T, old?: T): T =>
    definition.codec?.isCompiled === false ? object : withoutDisabledFields(model, object, old);
  return {
    allowUnconditionalUpdate: true,
    allowCreateOnUpdate: false,
    ttlSeconds: undefined,
    dependents: 'deleted',
    deleteAnswer: 'status',
    gracePeriodSeconds: () => undefined,
    prepareForDelete: (object) => object,
    ...strategy,
    dropDisabledFields: withoutDisabled,
    prepareForCreate: (object) => {
      const fresh = freshMetadata(withoutDisabled(object), firstGeneration);
      const unreported = hasStatus && !isCreatedWithStatus ? { ...fresh, status: emptyStatusOf(model) } : fresh;
      return strategy.prepareForCreate?.(unreported) ?? unreported;
    },
    prepareForUpdate: (object, old, now) => {
      const kept = metadataFromOld(withoutDisabled(hasStatus ? withStatusOf(object, old) : object, old), old);
      const prepared = strategy.prepareForUpdate?.(kept, old, now) ?? kept;
      const raised = raisesGeneration?.(prepared, old) === true;
      return raised ? withMetadata(prepared, { generation: (old.metadata.generation ?? 0) + 1 }) : prepared;
    },
    prepareForStatusUpdate: (object, old, now) => {
      const kept = withoutDisabled(onlyStatusOf(object, old), old);
      return strategy.prepareForStatusUpdate?.(kept, old, now) ?? kept;
    },
  };
}

function resourceOf<T extends KubeObject>(definition: KindDefinition<T>, versions: readonly Kind[]): Resource<T> {
  const { group, plural, kind, namespaced, nameRule, takesPlainFinalizers = false } = definition;
  const rules = { namespaced, nameRule, takesPlainFinalizers };
  const lenient = { ...rules, nameRule: pathSegmentProblems };
  const updateRules = definition.checksNameOnCreateOnly ? lenient : rules;
  const statusRules = { ...lenient, ...definition.statusMetadata };
  const statusDefaults = (object: T): T => definition.statusDefaults?.(object) ?? object;
  return {
    group,
    plural,
    singular: kind.toLowerCase(),
    shortNames: definition.shortNames ?? [],
    categories: definition.categories ?? [],
    namespaced,
    verbs: definition.verbs ?? allVerbs,
    storagePrefix: definition.storagePrefix ?? `/registry/${plural}/`,
    subresources: [...statusSubresource(definition), ...(definition.subresources ?? [])],
    fieldSelectors: {
      'metadata.name': ({ metadata }) => metadata.name,
      // As in Kubernetes, a kind without custom field selectors supports `metadata.namespace` even if it is
      // cluster-scoped.
      ...((namespaced || !definition.fieldSelectors) && {
        'metadata.namespace': ({ metadata }: T) => metadata.namespace ?? '',
      }),
      ...definition.fieldSelectors,
    },
    versions,
    defaults: (object) => statusDefaults(definition.defaults?.(object) ?? object),
    statusDefaults,
    validate: (object) => [...validateMetadata(object.metadata, rules), ...(definition.validate?.(object) ?? [])],
    validateUpdate: (object, old) => [
      ...validateMetadataUpdate(object.metadata, old.metadata, updateRules),
      ...((definition.validateUpdate ?? definition.validate)?.(object, old) ?? []),
    ],
    validateStatusUpdate: (object, old, now) => [
      ...validateMetadataUpdate(object.metadata, old.metadata, statusRules),
      ...(definition.validateStatusUpdate?.(object, old, now) ?? []),
    ],
    warnings: (object, old) => [
      ...(takesPlainFinalizers ? finalizerWarnings(object.metadata, old?.metadata) : []),
      ...(definition.warnings?.(object, old) ?? []),
    ],
    strategy: strategyOf(definition),
  };
}

/**
 * Builds a resource from a definition and returns the `Kind` of its storage version. The other versions are in
 * `resource.versions`.
 */
export function defineKind<T extends KubeObject>(definition: KindDefinition<T>): Kind<T> {
  const { group, version, kind, plural, namespaced, model, deprecation, otherVersions = [] } = definition;
  const versions: Kind[] = [];
  const resource = resourceOf(definition, versions);
  const { columns = [nameColumn, ageColumn] } = definition;
  const shared = { kind, listKind: `${kind}List`, plural, namespaced, resource };
  const stored: Kind<T> = {
    ...shared,
    group,
    version,
    apiVersion: apiVersionOf({ group, version }),
    model,
    codec: definition.codec ?? compiledCodec(model),
    columns,
    deprecation,
    toStored: (object) => object,
    fromStored: (object) => object,
  };
  versions.push(stored);
  for (const other of otherVersions) {
    const place = { group: other.group ?? group, version: other.version };
    versions.push({
      ...shared,
      ...place,
      apiVersion: apiVersionOf(place),
      model: other.model,
      codec: other.codec ?? compiledCodec(other.model),
      columns: columns.map((column) => ({
        ...column,
        cell: (object, context) => column.cell(other.toStored(object), context),
      })),
      fieldLabels: other.fieldLabels,
      deprecation: undefined,
      toStored: (object) => other.toStored(object),
      fromStored: (object) => other.fromStored(object as T),
      validateVersion: (object, old) => other.validateVersion?.(object as T, old as T | undefined) ?? [],
    });
  }
  return stored;
}
