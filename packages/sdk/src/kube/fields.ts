/** Reads untyped JSON. */
import { isRecord } from '@flotilla/base';

export type Fields = Readonly<Record<string, unknown>>;

/** The mappings in a list. Empty when the value is not a list. */
export function listOf(value: unknown): readonly Fields[] {
  return Array.isArray(value) ? value.filter(isRecord) : [];
}

/** The value if it is a string, else the empty string. */
export function textOf(value: unknown): string {
  return typeof value === 'string' ? value : '';
}
