/** A JSON or YAML object whose fields have not been validated yet. */
export type JsonObject = Readonly<Record<string, unknown>>;

/** True for an object that is neither null nor an array. */
export function isRecord(value: unknown): value is JsonObject {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

/** Returns the elements of an array that are objects, or an empty array if `value` is not an array. */
export function recordsInList(value: unknown): readonly JsonObject[] {
  return Array.isArray(value) ? value.filter(isRecord) : [];
}

/** Returns `value` if it is a string, and the empty string otherwise. */
export function stringOrEmpty(value: unknown): string {
  return typeof value === 'string' ? value : '';
}
