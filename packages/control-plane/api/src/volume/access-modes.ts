/** Validation of volume access modes, and the abbreviations that kubectl prints for them. */
import { type FieldError, collectErrors, forbidden, notSupported } from '../field-error.ts';

const shortForms: Readonly<Record<string, string>> = {
  ReadWriteOnce: 'RWO',
  ReadOnlyMany: 'ROX',
  ReadWriteMany: 'RWX',
  ReadWriteOncePod: 'RWOP',
};

const accessModes = Object.keys(shortForms).toSorted();

/** Formats access modes as abbreviations, such as `RWO,ROX`, in a fixed order and without duplicates. */
export function accessModesText(modes: readonly string[] | undefined): string {
  return Object.entries(shortForms)
    .flatMap(([mode, shortForm]) => (modes?.includes(mode) ? shortForm : []))
    .join(',');
}

/**
 * Validates a list of access modes. Each mode must be known, and `ReadWriteOncePod` cannot be combined with other
 * modes.
 */
export function accessModeErrors(modes: readonly string[] = [], path: string): readonly FieldError[] {
  const known = modes.filter((mode) => accessModes.includes(mode));
  const isMixed = known.includes('ReadWriteOncePod') && known.some((mode) => mode !== 'ReadWriteOncePod');
  return [
    ...collectErrors(modes, (mode) => (accessModes.includes(mode) ? [] : [notSupported(path, mode, accessModes)])),
    ...(isMixed ? [forbidden(path, 'may not use ReadWriteOncePod with other access modes')] : []),
  ];
}
