/** Validates a CustomResourceDefinition as a whole: its names, its versions, and its conversion settings. */
import { patternWeight, literalPatterns } from '@flotilla/cel';
import {
  type FieldError,
  collectErrors,
  forbidden,
  invalidField,
  requiredField,
  notSupported,
} from '../../field-error.ts';
import { clientErrors, reviewVersionErrors } from '../../validation/webhook-client.ts';
import type {
  CustomResourceConversion,
  CustomResourceDefinition,
  CustomResourceDefinitionNames,
  CustomResourceDefinitionSpec,
} from '../../object.ts';
import { checkEach, requireOneOf } from '../../validation/checks.ts';
import { fixedNameErrors, checkImmutable } from '../../validation/metadata.ts';
import { dns1035LabelProblems, dnsSubdomainProblems } from '../../validation/names.ts';
import { defaultCheck } from '../rules/check-rules.ts';
import { schemaOfVersion } from '../schema/decode-schema.ts';
import { type JsonSchema, everySchema } from '../schema/json-schema.ts';
import { approvalErrors } from './approval.ts';
import { bundleErrors } from './ca-bundle.ts';
import { findDefinitionCondition, isTrue } from './conditions.ts';
import { sharedParts, versionErrors } from './version-errors.ts';

export function definitionErrors(definition: CustomResourceDefinition): readonly FieldError[] {
  const { metadata, spec } = definition;
  const name = `${spec.names.plural}.${spec.group}`;
  return [
    ...fixedNameErrors(metadata, name, 'must be spec.names.plural+"."+spec.group'),
    ...specErrors(spec),
    ...statusErrors(definition),
    ...approvalErrors(definition, undefined),
    ...unknownFieldErrors(spec),
  ];
}

export function definitionUpdateErrors(
  definition: CustomResourceDefinition,
  old: CustomResourceDefinition,
): readonly FieldError[] {
  const { spec } = definition;
  const { names, group, scope } = old.spec;
  return [
    ...specErrors(spec),
    // The scope and the kind are immutable once the CRD is established, because the storage keys of its objects depend
    // on the scope and their `kind` field on the kind.
    ...(isTrue(findDefinitionCondition(old, 'Established'))
      ? [
          ...checkImmutable('spec.scope', spec.scope, scope),
          ...checkImmutable('spec.names.kind', spec.names.kind, names.kind),
        ]
      : []),
    ...checkImmutable('spec.group', spec.group, group),
    ...checkImmutable('spec.names.plural', spec.names.plural, names.plural),
    ...statusErrors(definition),
    ...approvalErrors(definition, old),
    ...bundleErrors(definition, old),
    ...(old.spec.preserveUnknownFields === true ? [] : unknownFieldErrors(spec)),
  ];
}

/** Validates `status.acceptedNames`. This is the validation for a write to a CRD's status. */
export function acceptedNameErrors({ status }: CustomResourceDefinition): readonly FieldError[] {
  return nameErrors(status?.acceptedNames, 'status.acceptedNames');
}

function statusErrors(definition: CustomResourceDefinition): readonly FieldError[] {
  const { spec, status } = definition;
  return [...acceptedNameErrors(definition), ...storedVersionErrors(status?.storedVersions ?? [], spec)];
}

function storedVersionErrors(
  stored: readonly string[],
  { versions }: CustomResourceDefinitionSpec,
): readonly FieldError[] {
  const path = 'status.storedVersions';
  if (stored.length === 0) return [invalidField(path, stored, 'must have at least one stored version')];
  const names = new Set(versions.map(({ name }) => name));
  const storedNames = new Set(stored);
  return [
    ...collectErrors(versions, ({ name, storage }) =>
      storage && !storedNames.has(name) ? [invalidField(path, stored, `must have the storage version ${name}`)] : [],
    ),
    ...checkEach(stored, path, (name, at) => {
      if (names.has(name)) return [];
      const detail = `missing from spec.versions; ${name} was previously a storage version, and must remain in spec.versions until a storage migration ensures no data remains persisted in ${name} and removes ${name} from status.storedVersions`;
      return [invalidField(at, name, detail)];
    }),
  ];
}

function unknownFieldErrors({ preserveUnknownFields }: CustomResourceDefinitionSpec): readonly FieldError[] {
  if (preserveUnknownFields !== true) return [];
  const detail =
    'cannot set to true, set x-kubernetes-preserve-unknown-fields to true in spec.versions[*].schema instead';
  return [invalidField('spec.preserveUnknownFields', true, detail)];
}

/**
 * The maximum total weight (the compilation cost that `patternWeight` estimates) of all regular expressions in a CRD.
 * The limit exists because all of them are compiled when the CRD is validated.
 */
const patternsWeightMax = 500_000;

function patternsOf({ pattern = '', 'x-kubernetes-validations': rules = [] }: JsonSchema): readonly string[] {
  const expressions = rules.flatMap(({ rule, messageExpression = '' }) => [rule, messageExpression]);
  return [pattern, ...expressions.flatMap(literalPatterns)];
}

