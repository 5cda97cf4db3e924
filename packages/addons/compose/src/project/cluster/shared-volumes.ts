/**
 * Volumes that projects share by `name` or `external`. A claim can't leave its namespace. So the data belongs to the claim that was created
 * first, and each further project gets a link: a claim that is bound to a second PersistentVolume with the same directory.
 *
 * Only an administrator may create a PersistentVolume, and a tenant's claim is never linked, so a tenant can neither read a project's
 * volume nor slip it one of its own.
 */
import {
  type Namespace,
  type PersistentVolume,
  type PersistentVolumeClaim,
  enforcedLevel,
  everyNode,
  isTerminating,
  namespaces,
  nodeOfVolume,
  persistentVolumeClaims,
  persistentVolumes,
  sharedVolumeLabel,
  volumeDirectoryName,
} from '@flotilla/api';
import { type ApiClient, isAlreadyExists, isForbidden, unlessNotFound } from '@flotilla/api-client';
import { OperatingError } from '@flotilla/base';
import { anonymousVolumeLabel, shortHash, toObjectName, volumeNameAnnotation } from '../../stack-service/names.ts';
import { type SharedVolume, projectLabel } from '../translation/context.ts';
import { type Site, readState } from './project-state.ts';

/** A cluster-wide object with this owner is deleted with the namespace. */
export function ownedByNamespace({ metadata: { name, uid = '' } }: Namespace) {
  return { ownerReferences: [{ apiVersion: 'v1', kind: 'Namespace', name, uid }] };
}

/** Resolves to undefined for a user who may only work in some namespaces. */
export function unlessForbidden<T>(request: Promise<T>): Promise<T | undefined> {
  return request.catch((error: unknown) => {
    if (!isForbidden(error)) throw error;
    return undefined;
  });
}

export interface Sharing extends Site {
  /** The project's namespace. */
  readonly home: Namespace;
  /** Creates an object unless it exists. It waits for one that is being deleted. */
  readonly create: (object: PersistentVolume | PersistentVolumeClaim) => Promise<void>;
  readonly warn: (message: string) => void;
}

/** Whether a claim holds the data of the volume that has this name in Docker. */
function isClaimOfVolume({ metadata }: PersistentVolumeClaim, name: string): boolean {
  const { namespace, labels = {}, annotations = {} } = metadata;
  if (sharedVolumeLabel in labels || anonymousVolumeLabel in labels) return false;
  if (volumeNameAnnotation in annotations) return annotations[volumeNameAnnotation] === name;
  // Any other claim belongs to some Kubernetes workload, whose data a file must not get by choosing a name such as `data`.
  if (!(projectLabel in labels)) return false;
  // The default name is PROJECT_KEY, and both parts may have underscores.
  return [...name.matchAll(/_/g)].some(
    ({ index }) =>
      toObjectName(name.slice(0, index)) === namespace && toObjectName(name.slice(index + 1)) === metadata.name,
  );
}

/**
 * Gives the project a claim for a volume that exists elsewhere. It does nothing if the volume exists nowhere.
 * @throws OperatingError `COMPOSE_VOLUME_UNSHARED`
 */
export async function shareVolume(sharing: Sharing, volume: SharedVolume): Promise<void> {
  const { api, namespace, warn } = sharing;
  const claims = api.resource(persistentVolumeClaims);
  const own = await unlessNotFound(claims.get({ namespace, name: volume.claim }));
  const hasOwn = own !== undefined && !isTerminating(own);
  if (hasOwn && sharedVolumeLabel in (own.metadata.labels ?? {})) return;
  const others = await findOtherClaims(sharing, volume.name);
  const [origin] = others ?? [];
  if (hasOwn) {
    // Earlier versions did not record the name.
    const annotations = { [volumeNameAnnotation]: volume.name };
    if (own.metadata.annotations?.[volumeNameAnnotation] === undefined)
      await claims.patch(own.metadata, { type: 'application/merge-patch+json', body: { metadata: { annotations } } });
    if (origin) warn(`volume ${volume.name} is not shared: namespace ${origin.metadata.namespace} has another one`);
  } else if (origin) await (origin.spec.volumeName ? link(sharing, volume, origin) : adopt(sharing, volume, origin));
  else if (!others && !volume.isExternal)
    warn(`volume ${volume.name} is not shared with other projects: you may not list the claims of all namespaces`);
}

/** Returns the volume's claims in other namespaces, the oldest first; undefined if the user may not look for them. */
async function findOtherClaims({ api, namespace }: Site, name: string) {
  const lists = Promise.all([api.resource(persistentVolumeClaims).list(), api.resource(namespaces).list()]);
  const [claims, spaces] = (await unlessForbidden(lists)) ?? [];
  if (!claims || !spaces) return undefined;
  const trusted = spaces.items.filter((one) => one.metadata.name !== namespace && enforcedLevel(one) === undefined);
  const createdAt = ({ metadata }: PersistentVolumeClaim): string => metadata.creationTimestamp ?? '';
  return claims.items
    .filter((claim) => !isTerminating(claim) && isClaimOfVolume(claim, name))
    .filter((claim) => trusted.some(({ metadata }) => metadata.name === claim.metadata.namespace))
    .sort((a, b) => createdAt(a).localeCompare(createdAt(b)));
}

