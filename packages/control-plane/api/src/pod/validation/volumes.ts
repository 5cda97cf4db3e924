/** Validation of the volumes of a pod. Each volume needs a name and exactly one source. */
import type {
  DownwardAPIVolumeFile,
  DownwardAPIVolumeSource,
  EmptyDirVolumeSource,
  EphemeralVolumeSource,
  ImageVolumeSource,
  KeyToPath,
  ObjectMeta,
  ProjectedVolumeSource,
  Volume,
  VolumeProjection,
  VolumeSource,
} from '../../object.ts';
import {
  type FieldError,
  collectErrors,
  duplicateField,
  forbidden,
  invalidField,
  requiredField,
} from '../../field-error.ts';
import { parseQuantity } from '../../units/quantity.ts';
import {
  checkEach,
  requireFormat,
  notEmpty,
  requireOneOf,
  optionalFormatted,
  findRepeatedIndexes,
  tokenLifeErrors,
} from '../../validation/checks.ts';
import {
  certificateFileFields,
  podCertificateSourceErrors,
  trustBundleSourceErrors,
} from './certificate-projections.ts';
import { validateAnnotations, validateLabels } from '../../validation/metadata.ts';
import { dnsLabelProblems, dnsSubdomainProblems } from '../../validation/names.ts';
import { modeErrors, relativePathErrors, writtenPathErrors } from '../../validation/paths.ts';
import { pullPolicies } from './container.ts';
import { fileFieldPaths, validateFieldRef, validateResourceRef } from './env.ts';
import { validateClaimSpec } from '../../volume/claim-spec.ts';
import {
  type SourceChecks,
  driverNameErrors,
  hostPathErrors,
  nfsErrors,
  requireSourceFields,
  sourceErrors,
} from '../../volume/sources.ts';
import { iscsiInterfaceErrors, vendorChecks } from '../../volume/vendor-sources.ts';

interface KeyedSource {
  readonly items?: readonly KeyToPath[] | undefined;
  readonly defaultMode?: number | undefined;
}

/** Validates the file modes and the key-to-path `items` of a ConfigMap or Secret volume source. */
function itemErrors({ items, defaultMode }: KeyedSource, path: string): readonly FieldError[] {
  return [
    ...modeErrors(`${path}.defaultMode`, defaultMode),
    ...checkEach(items, `${path}.items`, (item, at) => [
      ...notEmpty(`${at}.key`, item.key),
      ...notEmpty(`${at}.path`, item.path),
      ...writtenPathErrors(`${at}.path`, item.path),
      ...modeErrors(`${at}.mode`, item.mode),
    ]),
  ];
}

/**
 * Validates one file of a downward API volume. As in Kubernetes, the errors point at the volume instead of the file.
 */
function fieldFileErrors(
  { path: file, fieldRef, resourceFieldRef, mode }: DownwardAPIVolumeFile,
  path: string,
): readonly FieldError[] {
  return [
    ...notEmpty(`${path}.path`, file),
    ...writtenPathErrors(`${path}.path`, file),
    ...(fieldRef ? validateFieldRef(fieldRef, `${path}.fieldRef`, fileFieldPaths) : []),
    ...(fieldRef && resourceFieldRef
      ? [invalidField(path, 'resource', 'fieldRef and resourceFieldRef can not be specified simultaneously')]
      : []),
    ...(!fieldRef && resourceFieldRef
      ? validateResourceRef(resourceFieldRef, `${path}.resourceFieldRef`, { inVolume: true })
      : []),
    ...(!fieldRef && !resourceFieldRef
      ? [requiredField(path, 'one of fieldRef and resourceFieldRef is required')]
      : []),
    ...modeErrors(`${path}.mode`, mode),
  ];
}

function fieldVolumeErrors({ items = [], defaultMode }: DownwardAPIVolumeSource, path: string): readonly FieldError[] {
  return [
    ...modeErrors(`${path}.defaultMode`, defaultMode),
    ...collectErrors(items, (file) => fieldFileErrors(file, path)),
  ];
}

