/** JSON values of custom resources, of which nothing is known but what their schema says. */
import type { JsonObject } from '@flotilla/base';

/** The value at a key that the object itself has: `constructor` is no field of every object. */
export function ownValue(object: JsonObject, key: string): unknown {
  return Object.hasOwn(object, key) ? object[key] : undefined;
}

/** `spec.versions`; the empty path stands for the whole value. */
export function childPath(path: string, name: string): string {
  return path === '' ? name : `${path}.${name}`;
}

/** The field that Kubernetes names in an error about the whole value. */
export const wholeValue = '<nil>';

/** A text, number or truth value as a text; anything else is empty. */
export function scalarText(value: unknown): string {
  return typeof value === 'string' || typeof value === 'number' || typeof value === 'boolean' ? String(value) : '';
}
