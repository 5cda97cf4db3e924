/** Validation of the environment variables of a container, and of downward API references, which volumes also use. */
import type {
  Container,
  EnvFromSource,
  EnvVar,
  EnvVarSource,
  FileKeySelector,
  ObjectFieldSelector,
  ResourceFieldSelector,
} from '../../object.ts';
import { invalidField, requiredField, notSupported, type FieldError } from '../../field-error.ts';
import { canonicalQuantity } from '../../units/quantity.ts';
import { checkEach, requireFormat, notEmpty, optionalFormatted } from '../../validation/checks.ts';
import { invalidAll } from '../../validation/metadata.ts';
import {
  configKeyProblems,
  dnsLabelProblems,
  dnsSubdomainProblems,
  envNameProblems,
  qualifiedNameProblems,
} from '../../validation/names.ts';
import { staysInside } from '../../validation/paths.ts';

/** The pod fields that the downward API offers to environment variables, besides single labels and annotations. */
const envFieldPaths: readonly string[] = [
  'metadata.name',
  'metadata.namespace',
  'metadata.uid',
  'spec.nodeName',
  'spec.serviceAccountName',
  'status.hostIP',
  'status.hostIPs',
  'status.podIP',
  'status.podIPs',
];
/**
 * The pod fields that a downward API volume can expose as files. Unlike an environment variable, a file can hold all
 * labels or all annotations.
 */
export const fileFieldPaths: readonly string[] = [
  'metadata.annotations',
  'metadata.labels',
  'metadata.name',
  'metadata.namespace',
  'metadata.uid',
];
const allFieldPaths = new Set([
  ...envFieldPaths,
  ...fileFieldPaths,
  'spec.restartPolicy',
  'spec.schedulerName',
  'status.phase',
]);

const subscript = /^(metadata\.(?:labels|annotations))\['(.*)'\]$/su;

/**
 * Splits a field path such as `metadata.labels['key']` into the map and the key. Returns undefined for a path without a
 * subscript.
 */
function fieldPathSubscript(path: string): { readonly map: string; readonly key: string } | undefined {
  const [, map, key] = subscript.exec(path) ?? [];
  return map === undefined || key === undefined ? undefined : { map, key };
}

export function validateFieldRef(
  { apiVersion = '', fieldPath }: ObjectFieldSelector,
  path: string,
  supported: readonly string[],
): readonly FieldError[] {
  if (apiVersion === '') return [requiredField(`${path}.apiVersion`)];
  if (fieldPath === '') return [requiredField(`${path}.fieldPath`)];
  if (apiVersion !== 'v1') {
    const detail = `error converting fieldPath: unsupported pod version: ${apiVersion}`;
    return [invalidField(`${path}.fieldPath`, fieldPath, detail)];
  }
  const subscripted = fieldPathSubscript(fieldPath);
  if (subscripted) {
    const { map, key } = subscripted;
    return invalidAll(path, key, qualifiedNameProblems(map === 'metadata.annotations' ? key.toLowerCase() : key));
  }
  if (supported.includes(fieldPath)) return [];
  return allFieldPaths.has(fieldPath)
    ? [notSupported(`${path}.fieldPath`, fieldPath, supported)]
    : [
        invalidField(
          `${path}.fieldPath`,
          fieldPath,
          `error converting fieldPath: field label not supported: ${fieldPath}`,
        ),
      ];
}

const resourceFields = ['limits', 'requests'].flatMap((list) =>
  ['cpu', 'ephemeral-storage', 'memory'].map((name) => `${list}.${name}`),
);
const byteDivisors = [
  '1',
  ...['k', 'M', 'G', 'T', 'P', 'E', 'Ki', 'Mi', 'Gi', 'Ti', 'Pi', 'Ei'].map((unit) => `1${unit}`),
];

interface Divisors {
  readonly allowed: readonly string[];
  readonly text: string;
}

/**
 * Returns the divisors allowed for a resource field such as `limits.cpu`, or undefined if the field is not a supported
 * resource.
 */
function divisorsOf(field: string): Divisors | undefined {
  const bytes = (what: string): Divisors => ({
    allowed: byteDivisors,
    text: `only divisor's values ${byteDivisors.join(', ')} are supported with the ${what} resource`,
  });
  const [, name = ''] = /^(?:limits|requests)\.(.*)$/u.exec(field) ?? [];
  if (name === 'cpu') {
    return { allowed: ['1m', '1'], text: "only divisor's values 1m and 1 are supported with the cpu resource" };
  }
  if (name === 'memory') return bytes('memory');
  if (name === 'ephemeral-storage') return bytes('local ephemeral storage');
  return name.startsWith('hugepages-') ? bytes('hugepages') : undefined;
}

