/** Validation of `metadata`. The rules are the same for all kinds, except for the format of the name. */
import type { ObjectMeta, OwnerReference, StringMap } from '../object.ts';
import {
  collectErrors,
  fieldErrorText,
  forbidden,
  invalidField,
  requiredField,
  tooLong,
  type FieldError,
} from '../field-error.ts';
import { deepEqual } from '../object-rules.ts';
import { dnsLabelProblems, labelValueProblems, qualifiedNameProblems } from './names.ts';

/** Validates an object name and returns one message for each problem. The common formats are in names.ts. */
export type NameRule = (name: string) => readonly string[];

export interface MetadataRules {
  readonly namespaced: boolean;
  readonly nameRule: NameRule;
  /** Whether finalizer names without a domain prefix are accepted. */
  readonly takesPlainFinalizers?: boolean;
}

const annotationsMaxBytes = 256 * 1024;

export function invalidAll(field: string, value: unknown, problems: readonly string[]): readonly FieldError[] {
  return problems.map((problem) => invalidField(field, value, problem));
}

export function validateLabels(labels: StringMap | undefined, path: string): readonly FieldError[] {
  // This iterates over `Object.keys` because `Object.entries` is slow for large maps.
  return collectErrors(Object.keys(labels ?? {}), (key) => [
    ...invalidAll(path, key, qualifiedNameProblems(key)),
    ...invalidAll(path, labels?.[key], labelValueProblems(labels?.[key] ?? '')),
  ]);
}

export function validateAnnotations(annotations: StringMap | undefined, path: string): readonly FieldError[] {
  const entries = Object.entries(annotations ?? {});
  const bytes = entries.reduce((sum, [key, value]) => sum + Buffer.byteLength(key) + Buffer.byteLength(value), 0);
  return [
    ...collectErrors(entries, ([key]) => invalidAll(path, key, qualifiedNameProblems(key.toLowerCase()))),
    ...(bytes > annotationsMaxBytes ? [tooLong(path, annotationsMaxBytes)] : []),
  ];
}

function validateOwner(owner: OwnerReference, path: string): readonly FieldError[] {
  const parts = owner.apiVersion.split('/');
  const version = parts.length > 2 ? '' : parts.at(-1);
  const empty = (['apiVersion', 'kind', 'name', 'uid'] as const).filter((key) => owner[key] === '');
  return [
    ...(version === '' && owner.apiVersion !== ''
      ? [invalidField(`${path}.apiVersion`, owner.apiVersion, 'must be <group>/<version> or <version>')]
      : []),
    ...empty.map((key) => requiredField(`${path}.${key}`, 'must not be empty')),
    ...(owner.apiVersion === 'v1' && owner.kind === 'Event'
      ? [invalidField(path, owner, '/v1, Kind=Event is disallowed from being an owner')]
      : []),
  ];
}

function validateOwners(owners: readonly OwnerReference[], path: string): readonly FieldError[] {
  const controllers = owners.filter(({ controller }) => controller === true);
  const [first, second] = controllers;
  const clash =
    first && second
      ? [
          invalidField(
            path,
            owners,
            `Only one reference can have Controller set to true. Found "true" in references for ${first.kind}/${first.name} and ${second.kind}/${second.name}`,
          ),
        ]
      : [];
  return [...collectErrors(owners, (owner, index) => validateOwner(owner, `${path}[${index}]`)), ...clash];
}

const ownFinalizers = ['kubernetes', 'orphan', 'foregroundDeletion'];

/** Checks the name of a finalizer. */
export function finalizerErrors(field: string, name: string, ownField = field): readonly FieldError[] {
  const isKnown = name.includes('/') || ownFinalizers.includes(name);
  return [
    ...invalidAll(field, name, qualifiedNameProblems(name)),
    ...(isKnown
      ? []
      : [invalidField(ownField, name, 'name is neither a standard finalizer name nor is it fully qualified')]),
  ];
}

/** Returns a warning for each newly added finalizer whose name is neither a standard finalizer nor domain-qualified. */
export function finalizerWarnings({ finalizers = [] }: ObjectMeta, old: ObjectMeta | undefined): readonly string[] {
  const known = new Set(old?.finalizers);
  const added = finalizers.filter((name) => !name.includes('/') && !known.has(name));
  const advice = 'to avoid accidental conflicts with other finalizer writers';
  return added
    .filter((name) => !ownFinalizers.includes(name))
    .toSorted()
    .map((name) => {
      const form = name.includes('.')
        ? 'prefer a domain-qualified finalizer name including a path (/)'
        : 'prefer a domain-qualified finalizer name';
      return `metadata.finalizers: ${JSON.stringify(name)}: ${form} ${advice}`;
    });
}

