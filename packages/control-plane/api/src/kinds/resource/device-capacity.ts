/**
 * Validation of capacity request policies. Such a policy restricts the amounts of capacity that a ResourceClaim may
 * request from a device shared by several claims.
 */
import { type FieldError, forbidden, invalidField, requiredField } from '../../field-error.ts';
import type { resourceV1 as v1 } from '../../object.ts';
import { addQuantities, formatQuantity, parseQuantity, quantityUnits } from '../../units/quantity.ts';
import { checkEach } from '../../validation/checks.ts';
import { listErrors } from './device-lists.ts';

const validValuesMax = 10;

interface Amounts {
  readonly capacity: string;
  /** The default amount, used for a claim that does not request a specific amount. */
  readonly usual: string;
}

function exceeds(amount: string | undefined, limit: string | undefined): boolean {
  return amount !== undefined && limit !== undefined && parseQuantity(amount).nanos > parseQuantity(limit).nanos;
}

function valuesErrors(values: readonly string[], path: string, { capacity, usual }: Amounts): readonly FieldError[] {
  const fits = (value: string, at: string): readonly FieldError[] =>
    exceeds(value, capacity) ? [invalidField(at, value, `option is larger than capacity value: ${capacity}`)] : [];
  return [
    ...checkEach(values, path, (value, at, index) =>
      exceeds(values[index - 1], value) ? [invalidField(at, value, 'values must be sorted in ascending order')] : [],
    ),
    ...listErrors(values, path, fits, { max: validValuesMax, keyOf: (value) => String(quantityUnits(value)) }),
    ...(values.some((value) => !exceeds(value, usual) && !exceeds(usual, value))
      ? []
      : [invalidField(path, usual, 'default value is not valid according to the requestPolicy')]),
  ];
}

function rangeErrors(range: v1.CapacityRequestPolicyRange, path: string, { capacity, usual }: Amounts) {
  const { min, max, step } = range;
  if (min === undefined) return [requiredField(`${path}.min`, 'required when validRange is defined')];
  const atMost = (field: string, amount: string | undefined, limit: string | undefined, detail: string) =>
    exceeds(amount, limit) ? [invalidField(`${path}.${field}`, amount, `${detail}: ${limit ?? ''}`)] : [];
  const errors = [
    ...atMost('min', min, capacity, 'min is larger than capacity value'),
    ...(exceeds(min, usual) ? [invalidField(`${path}.default`, usual, `default is less than min: ${min}`)] : []),
    ...atMost('max', min, max, 'min is larger than max'),
    ...atMost('max', max, capacity, 'max is larger than capacity value'),
    ...atMost('default', usual, max, 'default is more than max'),
  ];
  if (step === undefined) return errors;
  const field = `${path}.step`;
  if (!exceeds(step, '0')) return [...errors, invalidField(field, step, 'must be greater than zero')];
  const second = formatQuantity(addQuantities(parseQuantity(min), parseQuantity(step)));
  return [
    ...errors,
    ...(exceeds(second, capacity)
      ? [invalidField(field, step, `one step ${second} is larger than capacity value: ${capacity}`)]
      : []),
    ...[usual, max ?? min]
      .filter((amount) => (quantityUnits(amount) - quantityUnits(min)) % quantityUnits(step) !== 0)
      .map((amount) => invalidField(field, amount, `value is not a multiple of a given step (${step}) from (${min})`)),
  ];
}

export function requestPolicyErrors(
  { value: capacity, requestPolicy }: v1.DeviceCapacity,
  path: string,
  { allowMultipleAllocations = false }: v1.Device,
): readonly FieldError[] {
  if (!requestPolicy) return [];
  if (!allowMultipleAllocations) return [forbidden(path, 'allowMultipleAllocations must be true')];
  const { default: usual, validValues, validRange } = requestPolicy;
  if (validValues && validRange) {
    const both = 'exactly one policy can be specified, cannot specify "validValues" and "validRange" at the same time';
    return [forbidden(path, both)];
  }
  if (usual === undefined) {
    const policy = validValues ? 'validValues' : 'validRange';
    return validValues || validRange ? [requiredField(`${path}.default`, `required when ${policy} is defined`)] : [];
  }
  if (validValues) return valuesErrors(validValues, `${path}.validValues`, { capacity, usual });
  return validRange ? rangeErrors(validRange, `${path}.validRange`, { capacity, usual }) : [];
}
