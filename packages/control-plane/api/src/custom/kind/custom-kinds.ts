/**
 * Builds the `Kind` objects of a CustomResourceDefinition at run time, in the same form as those of built-in kinds.
 * Each version is validated by its own schema, and all versions share one storage prefix.
 */
import type { Conversion, Kind } from '../../kind.ts';
import { apiVersionOf } from '../../registration/kind-registry.ts';
import type { CustomResourceDefinition, CustomResourceDefinitionVersion, KubeObject } from '../../object.ts';
import type { FieldLabels, Resource, Subresource, Verb } from '../../resource.ts';
import { byVersion } from '../../served-version.ts';
import { finalizerWarnings } from '../../validation/metadata.ts';
import { findDefinitionCondition, isTrue } from '../definition/conditions.ts';
import { scalarText } from '../json.ts';
import { schemaOfVersion } from '../schema/decode-schema.ts';
import type { JsonSchema } from '../schema/json-schema.ts';
import { customCodec } from './codec.ts';
import { compilePrinterColumns } from './columns.ts';
import { plainConversion } from './conversion.ts';
import { jsonPath } from './json-path.ts';
import { customModel } from './model.ts';
import { publishedSchema } from './published.ts';
import { ruleCheck } from '../rules/check-rules.ts';
import { customRules, customStrategy } from './rules.ts';
import { customScale } from './scale.ts';

/**
 * A CustomResourceDefinition whose schemas are loaded on demand. The schemas account for most of a CRD's memory, and a
 * cluster may have a thousand CRDs of 100 kB each.
 */
export interface DefinitionSource {
  /** The CRD, possibly with the schemas removed from its versions. */
  readonly definition: CustomResourceDefinition;
  /** Returns the schema of the version with the given name. */
  schemaOf(version: string): JsonSchema | undefined;
}

function schemaIn({ spec }: CustomResourceDefinition, version: string): JsonSchema | undefined {
  const found = spec.versions.find(({ name }) => name === version);
  return found && schemaOfVersion(found);
}

/**
 * Wraps a CRD so that its schemas are not kept in memory.
 * @param read reloads the complete CRD when a schema is needed
 */
export function definitionSource(
  whole: CustomResourceDefinition,
  read: () => CustomResourceDefinition,
): DefinitionSource {
  const versions = whole.spec.versions.map((version) => ({ ...version, schema: undefined }));
  const definition = { ...whole, spec: { ...whole.spec, versions } };
  return { definition, schemaOf: (version) => schemaIn(read(), version) };
}

const verbs: readonly Verb[] = ['delete', 'deletecollection', 'get', 'list', 'patch', 'create', 'update', 'watch'];

/** Whether the definition's custom resources are served. */
export function isServed(definition: CustomResourceDefinition): boolean {
  return (
    isTrue(findDefinitionCondition(definition, 'Established')) ||
    isTrue(findDefinitionCondition(definition, 'NamesAccepted'))
  );
}

/**
 * A function that creates the version conversion of a CRD.
 * @param versions the kinds of all versions, with the storage version first. The array is filled after this call, but
 *   before the conversion is first used.
 */
export type ConversionOf = (definition: CustomResourceDefinition, versions: readonly Kind[]) => Conversion;

const plainly: ConversionOf = (_definition, versions) => plainConversion(versions);

/** Returns a `Kind` for each version of a CRD, whether or not it is served, with the storage version first. */
export function buildVersionKinds(source: DefinitionSource, conversionOf = plainly): readonly Kind[] {
  const { versions } = source.definition.spec;
  const inOrder = versions.toSorted((a, b) => Number(b.storage) - Number(a.storage) || byVersion(a.name, b.name));
  const kinds: Kind[] = [];
  const conversion = conversionOf(source.definition, kinds);
  for (const version of inOrder) kinds.push(kindOf(source, version, { versions: kinds, conversion }));
  return kinds;
}

/** Returns a `Kind` for each served version of a CRD, sorted by version priority. */
export function customKinds(source: DefinitionSource, conversionOf = plainly): readonly Kind[] {
  const offered = new Set(source.definition.spec.versions.flatMap(({ name, served }) => (served ? [name] : [])));
  return buildVersionKinds(source, conversionOf)
    .filter(({ version }) => offered.has(version))
    .toSorted((a, b) => byVersion(a.version, b.version));
}

/**
 * Returns a getter that computes a value on first use and caches it. This saves work because most versions of most CRDs
 * are never used.
 */
function onDemand<T>(make: () => T): () => T {
  let made: { readonly value: T } | undefined;
  return () => (made ??= { value: make() }).value;
}

