/** Parsing of boolean query parameters in API requests. */

/**
 * Parses a boolean query parameter as Kubernetes does: everything but `false` (in any case) and `0` is true, even the
 * empty string. Undefined if absent.
 */
export function queryFlag(query: URLSearchParams, name: string): boolean | undefined {
  const text = query.get(name);
  return text === null ? undefined : text.toLowerCase() !== 'false' && text !== '0';
}
