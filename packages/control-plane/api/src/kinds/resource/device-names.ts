/**
 * Validation of the names used in dynamic resource allocation: the names of drivers, pools, devices, attributes and
 * binding conditions.
 */
import { type FieldError, invalidField, requiredField, tooLong } from '../../field-error.ts';
import type { resourceV1 as v1 } from '../../object.ts';
import { invalidAll } from '../../validation/metadata.ts';
import {
  dnsLabelProblems,
  dnsSubdomainProblems,
  identifierProblems,
  qualifiedNameProblems,
} from '../../validation/names.ts';
import { byValue, listErrors } from './device-lists.ts';

const driverMaxLength = 63;
const poolMaxLength = 253;
const bindingConditionsMax = 4;

export function driverErrors(field: string, driver: string, lengthUnit?: 'characters'): readonly FieldError[] {
  if (driver === '') return [requiredField(field)];
  return [
    ...(driver.length > driverMaxLength ? [tooLong(field, driverMaxLength, lengthUnit)] : []),
    ...invalidAll(field, driver, dnsSubdomainProblems(driver.toLowerCase())),
  ];
}

/** Validates the name of a request, device or counter, which must be a DNS label. */
export function wordErrors(field: string, word: string): readonly FieldError[] {
  return invalidAll(field, word, dnsLabelProblems(word));
}

export function poolErrors(field: string, pool: string): readonly FieldError[] {
  if (pool === '') return [requiredField(field)];
  return [
    ...(pool.length > poolMaxLength ? [tooLong(field, poolMaxLength)] : []),
    ...pool.split('/').flatMap((part) => invalidAll(field, part, dnsSubdomainProblems(part))),
  ];
}

/**
 * Validates the name of a device attribute or capacity, with or without a domain: `memory` or `gpu.example.com/memory`.
 */
export function attributeErrors(field: string, name: string, { isDeclared = false } = {}): readonly FieldError[] {
  const [first = '', second, ...more] = name.split('/');
  if (second === undefined) return invalidAll(field, first, identifierProblems(first));
  // A name with several slashes is accepted, because Kubernetes does not validate such names either.
  if (more.length > 0) return [];
  return [
    ...(first === ''
      ? [invalidField(field, '', `${isDeclared ? 'prefix' : 'the domain'} must not be empty`)]
      : driverErrors(field, first)),
    ...(second === ''
      ? [invalidField(field, '', `${isDeclared ? 'name' : 'the name'} must not be empty`)]
      : invalidAll(field, second, identifierProblems(second))),
  ];
}

/** Validates an attribute name that must include its domain, such as `gpu.example.com/memory`. */
export function fullAttributeErrors(field: string, name: string): readonly FieldError[] {
  const hasDomain = name.includes('/');
  return [
    ...(hasDomain
      ? []
      : [invalidField(field, name, 'a fully qualified name must be a domain and a name separated by a slash')]),
    ...attributeErrors(field, name, { isDeclared: field.endsWith('.matchAttribute') }),
  ];
}

/**
 * Validates the `bindingConditions` of a device (which must be true before a pod is bound) and its
 * `bindingFailureConditions` (which signal that binding has failed).
 */
export function bindingErrors(
  conditions: Pick<v1.Device, 'bindingConditions' | 'bindingFailureConditions'>,
  path: string,
): readonly FieldError[] {
  const { bindingConditions: ready, bindingFailureConditions: failed } = conditions;
  const [readyPath, failedPath] = [`${path}.bindingConditions`, `${path}.bindingFailureConditions`];
  const rules = { ...byValue, max: bindingConditionsMax };
  const nameErrors = (name: string, at: string) => invalidAll(at, name, qualifiedNameProblems(name));
  const overlap = 'bindingFailureConditions must not overlap with bindingConditions';
  return [
    ...listErrors(ready, readyPath, nameErrors, rules),
    ...listErrors(
      failed,
      failedPath,
      (name, at) => [...nameErrors(name, at), ...(ready?.includes(name) ? [invalidField(at, name, overlap)] : [])],
      rules,
    ),
    ...(failed && !ready
      ? [invalidField(readyPath, null, 'bindingConditions are required to use bindingFailureConditions')]
      : []),
    ...(ready && !failed
      ? [invalidField(failedPath, null, 'bindingFailureConditions are required to use bindingConditions')]
      : []),
  ];
}
