/**
 * Computes the files of a volume that is built from API data: keys of ConfigMaps and Secrets, fields of the pod,
 * ServiceAccount tokens and certificates. A `projected` volume has any number of such sources. A `configMap`, `secret` or `downwardAPI`
 * volume is treated as a projected volume with one source.
 */
import type {
  DownwardAPIVolumeFile,
  KeyToPath,
  Pod,
  ProjectedVolumeSource,
  Volume,
  VolumeProjection,
} from '@flotilla/api';
import { OperatingError } from '@flotilla/base';
import type { ConfigObject, ConfigObjectName } from '../pod/config-objects.ts';
import { fieldValue, resourceValue, type PodPlacement } from '../pod/downward-api.ts';
import { type SizeBudget, sizeBudget } from '../pod/size-budget.ts';
import type { PodCredential } from './projected/pod-certificates.ts';
import { insideVolume } from './sub-path.ts';

export interface VolumeFile {
  readonly bytes: Buffer;
  readonly mode: number;
  /** The uid of the file's owner. Default: the owner of the volume's directory. */
  readonly owner?: number | undefined;
}

/** The files of a volume, keyed by their path within the volume. */
export type VolumeFiles = ReadonlyMap<string, VolumeFile>;

export interface ProjectionSources {
  readonly pod: Pod;
  readonly placement: PodPlacement;
  /** The uid of the non-root user who runs the node. */
  readonly ownUser?: number | undefined;
  /** The size budget, created by `projectionBudget`, against which the files are counted. */
  readonly spend: SizeBudget;
  read(name: ConfigObjectName): Promise<ConfigObject | undefined>;
  token(wanted: NonNullable<VolumeProjection['serviceAccountToken']>): Promise<string>;
  trustAnchors(wanted: NonNullable<VolumeProjection['clusterTrustBundle']>): Promise<string>;
  /** @param index the position of the projection among the volume's sources */
  credential(wanted: NonNullable<VolumeProjection['podCertificate']>, index: number): PodCredential;
}

const defaultFileMode = 0o644;
/** The overhead that each file adds to the size budget, because even empty files use memory. */
const bytesPerFile = 512;

/** Creates the size budget of 64 MiB that the projected files of all volumes of a pod share. */
export function projectionBudget(): SizeBudget {
  return sizeBudget("the files of the pod's volumes", 64);
}

/**
 * Converts a `projected`, `configMap`, `secret` or `downwardAPI` volume to a projected volume source. Returns undefined
 * for any other kind of volume.
 */
export function toProjectedSource({
  configMap,
  secret,
  downwardAPI,
  projected,
}: Volume): ProjectedVolumeSource | undefined {
  if (projected) return projected;
  const single = (source: VolumeProjection, defaultMode: number | undefined): ProjectedVolumeSource => ({
    sources: [source],
    defaultMode,
  });
  if (configMap) return single({ configMap }, configMap.defaultMode);
  if (secret) return single({ secret: { ...secret, name: secret.secretName } }, secret.defaultMode);
  if (downwardAPI) return single({ downwardAPI }, downwardAPI.defaultMode);
  return undefined;
}

/**
 * Returns the contents, modes and owners of all files of a projected volume.
 * @throws OperatingError `CONTAINER_CONFIG`, `TOKEN_REFUSED`, `TRUST_BUNDLE_MISSING`, `CERTIFICATE_PENDING`,
 *   `VOLUME_UNSUPPORTED`
 */
export async function projectedFiles(
  { sources: projections, defaultMode = defaultFileMode }: ProjectedVolumeSource,
  sources: ProjectionSources,
): Promise<VolumeFiles> {
  const files = new Map<string, VolumeFile>();
  for (const [index, projection] of projections.entries()) {
    for (const { path, mode = defaultMode, ...file } of await filesOf(projection, index, sources)) {
      sources.spend(bytesPerFile + file.bytes.length);
      files.set(insideVolume(path), { ...file, mode });
    }
  }
  return files;
}

interface ProjectedFile extends Omit<VolumeFile, 'mode'> {
  readonly path: string;
  readonly mode?: number | undefined;
}

