/** How volumes may be mounted, and the short forms that kubectl prints. */
import { type FieldError, collectErrors, forbidden, notSupported } from '../field-error.ts';

const shortForms: Readonly<Record<string, string>> = {
  ReadWriteOnce: 'RWO',
  ReadOnlyMany: 'ROX',
  ReadWriteMany: 'RWX',
  ReadWriteOncePod: 'RWOP',
};

const accessModes = Object.keys(shortForms).toSorted();

/** Each mode once, in a fixed order. */
export function accessModesText(modes: readonly string[] | undefined): string {
  return Object.entries(shortForms)
    .flatMap(([mode, shortForm]) => (modes?.includes(mode) ? shortForm : []))
    .join(',');
}

/** `ReadWriteOncePod` cannot be combined with other modes. */
export function accessModeErrors(modes: readonly string[] = [], path: string): readonly FieldError[] {
  const known = modes.filter((mode) => accessModes.includes(mode));
  const isMixed = known.includes('ReadWriteOncePod') && known.some((mode) => mode !== 'ReadWriteOncePod');
  return [
    ...collectErrors(modes, (mode) => (accessModes.includes(mode) ? [] : [notSupported(path, mode, accessModes)])),
    ...(isMixed ? [forbidden(path, 'may not use ReadWriteOncePod with other access modes')] : []),
  ];
}