/**
 * Validates a `resourceFieldRef`. In a volume, `containerName` is required, because a volume does not belong to any one
 * container.
 */
export function validateResourceRef(
  { containerName = '', resource, divisor = '0' }: ResourceFieldSelector,
  path: string,
  { inVolume }: { readonly inVolume: boolean },
): readonly FieldError[] {
  const divisors = divisorsOf(resource);
  const divisorFits = divisor === '0' || !divisors || divisors.allowed.includes(canonicalQuantity(divisor));
  return [
    ...(inVolume && containerName === ''
      ? [requiredField(`${path}.containerName`)]
      : resource === ''
        ? [requiredField(`${path}.resource`)]
        : divisors
          ? []
          : [notSupported(`${path}.resource`, resource, resourceFields)]),
    ...(divisorFits ? [] : [invalidField(`${path}.divisor`, resource, divisors.text)]),
  ];
}

function validateKeyRef(
  { name = '', key }: { readonly name?: string | undefined; readonly key: string },
  path: string,
): readonly FieldError[] {
  return [
    ...invalidAll(`${path}.name`, name, dnsSubdomainProblems(name)),
    ...requireFormat(`${path}.key`, key, configKeyProblems),
  ];
}

function validateFileRef({ key, path: file, volumeName }: FileKeySelector, path: string): readonly FieldError[] {
  return [
    ...requireFormat(`${path}.key`, key, envNameProblems),
    ...requireFormat(`${path}.volumeName`, volumeName, dnsLabelProblems),
    ...notEmpty(`${path}.path`, file),
    ...staysInside(`${path}.path`, file),
  ];
}

function validateSource(source: EnvVarSource, hasValue: boolean, path: string): readonly FieldError[] {
  const { fieldRef, resourceFieldRef, configMapKeyRef, secretKeyRef, fileKeyRef } = source;
  const count = [fieldRef, resourceFieldRef, configMapKeyRef, secretKeyRef, fileKeyRef].filter(Boolean).length;
  const wrongShape =
    count === 0
      ? 'must specify one of: `fieldRef`, `resourceFieldRef`, `configMapKeyRef`, `secretKeyRef` or `fileKeyRef`'
      : hasValue
        ? 'may not be specified when `value` is not empty'
        : count > 1
          ? 'may not have more than one field specified at a time'
          : undefined;
  return [
    ...(fieldRef ? validateFieldRef(fieldRef, `${path}.fieldRef`, envFieldPaths) : []),
    ...(resourceFieldRef ? validateResourceRef(resourceFieldRef, `${path}.resourceFieldRef`, { inVolume: false }) : []),
    ...(configMapKeyRef ? validateKeyRef(configMapKeyRef, `${path}.configMapKeyRef`) : []),
    ...(secretKeyRef ? validateKeyRef(secretKeyRef, `${path}.secretKeyRef`) : []),
    ...(fileKeyRef ? validateFileRef(fileKeyRef, `${path}.fileKeyRef`) : []),
    ...(wrongShape === undefined ? [] : [invalidField(path, '', wrongShape)]),
  ];
}

function validateVariable({ name, value = '', valueFrom }: EnvVar, path: string): readonly FieldError[] {
  return [
    ...requireFormat(`${path}.name`, name, envNameProblems),
    ...(valueFrom ? validateSource(valueFrom, value !== '', `${path}.valueFrom`) : []),
  ];
}

/**
 * Validates one `envFrom` entry. If the entry has no source or more than one, the error points at the list instead of
 * the entry.
 */
function validateFrom(
  { prefix, configMapRef, secretRef }: EnvFromSource,
  path: string,
  listPath: string,
): readonly FieldError[] {
  return [
    ...optionalFormatted(`${path}.prefix`, prefix, envNameProblems),
    ...(configMapRef ? requireFormat(`${path}.configMapRef.name`, configMapRef.name, dnsSubdomainProblems) : []),
    ...(secretRef ? requireFormat(`${path}.secretRef.name`, secretRef.name, dnsSubdomainProblems) : []),
    ...(!configMapRef && !secretRef
      ? [invalidField(listPath, '', 'must specify one of: `configMapRef` or `secretRef`')]
      : []),
    ...(configMapRef && secretRef
      ? [invalidField(listPath, '', 'may not have more than one field specified at a time')]
      : []),
  ];
}

export function validateEnvironment(
  { env, envFrom }: Pick<Container, 'env' | 'envFrom'>,
  path: string,
): readonly FieldError[] {
  return [
    ...checkEach(env, `${path}.env`, validateVariable),
    ...checkEach(envFrom, `${path}.envFrom`, (source, at) => validateFrom(source, at, `${path}.envFrom`)),
  ];
}