function validateFinalizers(
  finalizers: readonly string[],
  path: string,
  { takesPlain }: { readonly takesPlain: boolean },
): readonly FieldError[] {
  const both = finalizers.includes('orphan') && finalizers.includes('foregroundDeletion');
  return [
    ...collectErrors(finalizers, (finalizer, index) =>
      takesPlain
        ? invalidAll(path, finalizer, qualifiedNameProblems(finalizer))
        : finalizerErrors(path, finalizer, `${path}[${index}]`),
    ),
    ...(both ? [invalidField(path, finalizers, 'finalizer orphan and foregroundDeletion cannot be both set')] : []),
  ];
}

function validateNamespace(namespace: string, namespaced: boolean): readonly FieldError[] {
  const path = 'metadata.namespace';
  if (!namespaced) return namespace === '' ? [] : [forbidden(path, 'not allowed on this type')];
  return namespace === '' ? [requiredField(path)] : invalidAll(path, namespace, dnsLabelProblems(namespace));
}

export function validateName({ name = '', generateName = '' }: ObjectMeta, nameRule: NameRule): readonly FieldError[] {
  // `generateName` may end with a dash, because random characters are appended. As in Kubernetes, the dash and the
  // character before it are replaced with `a` before the check.
  const prefixProblems = generateName === '' ? [] : nameRule(generateName.replace(/.-$/u, 'a'));
  const prefixErrors = invalidAll('metadata.generateName', generateName, prefixProblems);
  if (name === '') return [...prefixErrors, requiredField('metadata.name', 'name or generateName is required')];
  return [...prefixErrors, ...invalidAll('metadata.name', name, nameRule(name))];
}

export function validateMetadata(metadata: ObjectMeta, rules: MetadataRules): readonly FieldError[] {
  const { namespaced, nameRule, takesPlainFinalizers = false } = rules;
  return [
    ...validateName(metadata, nameRule),
    ...validateNamespace(metadata.namespace ?? '', namespaced),
    ...((metadata.generation ?? 0) < 0
      ? [invalidField('metadata.generation', metadata.generation, 'must be greater than or equal to 0')]
      : []),
    ...validateLabels(metadata.labels, 'metadata.labels'),
    ...validateAnnotations(metadata.annotations, 'metadata.annotations'),
    ...validateOwners(metadata.ownerReferences ?? [], 'metadata.ownerReferences'),
    ...validateFinalizers(metadata.finalizers ?? [], 'metadata.finalizers', { takesPlain: takesPlainFinalizers }),
  ];
}

/**
 * Checks that `name` and `generateName`, if set, equal `wanted`. This is for kinds whose name is determined by their
 * spec.
 */
export function fixedNameErrors({ name = '', generateName = '' }: ObjectMeta, wanted: string, detail: string) {
  return Object.entries({ generateName, name })
    .filter(([, value]) => value !== '' && value !== wanted)
    .map(([field, value]) => invalidField(`metadata.${field}`, value, detail));
}

export const fieldIsImmutable = 'field is immutable';

export function checkImmutable(field: string, value: unknown, old: unknown): readonly FieldError[] {
  return deepEqual(value, old) ? [] : [invalidField(field, value, fieldIsImmutable)];
}

const immutableMetadata = [
  'name',
  'namespace',
  'uid',
  'creationTimestamp',
  'deletionTimestamp',
  'deletionGracePeriodSeconds',
] as const;

/** Rejects finalizers that an update adds to an object that is already being deleted. */
function newFinalizers(metadata: ObjectMeta, old: ObjectMeta): readonly FieldError[] {
  if (old.deletionTimestamp === undefined) return [];
  const known = new Set(old.finalizers);
  const added = (metadata.finalizers ?? []).filter((finalizer) => !known.has(finalizer));
  if (added.length === 0) return [];
  const listed = [...new Set(added)]
    .toSorted()
    .map((name) => JSON.stringify(name))
    .join(', ');
  const detail = `no new finalizers can be added if the object is being deleted, found new finalizers []string{${listed}}`;
  return [forbidden('metadata.finalizers', detail)];
}

export function validateMetadataUpdate(
  metadata: ObjectMeta,
  old: ObjectMeta,
  rules: MetadataRules,
): readonly FieldError[] {
  const { generation = 0, resourceVersion = '' } = metadata;
  return [
    ...validateMetadata(metadata, rules),
    ...newFinalizers(metadata, old),
    ...(resourceVersion === ''
      ? [invalidField('metadata.resourceVersion', resourceVersion, 'must be specified for an update')]
      : []),
    ...(generation < (old.generation ?? 0)
      ? [invalidField('metadata.generation', generation, 'must not be decremented')]
      : []),
    ...immutableMetadata.flatMap((key) => checkImmutable(`metadata.${key}`, metadata[key], old[key])),
  ];
}

/** Validates labels or annotations, and returns all errors as one message, or undefined if there are none. */
export function labelProblems(field: 'labels' | 'annotations', texts: StringMap): string | undefined {
  const check = field === 'labels' ? validateLabels : validateAnnotations;
  const errors = check(texts, `metadata.${field}`);
  return errors.length === 0 ? undefined : errors.map(fieldErrorText).join(', ');
}
