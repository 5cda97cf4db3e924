/** The names of what containers ask for and quotas count, and how much of it there may be (`pkg/apis/core/helper`). */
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

/** Names without a domain, or with Kubernetes' own. */
export function isNative(name: string): boolean {
  return !name.includes('/') || name.includes('kubernetes.io/');
}

/** Devices and the like, `example.com/gpu`: given out whole, never more than there are. */
export function isExtended(name: string): boolean {
  return !isNative(name) && !name.startsWith('requests.') && qualifiedNameProblems(`requests.${name}`).length === 0;
}

/** Whether a node may promise more of this resource than it has. */
export function isOvercommitAllowed(name: string): boolean {
  return isNative(name) && !isHugePages(name);
}

export function isQuotaResource(name: string): boolean {
  return ofQuotas.has(name) || isHugePages(name) || name.startsWith('requests.hugepages-');
}

/** Errors of any name of a resource; `field` is its place in a list. */
export function resourceNameErrors(field: string, name: string): readonly FieldError[] {
  const malformed = invalidAll(field, name, qualifiedNameProblems(name));
  if (malformed.length > 0 || name.includes('/') || name === 'storage' || isQuotaResource(name)) return malformed;
  return [invalidField(field, name, 'must be a standard resource type or fully qualified')];
}

/** Errors of the name of what a container may ask for. */
export function containerResourceErrors(field: string, name: string): readonly FieldError[] {
  const errors = resourceNameErrors(field, name);
  if (!name.includes('/')) {
    const isKnown = isHugePages(name) || ofContainers.some((known) => known === name);
    return isKnown ? errors : [...errors, invalidField(field, name, 'must be a standard resource for containers')];
  }
  if (isNative(name) || isExtended(name)) return errors;
  return [...errors, invalidField(field, name, "doesn't follow extended resource name standard")];
}

/** An amount is not negative, and whole where the resource is. */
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
