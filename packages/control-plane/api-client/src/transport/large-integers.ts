/** Keeps a program from sending an integer beyond 2^53 that has lost digits as a number. */
import { OperatingError, isRecord, mayHaveLargeInteger, stringifyExactJson } from '@flotilla/base';

/** True if a number may be the result of rounding an int64. */
const isRounded = (value: unknown): value is number =>
  typeof value === 'number' && Math.abs(value) >= 2 ** 53 && Math.abs(value) <= 2 ** 63;

/** The bounds in a CRD's schema are floats. */
const isBound = (key: string): boolean => /^(?:maximum|minimum|multipleOf)$/u.test(key);

function roundedError(key: string, value: number): OperatingError {
  const text = `the number ${value} in ${JSON.stringify(key)} is beyond 2^53 and may have been rounded`;
  return new OperatingError('API_ROUNDED_INTEGER', `${text}: write it as an int64, which in a program is a bigint`);
}

/**
 * Checks the JSON of a request's body, and returns it.
 * @throws OperatingError `API_ROUNDED_INTEGER` if the body has a number that may have been rounded
 */
export function checkedJson(body: unknown, json = stringifyExactJson(body)): string {
  if (!mayHaveLargeInteger(json)) return json;
  const isDefinition = isRecord(body) && body['kind'] === 'CustomResourceDefinition';
  stringifyExactJson(body, (key, part) => {
    if (isRounded(part) && !(isDefinition && isBound(key))) throw roundedError(key, part);
    return part;
  });
  return json;
}