function tokenErrors(
  { expirationSeconds, path: file }: NonNullable<VolumeProjection['serviceAccountToken']>,
  path: string,
  volumePath: string,
): readonly FieldError[] {
  return [
    ...tokenLifeErrors(`${path}.expirationSeconds`, expirationSeconds),
    ...(file === '' ? [requiredField(`${volumePath}.path`)] : writtenPathErrors(`${volumePath}.path`, file)),
  ];
}

function projectionErrors(projection: VolumeProjection, path: string, volumePath: string): readonly FieldError[] {
  const { secret, configMap, downwardAPI, serviceAccountToken, clusterTrustBundle, podCertificate } = projection;
  const count = Object.values(projection).filter((source) => source !== undefined).length;
  return [
    ...(secret ? [...notEmpty(`${path}.secret.name`, secret.name), ...itemErrors(secret, `${path}.secret`)] : []),
    ...(configMap
      ? [...notEmpty(`${path}.configMap.name`, configMap.name), ...itemErrors(configMap, `${path}.configMap`)]
      : []),
    ...collectErrors(downwardAPI?.items ?? [], (file) => fieldFileErrors(file, `${path}.downwardAPI`)),
    ...(serviceAccountToken ? tokenErrors(serviceAccountToken, `${path}.serviceAccountToken`, volumePath) : []),
    ...(clusterTrustBundle ? trustBundleSourceErrors(clusterTrustBundle, `${path}.clusterTrustBundle`) : []),
    ...(podCertificate ? podCertificateSourceErrors(podCertificate, `${path}.podCertificate`) : []),
    ...(count > 1 ? [forbidden(path, 'may not specify more than 1 volume type per source')] : []),
  ];
}

/**
 * Returns the file paths of a projected volume source, each paired with the value that the error shows if the path is a
 * duplicate.
 */
function filesOf(projection: VolumeProjection): readonly (readonly [string, string])[] {
  const { secret, configMap, downwardAPI, clusterTrustBundle, podCertificate } = projection;
  const certificateFiles = [clusterTrustBundle?.path, ...certificateFileFields.map((field) => podCertificate?.[field])];
  return [
    ...(secret?.items ?? []).map(({ path }) => [path, secret?.name ?? ''] as const),
    ...(configMap?.items ?? []).map(({ path }) => [path, configMap?.name ?? ''] as const),
    ...(downwardAPI?.items ?? []).map(({ path }) => [path, path] as const),
    ...certificateFiles.flatMap((path) => (path ? [[path, path] as const] : [])),
  ];
}

function projectedErrors({ sources, defaultMode }: ProjectedVolumeSource, path: string): readonly FieldError[] {
  const files = sources.flatMap(filesOf);
  const again = findRepeatedIndexes(files, ([file]) => file);
  return [
    ...modeErrors(`${path}.defaultMode`, defaultMode),
    ...checkEach(sources, `${path}.sources`, (source, at) => projectionErrors(source, at, path)),
    ...collectErrors(files, ([, shown], index) =>
      again.has(index) ? [invalidField(path, shown, 'conflicting duplicate paths')] : [],
    ),
  ];
}

function ephemeralErrors({ volumeClaimTemplate }: EphemeralVolumeSource, path: string): readonly FieldError[] {
  const at = `${path}.volumeClaimTemplate`;
  if (!volumeClaimTemplate) return [requiredField(at)];
  const { metadata, spec } = volumeClaimTemplate;
  return [
    ...validateAnnotations(metadata?.annotations, `${at}.metadata.annotations`),
    ...validateLabels(metadata?.labels, `${at}.metadata.labels`),
    ...Object.keys(metadata ?? {})
      .filter((key) => key !== 'annotations' && key !== 'labels')
      .map((key) => forbidden(`${at}.metadata.${key}`, 'cannot be set')),
    ...validateClaimSpec(spec, `${at}.spec`),
  ];
}

/** Validates an image volume. `reference` is required only in a pod, because a template may have it filled in later. */
function imageErrors({ reference, pullPolicy }: ImageVolumeSource, path: string, isPod: boolean) {
  return [
    ...(isPod ? notEmpty(`${path}.reference`, reference) : []),
    ...requireOneOf(`${path}.pullPolicy`, pullPolicy, pullPolicies),
  ];
}

