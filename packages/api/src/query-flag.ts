/** A boolean in the query of a request. */

/** As Kubernetes reads it: all but `false` and `0` is true, also the empty text. Python's clients write `False`. Undefined when absent. */
export function queryFlag(query: URLSearchParams, name: string): boolean | undefined {
  const text = query.get(name);
  return text === null ? undefined : text.toLowerCase() !== 'false' && text !== '0';
}
