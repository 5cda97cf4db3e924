/**
 * Validation of the resource names and amounts in container resources and ResourceQuotas, following
 * `pkg/apis/core/helper` in Kubernetes.
 */
import { invalidField, type FieldError } from '../field-error.ts';
import { parseQuantity } from '../units/quantity.ts';
import { invalidAll } from './metadata.ts';
import { qualifiedNameProblems } from './names.ts';

const ofContainers = ['cpu', 'memory', 'ephemeral-storage'] as const;
/** Resources that count objects, so their amounts must be whole numbers. */
const counted = [
  'pods',
  'resourcequotas',
  'services',
  'replicationcontrollers',
  'secrets',
  'configmaps',
  'persistentvolumeclaims',
  'services.nodeports',
  'services.loadbalancers',
];
const ofQuotas: ReadonlySet<string> = new Set([
  ...ofContainers.flatMap((name) => [name, `requests.${name}`, `limits.${name}`]),
  'requests.storage',
  ...counted,
]);

export function isHugePages(name: string): boolean {
  return name.startsWith('hugepages-');
}

/** Returns true for a native resource name, which has either no domain or the `kubernetes.io` domain. */
export function isNative(name: string): boolean {
  return !name.includes('/') || name.includes('kubernetes.io/');
}

/**
 * Returns true for an extended resource name, such as `example.com/gpu`. Extended resources are allocated in whole
 * units and cannot be overcommitted.
 */
export function isExtended(name: string): boolean {
  return !isNative(name) && !name.startsWith('requests.') && qualifiedNameProblems(`requests.${name}`).length === 0;
}

/** Returns true if the resource can be overcommitted, so that a request may be lower than the limit. */
export function isOvercommitAllowed(name: string): boolean {
  return isNative(name) && !isHugePages(name);
}

export function isQuotaResource(name: string): boolean {
  return ofQuotas.has(name) || isHugePages(name) || name.startsWith('requests.hugepages-');
}

/**
 * Validates a resource name, which must be a standard name or have a domain prefix. `field` is the field path of the
 * entry.
 */
export function resourceNameErrors(field: string, name: string): readonly FieldError[] {
  const malformed = invalidAll(field, name, qualifiedNameProblems(name));
  if (malformed.length > 0 || name.includes('/') || name === 'storage' || isQuotaResource(name)) return malformed;
  return [invalidField(field, name, 'must be a standard resource type or fully qualified')];
}

/** Validates a resource name in the requests or limits of a container. */
export function containerResourceErrors(field: string, name: string): readonly FieldError[] {
  const errors = resourceNameErrors(field, name);
  if (!name.includes('/')) {
    const isKnown = isHugePages(name) || ofContainers.some((known) => known === name);
    return isKnown ? errors : [...errors, invalidField(field, name, 'must be a standard resource for containers')];
  }
  if (isNative(name) || isExtended(name)) return errors;
  return [...errors, invalidField(field, name, "doesn't follow extended resource name standard")];
}

/**
 * Checks that a resource amount is not negative. For object counts and extended resources, it must also be an integer.
 */
export function amountErrors(field: string, name: string, amount: string): readonly FieldError[] {
  const { nanos } = parseQuantity(amount);
  const isWhole = nanos % 1_000_000_000n === 0n;
  return [
    ...(nanos < 0n ? [invalidField(field, amount, 'must be greater than or equal to 0')] : []),
    ...(!isWhole && (counted.includes(name) || isExtended(name))
      ? [invalidField(field, amount, 'must be an integer')]
      : []),
  ];
}

export function positiveAmountErrors(field: string, amount: string): readonly FieldError[] {
  return parseQuantity(amount).nanos > 0n ? [] : [invalidField(field, amount, 'must be greater than zero')];
}
