/**
 * Validation of volume sources, shared by pods and PersistentVolumes. A volume must have exactly one source, and each
 * type of source has its own check.
 */
import { forbidden, invalidField, requiredField, tooLong, type FieldError } from '../field-error.ts';
import type { HostPathVolumeSource, NFSVolumeSource } from '../object.ts';
import { knownValue, notEmpty } from '../validation/checks.ts';
import { invalidAll } from '../validation/metadata.ts';
import { dnsSubdomainProblems } from '../validation/names.ts';
import { staysInside } from '../validation/paths.ts';

type Check<Source> = (source: Source, path: string) => readonly FieldError[];
/**
 * The check for each type of volume source. Key order matters: if several sources are set, the first is validated and
 * the others are reported as forbidden.
 */
export type SourceChecks<Sources> = { readonly [Name in keyof Sources]-?: Check<NonNullable<Sources[Name]>> };

/** Checks that a volume has exactly one source, and validates that source. */
export function sourceErrors<Sources extends object>(
  volume: Sources,
  path: string,
  checks: SourceChecks<Sources>,
): readonly FieldError[] {
  const names = Object.keys(checks) as (keyof Sources & string)[];
  const [first, ...others] = names.filter((name) => volume[name] !== undefined);
  if (first === undefined) return [requiredField(path, 'must specify a volume type')];
  return [
    ...checks[first](volume[first] as NonNullable<Sources[typeof first]>, `${path}.${first}`),
    ...others.map((name) => forbidden(`${path}.${name}`, 'may not specify more than 1 volume type')),
  ];
}

/** Returns a check for a volume source whose only rule is that the given fields are not empty. */
export function requireSourceFields<Source extends object>(
  ...fields: readonly (keyof Source & string)[]
): Check<Source> {
  return (source, path) =>
    fields.flatMap((field) => {
      const value = source[field];
      const isEmpty = value === undefined || value === '' || (Array.isArray(value) && value.length === 0);
      return isEmpty ? [requiredField(`${path}.${field}`)] : [];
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
    ...(path.startsWith('/') ? [] : [invalidField(`${at}.path`, path, 'must be an absolute path')]),
  ];
}

const driverMaxLength = 63;

/** Validates the name of a CSI driver. */
export function driverNameErrors(field: string, driver: string): readonly FieldError[] {
  if (driver === '') return [requiredField(field)];
  return [
    ...(driver.length > driverMaxLength ? [tooLong(field, driverMaxLength)] : []),
    ...invalidAll(field, driver, dnsSubdomainProblems(driver.toLowerCase())),
  ];
}

const removedSources = [
  ['photonPersistentDisk', 'deprecated in v1.11, non-functional in v1.16+'],
  ['gitRepo', 'deprecated in v1.11, and disabled by default in v1.33+'],
  ['scaleIO', 'deprecated in v1.16, non-functional in v1.22+'],
  ['flocker', 'deprecated in v1.22, non-functional in v1.25+'],
  ['storageos', 'deprecated in v1.22, non-functional in v1.25+'],
  ['quobyte', 'deprecated in v1.22, non-functional in v1.25+'],
  ['glusterfs', 'deprecated in v1.25, non-functional in v1.26+'],
  ['cephfs', 'deprecated in v1.28, non-functional in v1.31+'],
  ['rbd', 'deprecated in v1.28, non-functional in v1.31+'],
] as const;

/** Returns a warning if the volume uses a source whose in-tree driver has been removed from Kubernetes. */
export function sourceWarnings(volume: object, path: string): readonly string[] {
  return removedSources.filter(([name]) => name in volume).map(([name, advice]) => `${path}.${name}: ${advice}`);
}
