/** Sources of storage: each kind of source has a check, and a volume has exactly one source. */
import { forbidden, invalid, missing, type FieldError } from '../field-error.ts';
import type { FlexVolumeSource, HostPathVolumeSource, ISCSIVolumeSource, NFSVolumeSource } from '../object.ts';
import { knownValue, notEmpty, within } from '../validation/checks.ts';
import { invalidAll } from '../validation/metadata.ts';
import { dnsSubdomainProblems } from '../validation/names.ts';
import { staysInside } from '../validation/paths.ts';

type Check<Source> = (source: Source, path: string) => readonly FieldError[];
/** In the order in which a second source is noticed. */
export type SourceChecks<Sources> = { readonly [Name in keyof Sources]-?: Check<NonNullable<Sources[Name]>> };

/** Errors of the source, of there being none, and of there being others. */
export function sourceErrors<Sources extends object>(
  volume: Sources,
  path: string,
  checks: SourceChecks<Sources>,
): readonly FieldError[] {
  const names = Object.keys(checks) as (keyof Sources & string)[];
  const [first, ...others] = names.filter((name) => volume[name] !== undefined);
  if (first === undefined) return [missing(path, 'must specify a volume type')];
  return [
    ...checks[first](volume[first] as NonNullable<Sources[typeof first]>, `${path}.${first}`),
    ...others.map((name) => forbidden(`${path}.${name}`, 'may not specify more than 1 volume type')),
  ];
}

/** The check of a source with no other rule than that some fields are there. */
export function needs<Source extends object>(...fields: readonly (keyof Source & string)[]): Check<Source> {
  return (source, path) =>
    fields.flatMap((field) => {
      const value = source[field];
      const isEmpty = value === undefined || value === '' || (Array.isArray(value) && value.length === 0);
      return isEmpty ? [missing(`${path}.${field}`)] : [];
    });
}

const hostPathTypes = [
  '',
  'BlockDevice',
  'CharDevice',
  'Directory',
  'DirectoryOrCreate',
  'File',
  'FileOrCreate',
  'Socket',
];

export function hostPathErrors({ path, type }: HostPathVolumeSource, at: string): readonly FieldError[] {
  return [
    ...notEmpty(`${at}.path`, path),
    ...staysInside(`${at}.path`, path),
    ...knownValue(`${at}.type`, type, hostPathTypes),
  ];
}

export function nfsErrors({ server, path }: NFSVolumeSource, at: string): readonly FieldError[] {
  return [
    ...notEmpty(`${at}.server`, server),
    ...notEmpty(`${at}.path`, path),
    ...(path.startsWith('/') ? [] : [invalid(`${at}.path`, path, 'must be an absolute path')]),
  ];
}

type Iscsi = Omit<ISCSIVolumeSource, 'secretRef'> & { readonly secretRef?: object | undefined };

export function iscsiErrors(source: Iscsi, at: string): readonly FieldError[] {
  const { targetPortal, iqn, lun, secretRef } = source;
  const needsSecret = source.chapAuthDiscovery === true || source.chapAuthSession === true;
  return [
    ...notEmpty(`${at}.targetPortal`, targetPortal),
    ...notEmpty(`${at}.iqn`, iqn),
    ...(iqn === '' || /^(?:iqn|eui|naa)/u.test(iqn)
      ? []
      : [invalid(`${at}.iqn`, iqn, 'must be valid format starting with iqn, eui, or naa')]),
    ...within(`${at}.lun`, lun, { min: 0, max: 255 }),
    ...(needsSecret && !secretRef ? [missing(`${at}.secretRef`)] : []),
  ];
}

export function flexErrors(
  { driver, options = {} }: Pick<FlexVolumeSource, 'driver' | 'options'>,
  at: string,
): readonly FieldError[] {
  return [
    ...notEmpty(`${at}.driver`, driver),
    ...Object.keys(options).flatMap((key) =>
      /(?:^|\.)(?:kubernetes|k8s)\.io$/iu.test(key.split('/')[0] ?? '')
        ? [invalid(`${at}.options[${key}]`, key, 'kubernetes.io and k8s.io namespaces are reserved')]
        : [],
    ),
  ];
}

/** The name of a driver for the Container Storage Interface. */
export function driverNameErrors(field: string, driver: string): readonly FieldError[] {
  return driver === '' ? [missing(field)] : invalidAll(field, driver, dnsSubdomainProblems(driver.toLowerCase()));
}