async function filesOf(
  projection: VolumeProjection,
  index: number,
  sources: ProjectionSources,
): Promise<Iterable<ProjectedFile>> {
  const { configMap, secret, downwardAPI, serviceAccountToken, clusterTrustBundle, podCertificate } = projection;
  if (configMap) return keysOf(configMap, { kind: 'configmap', sources });
  if (secret) return keysOf(secret, { kind: 'secret', sources });
  if (downwardAPI) return fieldFiles(downwardAPI.items ?? [], sources);
  if (serviceAccountToken) {
    const bytes = Buffer.from(await sources.token(serviceAccountToken));
    return [{ path: serviceAccountToken.path, bytes, ...credentialRights(sources) }];
  }
  if (clusterTrustBundle) {
    const bytes = Buffer.from(await sources.trustAnchors(clusterTrustBundle));
    return [{ path: clusterTrustBundle.path, bytes, ...credentialRights(sources) }];
  }
  if (podCertificate) {
    const { key, chain } = sources.credential(podCertificate, index);
    const { credentialBundlePath, keyPath, certificateChainPath } = podCertificate;
    const texts = [
      [credentialBundlePath, key + chain],
      [keyPath, key],
      [certificateChainPath, chain],
    ] as const;
    return texts.flatMap(([path, text]) =>
      path ? { path, bytes: Buffer.from(text), ...credentialRights(sources) } : [],
    );
  }
  const kind = Object.keys(projection)[0] ?? 'unknown';
  throw new OperatingError('VOLUME_UNSUPPORTED', `projected volume source ${kind} is not supported`);
}

/**
 * Returns the owner and mode of the file of a token or certificate. If the pod sets `fsGroup`, or one `runAsUser` for
 * all containers, only that group or user may read the file.
 */
function credentialRights({ pod: { spec }, ownUser }: ProjectionSources): Pick<ProjectedFile, 'owner' | 'mode'> {
  const containers = [...spec.containers, ...(spec.initContainers ?? [])];
  const { runAsUser, fsGroup } = spec.securityContext ?? {};
  const [owner, ...others] = new Set(containers.map(({ securityContext }) => securityContext?.runAsUser ?? runAsUser));
  const ofOne = others.length === 0 ? owner : undefined;
  // Do not set an owner if the pod's uid equals that of the user who runs the node. The host uid behind that uid
  // depends on whether a container runs in keep-id mode, which maps the user's uid to itself. Mode 0644 is safe, since
  // the pod has no other user who could read the file.
  if (ofOne !== undefined && ofOne === ownUser) return { mode: 0o644 };
  return ofOne === undefined && fsGroup === undefined ? {} : { owner: ofOne, mode: 0o600 };
}

interface KeySource {
  readonly name?: string | undefined;
  readonly items?: readonly KeyToPath[] | undefined;
  readonly optional?: boolean | undefined;
}

async function keysOf(
  { name = '', items = [], optional = false }: KeySource,
  { kind, sources }: { readonly kind: ConfigObjectName['kind']; readonly sources: ProjectionSources },
): Promise<readonly ProjectedFile[]> {
  const namespace = sources.pod.metadata.namespace ?? 'default';
  const values = (await sources.read({ kind, namespace, name, optional }))?.values ?? new Map<string, Buffer>();
  if (items.length === 0) return [...values].map(([key, bytes]) => ({ path: key, bytes }));
  return items.flatMap(({ key, path, mode }) => {
    const bytes = values.get(key);
    if (bytes) return [{ path, bytes, mode }];
    if (optional) return [];
    const what = kind === 'configmap' ? 'config' : 'secret';
    throw new OperatingError('CONTAINER_CONFIG', `references non-existent ${what} key: ${key}`);
  });
}

function* fieldFiles(items: readonly DownwardAPIVolumeFile[], sources: ProjectionSources): Generator<ProjectedFile> {
  for (const item of items) yield fieldFile(item, sources);
}

function fieldFile(item: DownwardAPIVolumeFile, { pod, placement }: ProjectionSources): ProjectedFile {
  const { path, mode, fieldRef, resourceFieldRef } = item;
  const text = fieldRef
    ? fieldValue(pod, fieldRef.fieldPath, placement)
    : resourceFieldRef
      ? resourceValue(pod, resourceFieldRef, { placement })
      : '';
  return { path, mode, bytes: Buffer.from(text) };
}