/** One version of a CRD, together with lazy getters for the schema, codec and model that are derived from it. */
interface Described {
  readonly definition: CustomResourceDefinition;
  readonly version: CustomResourceDefinitionVersion;
  readonly schema: () => JsonSchema | undefined;
  readonly codec: () => Kind['codec'];
  readonly model: () => Kind['model'];
  /** The kinds of all versions of the resource, the storage version first. */
  readonly versions: readonly Kind[];
}

function kindOf(
  { definition, schemaOf }: DefinitionSource,
  version: CustomResourceDefinitionVersion,
  { versions, conversion }: { readonly versions: readonly Kind[]; readonly conversion: Conversion },
): Kind {
  const { spec, status } = definition;
  const { group, scope } = spec;
  const { kind, plural, listKind = `${kind}List` } = status?.acceptedNames ?? spec.names;
  const publishedName = [...group.split('.').toReversed(), version.name, kind].join('.');
  const schema = onDemand(() => schemaOf(version.name));
  const codec = onDemand(() => customCodec(schema()));
  const model = onDemand(() => customModel(publishedName, schema(), publishedSchema(schema())));
  const columns = onDemand(() => compilePrinterColumns(version));
  const apiVersion = apiVersionOf({ group, version: version.name });
  const row: Kind = {
    group,
    version: version.name,
    kind,
    apiVersion,
    listKind,
    plural,
    namespaced: scope === 'Namespaced',
    get model() {
      return model();
    },
    get codec() {
      return codec();
    },
    get columns() {
      return columns();
    },
    deprecation: deprecationOf(version, definition),
    resource: resourceOf({ definition, version, schema, codec, model, versions }),
    toStored: (object) => object,
    fromStored: (object) => (object.apiVersion === apiVersion ? object : conversion.now(object, row)),
    conversion,
  };
  return row;
}

function deprecationOf(
  { name, deprecated, deprecationWarning }: CustomResourceDefinitionVersion,
  { spec }: CustomResourceDefinition,
): string | undefined {
  if (deprecated !== true) return undefined;
  if (deprecationWarning !== undefined) return deprecationWarning;
  const { group, names, versions } = spec;
  const [best] = versions
    .filter((one) => one.served && one.deprecated !== true && byVersion(one.name, name) < 0)
    .map((one) => one.name)
    .toSorted(byVersion);
  const advice = best === undefined ? '' : `; use ${group}/${best} ${names.kind}`;
  return `${group}/${name} ${names.kind} is deprecated${advice}`;
}

function resourceOf({ definition, version, schema, codec, model, versions }: Described): Resource {
  const { spec, status } = definition;
  const { group, scope } = spec;
  const { kind, plural, singular = '', shortNames = [], categories = [] } = status?.acceptedNames ?? spec.names;
  const namespaced = scope === 'Namespaced';
  const { subresources = {} } = version;
  const rules = onDemand(() => {
    const own = schema() ?? {};
    return customRules({ schema: own, scale: subresources.scale, namespaced, checkRules: ruleCheck(own) });
  });
  const statusRow: Subresource = {
    name: 'status',
    responseKind: { group, version: version.name, kind },
    verbs: ['get', 'patch', 'update'],
    get model() {
      return model();
    },
    part: { view: (stored) => stored, merged: (sent) => sent, rules: 'status' },
  };
  return {
    group,
    plural,
    singular,
    shortNames,
    categories,
    namespaced,
    verbs,
    storagePrefix: `/registry/${group}/${plural}/`,
    subresources: [
      ...(subresources.status ? [statusRow] : []),
      ...(subresources.scale ? [customScale(subresources.scale)] : []),
    ],
    fieldSelectors: selectorsOf(version, { namespaced }),
    versions,
    statusDefaults: (object) => object,
    defaults: (object) => (codec().complete?.(object) as KubeObject | undefined) ?? object,
    validate: (object) => rules().validate(object),
    validateUpdate: (object, old) => rules().validateUpdate(object, old),
    validateStatusUpdate: (object, old) => rules().validateStatusUpdate(object, old),
    warnings: ({ metadata }, old) => finalizerWarnings(metadata, old?.metadata),
    strategy: customStrategy(version),
  };
}

function selectorsOf(
  { selectableFields = [] }: CustomResourceDefinitionVersion,
  { namespaced }: { readonly namespaced: boolean },
): FieldLabels {
  const own = selectableFields.map(({ jsonPath: path }) => {
    const find = jsonPath(path);
    return [path.slice(1), (object: KubeObject) => scalarText(find?.(object)?.[0])] as const;
  });
  return {
    'metadata.name': ({ metadata }) => metadata.name,
    ...(namespaced && { 'metadata.namespace': ({ metadata }: KubeObject) => metadata.namespace ?? '' }),
    ...Object.fromEntries(own),
  };
}
