/**
 * The checks that Kubernetes declares with `+k8s:` markers. Their messages differ from those of its handwritten checks
 * for the same rule.
 */
import { type FieldError, invalidField } from '../field-error.ts';
import { deepEqual } from '../object-rules.ts';

/** Checks that exactly one of `members` is set. */
export function unionErrors<T extends object>(
  field: string,
  union: T,
  members: readonly (keyof T & string)[],
): readonly FieldError[] {
  const given = members.filter((member) => union[member] !== undefined);
  const names = members.map((member) => `\`${member}\``).join(', ');
  if (given.length === 0) return [invalidField(field, '', `must specify one of: ${names}`)];
  if (given.length === 1) return [];
  return [invalidField(field, `{${given.join(', ')}}`, `must specify exactly one of: ${names}`)];
}

/** Rejects a change to a field, without repeating its value. */
export function changeErrors(field: string, value: unknown, old: unknown): readonly FieldError[] {
  return deepEqual(value, old) ? [] : [invalidField(field, null, 'field is immutable')];
}

/** Rejects a change to any of the fields `names` of the struct at `path`. */
export function changedFieldErrors<T>(
  path: string,
  { value, old }: { readonly value: T; readonly old: T },
  names: readonly (keyof T & string)[],
): readonly FieldError[] {
  return names.flatMap((name) => changeErrors(`${path}.${name}`, value[name], old[name]));
}
