/**
 * The files of a volume that is made of objects: keys of ConfigMaps and Secrets, fields of the pod, tokens. A `projected` volume has any
 * number of such sources; the volumes `configMap`, `secret` and `downwardAPI` are projections of one.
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
import { insideVolume } from './sub-path.ts';

export interface VolumeFile {
  readonly bytes: Buffer;
  readonly mode: number;
  /** User id. Default: that of the directory. */
  readonly owner?: number | undefined;
}

/** Path within the volume → file. */
export type VolumeFiles = ReadonlyMap<string, VolumeFile>;

export interface ProjectionSources {
  readonly pod: Pod;
  readonly placement: PodPlacement;
  /** The uid of the ordinary user who runs the node. */
  readonly ownUser?: number | undefined;
  /** From `projectionBudget`. */
  readonly spend: SizeBudget;
  read(name: ConfigObjectName): Promise<ConfigObject | undefined>;
  token(wanted: NonNullable<VolumeProjection['serviceAccountToken']>): Promise<string>;
}

const defaultFileMode = 0o644;
/** Empty files take memory too. */
const bytesPerFile = 512;

/** One budget covers all volumes of a pod. */
export function projectionBudget(): SizeBudget {
  return sizeBudget("the files of the pod's volumes", 64);
}

/** Undefined for a volume that is made of something else. */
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

/** @throws OperatingError `CONTAINER_CONFIG`, `TOKEN_REFUSED`, `VOLUME_UNSUPPORTED` */
export async function projectedFiles(
  { sources: projections, defaultMode = defaultFileMode }: ProjectedVolumeSource,
  sources: ProjectionSources,
): Promise<VolumeFiles> {
  const files = new Map<string, VolumeFile>();
  for (const projection of projections) {
    for (const { path, mode = defaultMode, ...file } of await filesOf(projection, sources)) {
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

async function filesOf(projection: VolumeProjection, sources: ProjectionSources): Promise<Iterable<ProjectedFile>> {
  const { configMap, secret, downwardAPI, serviceAccountToken } = projection;
  if (configMap) return keysOf(configMap, { kind: 'configmap', sources });
  if (secret) return keysOf(secret, { kind: 'secret', sources });
  if (downwardAPI) return fieldFiles(downwardAPI.items ?? [], sources);
  if (serviceAccountToken) {
    const bytes = Buffer.from(await sources.token(serviceAccountToken));
    return [{ path: serviceAccountToken.path, bytes, ...tokenRights(sources) }];
  }
  const kind = Object.keys(projection)[0] ?? 'unknown';
  throw new OperatingError('VOLUME_UNSUPPORTED', `projected volume source ${kind} is not supported`);
}

/** The owner and mode of a token's file: if the pod sets a user or group for its files, nobody else may read the token. */
function tokenRights({ pod: { spec }, ownUser }: ProjectionSources): Pick<ProjectedFile, 'owner' | 'mode'> {
  const containers = [...spec.containers, ...(spec.initContainers ?? [])];
  const { runAsUser, fsGroup } = spec.securityContext ?? {};
  const [owner, ...others] = new Set(containers.map(({ securityContext }) => securityContext?.runAsUser ?? runAsUser));
  const ofOne = others.length === 0 ? owner : undefined;
  // This user has another id on the node if a container keeps the user's ids. The pod has no other user who could read the file.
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
