/**
 * Validation of container and pod-level resources. For example, resource names must be valid, and a request may not
 * exceed its limit.
 */
import { getOwnEntry } from '../../object-rules.ts';
import type { PodSpec, ResourceClaim, ResourceRequirements } from '../../object.ts';
import {
  collectErrors,
  duplicateField,
  forbidden,
  invalidField,
  requiredField,
  notFound,
  notSupported,
  type FieldError,
} from '../../field-error.ts';
import { compareQuantities, parseQuantity } from '../../units/quantity.ts';
import { checkEach, optionalFormatted } from '../../validation/checks.ts';
import { dnsLabelProblems } from '../../validation/names.ts';
import {
  amountErrors,
  containerResourceErrors,
  isHugePages,
  isOvercommitAllowed,
  resourceNameErrors,
} from '../../validation/resource-names.ts';
import { totalLimits, totalRequests } from '../total-requests.ts';

type NameCheck = (field: string, name: string) => readonly FieldError[];

function compare(a: string, b: string): -1 | 0 | 1 {
  return compareQuantities(parseQuantity(a), parseQuantity(b));
}

/** Checks that an amount of huge pages is a multiple of the page size, such as 2Mi for `hugepages-2Mi`. */
function pageErrors(name: string, amount: string, path: string): readonly FieldError[] {
  if (!isHugePages(name)) return [];
  const sizeText = name.slice('hugepages-'.length);
  const size = /^\d{1,18}(?:[KMGTPE]i|[kMGTPE])?$/u.test(sizeText) ? parseQuantity(sizeText).nanos : 0n;
  const isMultiple = size > 0n && parseQuantity(amount).nanos % size === 0n;
  return isMultiple ? [] : [invalidField(path, amount, `${amount} is not positive integer multiple of ${name}`)];
}

function requestErrors(
  name: string,
  request: string,
  { limit, path }: { readonly limit: string | undefined; readonly path: string },
): readonly FieldError[] {
  if (limit === undefined) {
    return isOvercommitAllowed(name)
      ? []
      : [requiredField(`${path}.limits`, 'Limit must be set for non overcommitable resources')];
  }
  const order = compare(request, limit);
  if (order !== 0 && !isOvercommitAllowed(name)) {
    return [invalidField(`${path}.requests`, request, `must be equal to ${name} limit of ${limit}`)];
  }
  return order > 0
    ? [invalidField(`${path}.requests`, request, `must be less than or equal to ${name} limit of ${limit}`)]
    : [];
}

/**
 * Validates `resources.claims`. Each entry must name a claim of the pod. A claim may be listed either once as a whole
 * or once for each of its requests, but not both.
 */
function claimErrors(
  claims: readonly ResourceClaim[] | undefined,
  path: string,
  claimNames: ReadonlySet<string>,
): readonly FieldError[] {
  const seen = new Set<string>();
  const namedWithRequest = new Set<string>();
  const known = (): string =>
    claimNames.size === 0 ? ' which is empty' : `: ${[...claimNames].toSorted().join(', ')}`;
  return checkEach(claims, path, ({ name, request = '' }, at) => {
    if (name === '') return [requiredField(at)];
    const key = request === '' ? name : `${name}/${request}`;
    const isTaken = seen.has(name) || seen.has(key) || (request === '' && namedWithRequest.has(name));
    seen.add(key);
    if (request !== '') namedWithRequest.add(name);
    return [
      ...optionalFormatted(`${at}.request`, request, dnsLabelProblems),
      ...(isTaken ? [duplicateField(at, seen.has(name) ? name : key)] : []),
      ...(claimNames.has(name)
        ? []
        : [notFound(at, name, `must be one of the names in pod.spec.resourceClaims${known()}`)]),
    ];
  });
}