function hasTooHeavyPatterns({ versions }: CustomResourceDefinitionSpec): boolean {
  const schemas = versions.flatMap((version) => [...everySchema(schemaOfVersion(version) ?? {})]);
  const patterns = new Set(schemas.flatMap(patternsOf));
  return [...patterns].reduce((sum, pattern) => sum + patternWeight(pattern), 0) > patternsWeightMax;
}

function specErrors(spec: CustomResourceDefinitionSpec): readonly FieldError[] {
  const { group, names, scope, versions, conversion } = spec;
  if (hasTooHeavyPatterns(spec)) {
    return [
      forbidden('spec.versions', 'the patterns of the schemas are too large; shorten them, or lower their counts'),
    ];
  }
  const shared = sharedParts(versions);
  const checkDefault = defaultCheck();
  return [
    ...groupErrors(group),
    ...requireOneOf('spec.scope', scope, ['Cluster', 'Namespaced']),
    ...checkEach(versions, 'spec.versions', ({ schema }, path) =>
      schema?.openAPIV3Schema ? [] : [requiredField(`${path}.schema.openAPIV3Schema`)],
    ),
    ...checkEach(versions, 'spec.versions', (version, path) => [
      ...joined(`${path}.name`, version.name, dns1035LabelProblems(version.name)),
      ...versionErrors(version, path, { isFirst: version === versions[0], shared, checkDefault }),
    ]),
    ...(new Set(versions.map(({ name }) => name)).size === versions.length
      ? []
      : [invalidField('spec.versions', versions, 'must contain unique version names')]),
    ...(versions.filter(({ storage }) => storage).length === 1
      ? []
      : [invalidField('spec.versions', versions, 'must have exactly one version marked as storage version')]),
    ...(['plural', 'singular', 'kind', 'listKind'] as const)
      .filter((name) => (names[name] ?? '') === '')
      .map((name) => requiredField(`spec.names.${name}`)),
    ...nameErrors(names, 'spec.names'),
    ...(conversion ? conversionErrors(conversion) : []),
  ];
}

/** Joins all problems of a value into a single field error. */
function joined(path: string, value: string, problems: readonly string[], intro = ''): readonly FieldError[] {
  return problems.length === 0 ? [] : [invalidField(path, value, intro + problems.join(','))];
}

function groupErrors(group: string): readonly FieldError[] {
  const path = 'spec.group';
  if (group === '') return [requiredField(path)];
  const errors = joined(path, group, dnsSubdomainProblems(group));
  if (errors.length > 0 || group.includes('.')) return errors;
  return [invalidField(path, group, 'should be a domain with at least one dot')];
}

function nameErrors(names: CustomResourceDefinitionNames | undefined, path: string): readonly FieldError[] {
  const { plural = '', singular = '', kind = '', listKind = '', shortNames, categories } = names ?? {};
  const mixedCase = 'may have mixed case, but should otherwise match: ';
  const label = (at: string, value: string, intro = ''): readonly FieldError[] =>
    value === '' ? [] : joined(at, value, dns1035LabelProblems(intro === '' ? value : value.toLowerCase()), intro);
  const inList = (value: string, at: string): readonly FieldError[] => joined(at, value, dns1035LabelProblems(value));
  return [
    ...label(`${path}.plural`, plural),
    ...label(`${path}.singular`, singular),
    ...label(`${path}.kind`, kind, mixedCase),
    ...label(`${path}.listKind`, listKind, mixedCase),
    ...checkEach(shortNames, `${path}.shortNames`, inList),
    ...(kind !== '' && kind === listKind
      ? [invalidField(`${path}.listKind`, listKind, 'kind and listKind may not be the same')]
      : []),
    ...checkEach(categories, `${path}.categories`, inList),
  ];
}

/**
 * Validates `spec.conversion`. The errors use the same field paths as Kubernetes' messages, which differ slightly from
 * the real paths in the object.
 */
function conversionErrors({ strategy, webhook }: CustomResourceConversion): readonly FieldError[] {
  const path = 'spec.conversion';
  const clientPath = `${path}.webhookClientConfig`;
  const versionsPath = `${path}.conversionReviewVersions`;
  const { clientConfig, conversionReviewVersions = [] } = webhook ?? {};
  const strategies = ['None', 'Webhook'];
  if (strategy !== 'Webhook') {
    const detail = 'should not be set when strategy is not set to Webhook';
    return [
      ...(strategy === '' ? [requiredField(`${path}.strategy`)] : []),
      ...(strategy === '' || strategies.includes(strategy)
        ? []
        : [notSupported(`${path}.strategy`, strategy, strategies)]),
      ...(clientConfig ? [forbidden(clientPath, detail)] : []),
      ...(conversionReviewVersions.length > 0 ? [forbidden(versionsPath, detail)] : []),
    ];
  }
  return [
    ...(clientConfig
      ? clientErrors(clientConfig, clientPath)
      : [requiredField(clientPath, 'required when strategy is set to Webhook')]),
    ...reviewVersionErrors(conversionReviewVersions, versionsPath),
  ];
}
