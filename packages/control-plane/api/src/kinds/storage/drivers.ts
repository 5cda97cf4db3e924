/** Validation of the driver name and the parameters of a StorageClass or VolumeAttributesClass. */
import { type FieldError, invalidField, requiredField, tooLong } from '../../field-error.ts';
import type { StringMap } from '../../object.ts';
import { requireFormat } from '../../validation/checks.ts';
import { qualifiedNameProblems } from '../../validation/names.ts';

const parametersMax = 512;
const parametersMaxBytes = 256 * 1024;

/** Validates the name of a storage driver. Uppercase letters are allowed and treated as lowercase. */
export function driverErrors(field: string, driver: string): readonly FieldError[] {
  return requireFormat(field, driver, (name) => qualifiedNameProblems(name.toLowerCase()));
}

export function parameterErrors(parameters: StringMap = {}): readonly FieldError[] {
  const entries = Object.entries(parameters);
  const bytes = entries.reduce((sum, [key, value]) => sum + Buffer.byteLength(key) + Buffer.byteLength(value), 0);
  return [
    ...(entries.length > parametersMax ? [tooLong('parameters', parametersMax)] : []),
    ...(Object.hasOwn(parameters, '') ? [invalidField('parameters', '', 'field can not be empty.')] : []),
    ...(bytes > parametersMaxBytes ? [tooLong('parameters', parametersMaxBytes)] : []),
  ];
}

/** Validates the parameters of a storage driver as `parameterErrors` does, and also requires at least one parameter. */
export function requiredParameterErrors(parameters: StringMap = {}): readonly FieldError[] {
  const isEmpty = Object.keys(parameters).length === 0;
  return [
    ...parameterErrors(parameters),
    ...(isEmpty ? [requiredField('parameters', 'must contain at least one key/value pair')] : []),
  ];
}