function unshared({ name }: SharedVolume, { metadata }: PersistentVolumeClaim, problem: string): OperatingError {
  const message = `volume ${name} is the claim ${metadata.name} of namespace ${metadata.namespace}, ${problem}`;
  return new OperatingError('COMPOSE_VOLUME_UNSHARED', message);
}

/** A volume of `flotilla volume create` gets its directory with its first pod, so its claim moves to the project that uses it first. */
async function adopt({ api, namespace, create }: Sharing, volume: SharedVolume, origin: PersistentVolumeClaim) {
  const { labels = {}, annotations = {}, uid = '', resourceVersion = '' } = origin.metadata;
  if (projectLabel in labels || !(volumeNameAnnotation in annotations))
    throw unshared(volume, origin, 'which no pod has used yet: start what uses it there first');
  await api.resource(persistentVolumeClaims).delete(origin.metadata, { preconditions: { uid, resourceVersion } });
  await create({ ...buildVolumeClaim(namespace, volume.name, volume.claim), spec: origin.spec });
}

const linkVolumeName = (namespace: string, claim: string): string => `shared-${shortHash(`${namespace}/${claim}`, 16)}`;

async function link(sharing: Sharing, volume: SharedVolume, origin: PersistentVolumeClaim): Promise<void> {
  const { api, namespace, home, create } = sharing;
  const source = await api.resource(persistentVolumes).get({ name: origin.spec.volumeName ?? '' });
  if (volumeDirectoryName(source) === undefined || nodeOfVolume(source) === everyNode)
    throw unshared(volume, origin, "and only one directory of Flotilla's own StorageClass can be shared");
  const { hostPath, local, nodeAffinity, capacity, accessModes } = source.spec;
  const labels = { [projectLabel]: namespace, [sharedVolumeLabel]: source.metadata.name };
  const name = linkVolumeName(namespace, volume.claim);
  const common = { accessModes, storageClassName: '' };
  // A link whose claim was deleted can't be bound again.
  await unlessNotFound(api.resource(persistentVolumes).delete({ name }));
  await create({
    apiVersion: 'v1',
    kind: 'PersistentVolume',
    metadata: { name, labels, ...ownedByNamespace(home) },
    spec: {
      ...common,
      ...(hostPath ? { hostPath } : { local, nodeAffinity }),
      capacity,
      claimRef: { namespace, name: volume.claim },
      persistentVolumeReclaimPolicy: 'Retain',
    },
  });
  await create({
    apiVersion: 'v1',
    kind: 'PersistentVolumeClaim',
    metadata: { namespace, name: volume.claim, labels },
    spec: { ...common, volumeName: name, resources: { requests: capacity } },
  });
}

/** Deletes the project's links that no service uses. That deletes no data. */
export async function removeUnusedLinks(site: Site): Promise<void> {
  const { api, namespace } = site;
  const claims = api.resource(persistentVolumeClaims);
  const { items: links } = await claims.list({ namespace, labelSelector: `${sharedVolumeLabel},${projectLabel}` });
  if (links.length === 0) return;
  const used = [...(await readState(site)).values()].flatMap(({ object: { spec, status } }) => [
    ...(spec.task.mounts ?? []).map(({ source }) => source),
    ...(status?.anonymousVolumes ?? []).map(({ claim }) => claim),
  ]);
  for (const { metadata } of links.filter((claim) => !used.includes(claim.metadata.name))) {
    await unlessNotFound(claims.delete(metadata));
    // The claim's own `volumeName` is not trusted: a tenant may have written the claim.
    await unlessNotFound(api.resource(persistentVolumes).delete({ name: linkVolumeName(namespace, metadata.name) }));
  }
}

/** Returns the names of the PersistentVolumes that other projects have links to. A user who may not see them has none. */
export async function listLinkedVolumes(api: ApiClient): Promise<ReadonlySet<string | undefined>> {
  const listing = api.resource(persistentVolumes).list({ labelSelector: sharedVolumeLabel });
  const items = (await unlessForbidden(listing))?.items ?? [];
  const links = items.filter((volume) => !isTerminating(volume) && volume.status?.phase !== 'Released');
  return new Set(links.map(({ metadata }) => metadata.labels?.[sharedVolumeLabel]));
}

function buildVolumeClaim(namespace: string, name: string, claim = toObjectName(name)): PersistentVolumeClaim {
  return {
    apiVersion: 'v1',
    kind: 'PersistentVolumeClaim',
    metadata: { namespace, name: claim, annotations: { [volumeNameAnnotation]: name } },
    spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } },
  };
}

/**
 * Creates a volume that projects can use as `external`. Like `docker volume create`, it leaves one alone that exists in any namespace.
 * @returns the volume's claim, and whether that is new
 */
export async function createNamedVolume(site: Site, name: string) {
  const [existing] = (await findOtherClaims(site, name)) ?? [];
  if (existing) return { claim: existing, isNew: false };
  const claim = buildVolumeClaim(site.namespace, name);
  try {
    await site.api.resource(persistentVolumeClaims).create(claim);
    return { claim, isNew: true };
  } catch (error) {
    if (!isAlreadyExists(error)) throw error;
    return { claim, isNew: false };
  }
}
