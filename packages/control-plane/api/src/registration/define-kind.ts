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

/** An additional version of a resource. Group, kind and plural default to those of the storage version. */
export interface VersionDefinition<T extends KubeObject, Stored extends KubeObject> {
  readonly group?: string;
  readonly version: string;
  readonly model: Model<T>;
  /** Default: the codec of a built-in type. */
  readonly codec?: Codec<T>;
  /** As in `Kind`. */
  readonly fieldLabels?: Kind['fieldLabels'];
  toStored(object: T): Stored;
  fromStored(object: Stored): T;
  /** As in `Kind`. */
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
  /** Default: the codec of a built-in type. */
  readonly codec?: Codec<T>;
  /** Default: `/registry/` and the plural. Set it where Kubernetes uses another prefix. */
  readonly storagePrefix?: string;
  readonly nameRule: NameRule;
  /** Whether an update may set a `generateName` that breaks `nameRule`, as a write to the status may. */
  readonly checksNameOnCreateOnly?: boolean;
  /** The rules of metadata in a write to the status, where they differ from the usual ones. */
  readonly statusMetadata?: Partial<MetadataRules>;
  /** Whether finalizers without a domain are accepted, with a warning. */
  readonly takesPlainFinalizers?: boolean;
  /** A warning on create, for example that no controller acts on the object yet. */
  readonly notice?: string;
  /** As in `Kind`. */
  readonly deprecation?: string;
  /** Default: all eight verbs. */
  readonly verbs?: readonly Verb[];
  /** The subresources besides `status`, which is served when the model has one. */
  readonly subresources?: readonly Subresource[];
  /** The field selectors besides metadata.name and metadata.namespace. */
  readonly fieldSelectors?: FieldLabels<T>;
  /** The kind's table columns. Default: `Name` and `Age`. */
  readonly columns?: readonly Column<T>[];
  readonly otherVersions?: readonly VersionDefinition<KubeObject, T>[];
  defaults?(object: T): T;
  /** The defaults of status and metadata, which every write gets. */
  statusDefaults?(object: T): T;
  /** Validates everything but metadata. */
  validate?(object: T): readonly FieldError[];
  /** Validates everything but metadata on update. Default: `validate`. */
  validateUpdate?(object: T, old: T): readonly FieldError[];
  validateStatusUpdate?(object: T, old: T): readonly FieldError[];
  /** The same as `warnings` of `Resource`. */
  warnings?(object: T, old: T | undefined): readonly string[];
  /** Whether an update increments `metadata.generation`. A kind without this function has no generation. */
  raisesGeneration?(object: T, old: T): boolean;
  /** Whether status is kept on create, as when a kubelet registers its node. */
  readonly isCreatedWithStatus?: boolean;
  /** `prepareFor…` run after the common handling of metadata and status. */
  readonly strategy?: Partial<Strategy<T>>;
}

const allVerbs: readonly Verb[] = ['create', 'delete', 'deletecollection', 'get', 'list', 'patch', 'update', 'watch'];

type WithStatus = KubeObject & { readonly status?: unknown };

/** Status is written through its own endpoint only: create starts with an empty one, update keeps the old one. */
function withStatusOf<T extends KubeObject>(object: T, { status }: WithStatus): T {
  return { ...object, status };
}

/** A status update keeps the old object, except for status and metadata. Validation rejects a change of how it is being deleted. */
function onlyStatusOf<T extends KubeObject>(object: T, old: T): T {
  return metadataFromOld({ ...withStatusOf(old, object), metadata: object.metadata }, old);
}

/** The status of a new object has the fields that Go always writes, such as `replicas: 0`. */
function emptyStatusOf({ fields: { status } }: Model): object {
  return status?.schema.type === 'model' ? (decode(status.schema, {}).object as object) : {};
}

/** The status subresource serves the whole object in the requested version; `prepareForStatusUpdate` does the rest. */
const statusPart: Part = { view: (stored) => stored, merged: (sent) => sent, rules: 'status' };

function statusSubresource<T extends KubeObject>(definition: KindDefinition<T>): Subresource[] {
  const { group, version, kind, model, verbs = allVerbs } = definition;
  // An object that is never stored, such as a review, has its status in the response.
  if (!('status' in model.fields) || !verbs.includes('update')) return [];
  const responseKind = { group, version, kind };
  return [{ name: 'status', responseKind, verbs: ['get', 'patch', 'update'], model, part: statusPart }];
}

/** Builds the strategy of a kind: first the steps that all kinds share, then its own. */
function strategyOf<T extends KubeObject>(definition: KindDefinition<T>): Strategy<T> {
  const { model, strategy = {}, raisesGeneration, isCreatedWithStatus = false } = definition;
  const hasStatus = 'status' in model.fields;
  const firstGeneration = raisesGeneration && 1;
  return {
    allowUnconditionalUpdate: true,
    allowCreateOnUpdate: false,
    ttlSeconds: undefined,
    dependents: 'deleted',
    deleteAnswer: 'status',
    gracePeriodSeconds: () => undefined,
    prepareForDelete: (object) => object,
    ...strategy,
    prepareForCreate: (object) => {
      const fresh = freshMetadata(object, firstGeneration);
      const unreported = hasStatus && !isCreatedWithStatus ? { ...fresh, status: emptyStatusOf(model) } : fresh;
      return strategy.prepareForCreate?.(unreported) ?? unreported;
    },
    prepareForUpdate: (object, old) => {
      const kept = metadataFromOld(hasStatus ? withStatusOf(object, old) : object, old);
      const prepared = strategy.prepareForUpdate?.(kept, old) ?? kept;
      const raised = raisesGeneration?.(prepared, old) === true;
      return raised ? withMetadata(prepared, { generation: (old.metadata.generation ?? 0) + 1 }) : prepared;
    },
    prepareForStatusUpdate: (object, old, now) => {
      const kept = onlyStatusOf(object, old);
      return strategy.prepareForStatusUpdate?.(kept, old, now) ?? kept;
    },
  };
}

function resourceOf<T extends KubeObject>(definition: KindDefinition<T>, versions: readonly Kind[]): Resource<T> {
  const { group, plural, kind, namespaced, nameRule, notice, takesPlainFinalizers = false } = definition;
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
      // In Kubernetes, a kind without its own field selectors supports these two even if it is cluster-scoped.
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
    validateStatusUpdate: (object, old) => [
      ...validateMetadataUpdate(object.metadata, old.metadata, statusRules),
      ...(definition.validateStatusUpdate?.(object, old) ?? []),
    ],
    warnings: (object, old) => [
      ...(notice !== undefined && !old ? [notice] : []),
      ...(takesPlainFinalizers ? finalizerWarnings(object.metadata, old?.metadata) : []),
      ...(definition.warnings?.(object, old) ?? []),
    ],
    strategy: strategyOf(definition),
  };
}

/** The kind of the storage version; the others are in `resource.versions`. */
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
