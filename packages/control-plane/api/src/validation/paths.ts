/** Checks that file paths in a pod stay inside their directory. */
import { invalidField, type FieldError } from '../field-error.ts';

/** Rejects `..` elements. */
export function staysInside(field: string, path: string): readonly FieldError[] {
  return path.split('/').includes('..') ? [invalidField(field, path, "must not contain '..'")] : [];
}

/** Rejects absolute paths and `..` elements. */
export function relativePathErrors(field: string, path: string): readonly FieldError[] {
  return [
    ...(path.startsWith('/') ? [invalidField(field, path, 'must be a relative path')] : []),
    ...staysInside(field, path),
  ];
}

/**
 * Like `relativePathErrors`, but for files that the kubelet writes. It also rejects paths that begin with `..`, because
 * the kubelet reserves such names.
 */
export function writtenPathErrors(field: string, path: string): readonly FieldError[] {
  const isReserved = path.startsWith('..') && !path.startsWith('../');
  return [
    ...relativePathErrors(field, path),
    ...(isReserved ? [invalidField(field, path, "must not start with '..'")] : []),
  ];
}

/** Validates a file mode, such as 0644. */
export function modeErrors(field: string, mode: number | undefined): readonly FieldError[] {
  const fits = mode === undefined || (mode >= 0 && mode <= 0o777);
  return fits ? [] : [invalidField(field, mode, 'must be a number between 0 and 0777 (octal), both inclusive')];
}
