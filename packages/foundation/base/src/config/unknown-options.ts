/** Finds misspelled keys in the options objects of public functions, which callers without a type checker would miss. */
import { isRecord } from '../is-record.ts';

/**
 * Returns a message for each key of `options` that is not `known`, or one message if `options` is not an object.
 * @param path the name of the option that holds `options`, if they are nested
 */
export function findUnknownOptions<T extends object>(
  options: T | undefined,
  known: readonly (keyof T & string)[],
  path?: string,
): string[] {
  if (options === undefined) return [];
  if (!isRecord(options)) return [`${path ?? 'options'}: expected { ${known.join(', ')} }`];
  const prefix = path === undefined ? '' : `${path}.`;
  return Object.keys(options)
    .filter((key) => !known.some((name) => name === key))
    .map((key) => `${prefix}${key}: there is no such option; expected { ${known.join(', ')} }`);
}