function emptyDirErrors({ sizeLimit = '0' }: EmptyDirVolumeSource, path: string): readonly FieldError[] {
  return parseQuantity(sizeLimit).nanos < 0n
    ? [forbidden(`${path}.sizeLimit`, 'SizeLimit field must be a valid resource quantity')]
    : [];
}

function sourceChecks(isPod: boolean): SourceChecks<VolumeSource> {
  return {
    emptyDir: emptyDirErrors,
    hostPath: hostPathErrors,
    gitRepo: ({ repository, directory = '' }, path) => [
      ...notEmpty(`${path}.repository`, repository),
      ...relativePathErrors(`${path}.directory`, directory),
    ],
    secret: (source, path) => [...notEmpty(`${path}.secretName`, source.secretName), ...itemErrors(source, path)],
    nfs: nfsErrors,
    persistentVolumeClaim: requireSourceFields('claimName'),
    downwardAPI: fieldVolumeErrors,
    configMap: (source, path) => [...notEmpty(`${path}.name`, source.name), ...itemErrors(source, path)],
    projected: projectedErrors,
    ...vendorChecks({ isPersistent: false }),
    csi: ({ driver, nodePublishSecretRef: secret }, path) => [
      ...driverNameErrors(`${path}.driver`, driver),
      ...(secret ? notEmpty(`${path}.nodePublishSecretRef.name`, secret.name) : []),
      ...optionalFormatted(`${path}.name`, secret?.name, dnsSubdomainProblems),
    ],
    ephemeral: ephemeralErrors,
    image: (source, path) => imageErrors(source, path, isPod),
  };
}

const checksOfPods = sourceChecks(true);
const checksOfTemplates = sourceChecks(false);

/** Checks that the name of the PersistentVolumeClaim for an ephemeral volume, `POD-VOLUME`, would be valid. */
function ownClaimErrors({ name, ephemeral }: Volume, path: string, pod: ObjectMeta | undefined): readonly FieldError[] {
  const podName = pod?.name ?? '';
  if (!ephemeral || podName === '' || name === '') return [];
  const claimName = `${podName}-${name}`;
  return dnsSubdomainProblems(claimName).map((text) =>
    invalidField(`${path}.name`, name, `PVC name "${claimName}": ${text}`),
  );
}

interface CheckedVolumes {
  readonly errors: readonly FieldError[];
  /** The volumes that passed validation, by name. */
  readonly usable: ReadonlyMap<string, Volume>;
}

/**
 * Validates a list of volumes, and returns both the errors and the valid volumes.
 * @param pod the metadata of the pod. Undefined for a pod template.
 */
export function checkVolumes(
  volumes: readonly Volume[] | undefined,
  path: string,
  pod: ObjectMeta | undefined,
): CheckedVolumes {
  const usable = new Map<string, Volume>();
  const ephemeralNames = new Set(volumes?.filter(({ ephemeral }) => ephemeral).map(({ name }) => name));
  const prefix = `${pod?.name ?? ''}-`;
  const isOwnClaim = (name: string): boolean =>
    name.startsWith(prefix) && ephemeralNames.has(name.slice(prefix.length));
  const errors = checkEach(volumes, path, (volume, at) => {
    const { name, persistentVolumeClaim: claim } = volume;
    const own = [
      ...sourceErrors<VolumeSource>(volume, at, pod ? checksOfPods : checksOfTemplates),
      ...iscsiInterfaceErrors(name, volume.iscsi, at),
      ...ownClaimErrors(volume, at, pod),
      ...requireFormat(`${at}.name`, name, dnsLabelProblems),
      ...(usable.has(name) ? [duplicateField(`${at}.name`, name)] : []),
    ];
    if (own.length === 0) usable.set(name, volume);
    if (!pod || !claim || !isOwnClaim(claim.claimName)) return own;
    const detail = 'must not reference a PVC that gets created for an ephemeral volume';
    return [...own, invalidField(`${at}.persistentVolumeClaim.claimName`, claim.claimName, detail)];
  });
  return { errors, usable };
}