function requirementErrors(
  { limits = {}, requests = {} }: ResourceRequirements,
  path: string,
  checkName: NameCheck,
): readonly FieldError[] {
  const listErrors = (list: typeof limits, listPath: string): readonly FieldError[] =>
    collectErrors(Object.entries(list), ([name, amount]) => {
      const at = `${listPath}[${name}]`;
      const errors = [...checkName(at, name), ...amountErrors(at, name, amount)];
      return errors.length > 0 ? errors : pageErrors(name, amount, at);
    });
  const names = [...Object.keys(limits), ...Object.keys(requests)];
  const onlyPages = names.some(isHugePages) && !names.includes('cpu') && !names.includes('memory');
  return [
    ...listErrors(limits, `${path}.limits`),
    ...listErrors(requests, `${path}.requests`),
    ...collectErrors(Object.entries(requests), ([name, request]) =>
      requestErrors(name, request, { limit: getOwnEntry(limits, name), path }),
    ),
    ...(onlyPages ? [forbidden(path, 'HugePages require cpu or memory')] : []),
  ];
}

export function validateResources(
  resources: ResourceRequirements | undefined,
  path: string,
  claimNames: ReadonlySet<string>,
): readonly FieldError[] {
  if (!resources?.limits && !resources?.requests && !resources?.claims) return [];
  return [
    ...requirementErrors(resources, path, containerResourceErrors),
    ...claimErrors(resources.claims, `${path}.claims`, claimNames),
  ];
}

function podResourceErrors(field: string, name: string): readonly FieldError[] {
  const errors = resourceNameErrors(field, name);
  const isKnown = name === 'cpu' || name === 'memory' || isHugePages(name);
  return errors.length > 0 || isKnown ? errors : [notSupported(field, name, ['cpu', 'hugepages-', 'memory'])];
}

/**
 * Validates pod-level resources. The pod's requests must cover the total requests of its containers, and no container
 * limit may exceed the pod's limit.
 */
export function validatePodResources(
  spec: PodSpec,
  specPath: string,
  claimNames: ReadonlySet<string>,
): readonly FieldError[] {
  const { resources, containers, os } = spec;
  if (!resources) return [];
  const path = `${specPath}.resources`;
  if (os?.name === 'windows') return [forbidden(path, 'may not be set for a windows pod')];
  const { limits = {}, requests = {}, claims } = resources;
  const together = totalRequests(spec);
  const tooLittle = collectErrors(Object.entries(requests), ([name, request]) => {
    const sum = getOwnEntry(together, name) ?? '0';
    const detail = `must be greater than or equal to aggregate container requests of ${sum}`;
    return compare(sum, request) > 0 ? [invalidField(`${path}.requests[${name}]`, request, detail)] : [];
  });
  const tooFewPages = Object.entries(totalLimits(spec)).flatMap(([name, sum]) => {
    const limit = getOwnEntry(limits, name);
    if (!isHugePages(name) || limit === undefined || compare(sum, limit) <= 0) return [];
    const detail = `must be greater than or equal to aggregate container limits of ${sum}`;
    return [invalidField(`${path}.limits[${name}]`, limit, detail)];
  });
  const above = collectErrors(containers, (container, index) =>
    Object.entries(container.resources?.limits ?? {}).flatMap(([name, limit]) => {
      const ofPod = getOwnEntry(limits, name);
      if (ofPod === undefined || compare(limit, ofPod) <= 0) return [];
      const at = `${path}.containers[${index}][${name}].limits`;
      return [invalidField(at, limit, `must be less than or equal to pod limits of ${ofPod}`)];
    }),
  );
  return [
    ...(claims ? [forbidden(`${path}.claims`, 'claims may not be set for Resources at pod-level')] : []),
    ...requirementErrors(resources, path, podResourceErrors),
    ...claimErrors(claims, `${path}.claims`, claimNames),
    ...tooLittle,
    ...tooFewPages,
    ...above,
  ];
}

/** Validates the overhead of a pod, which is the resources that the container runtime itself consumes for the pod. */
export function validateOverhead(overhead: PodSpec['overhead'], path: string): readonly FieldError[] {
  return overhead ? requirementErrors({ limits: overhead }, path, containerResourceErrors) : [];
}
