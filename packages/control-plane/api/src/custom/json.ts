/** Helpers for the untyped JSON values of custom resources, whose structure is described only by the CRD's schema. */
import { type JsonObject, isJsonNumber } from '@flotilla/base';

/**
 * Returns the object's own property `key`. Inherited properties are ignored, so that `constructor` does not appear to
 * be a field of every object.
 */
export function ownValue(object: JsonObject, key: string): unknown {
  return Object.hasOwn(object, key) ? object[key] : undefined;
}

/** Appends a field name to a dotted path, giving for example `spec.versions`. The empty path denotes the root value. */
export function childPath(path: string, name: string): string {
  return path === '' ? name : `${path}.${name}`;
}

/** The field path that Kubernetes reports for an error about the root value. */
export const wholeValue = '<nil>';

/** Converts a string, number or boolean to a string. Returns the empty string for any other value. */
export function scalarText(value: unknown): string {
  return typeof value === 'string' || isJsonNumber(value) || typeof value === 'boolean' ? String(value) : '';
}
