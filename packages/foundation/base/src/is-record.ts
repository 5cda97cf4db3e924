/** A JSON or YAML object whose fields have not been validated yet. */
export type JsonObject = Readonly<Record<string, unknown>>;

/** True for an object that is neither null nor an array. */
export function isRecord(value: unknown): value is JsonObject {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

/** The mappings in a list. Empty when the value is not a list. */
export function recordsInList(value: unknown): readonly JsonObject[] {
  return Array.isArray(value) ? value.filter(isRecord) : [];
}

/** The value if it is a string, else the empty string. */
export function stringOrEmpty(value: unknown): string {
  return typeof value === 'string' ? value : '';
}
