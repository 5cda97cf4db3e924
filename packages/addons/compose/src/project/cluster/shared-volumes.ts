/**
 * Shares volumes between Compose projects that refer to them by `name` or as `external`. A PersistentVolumeClaim cannot
 * be used outside its namespace. So the data belongs to the claim that was created first, and every other project gets
 * a "link": a claim that is bound to a second PersistentVolume pointing to the same directory. If the first
 * claim is deleted meanwhile, its PersistentVolume is retained, and goes to the next project that needs a claim for it.
 *
 * Only an administrator may create a PersistentVolume, and a claim in a tenant's namespace is never used as the source
 * of a link. So a tenant can neither read another project's volume nor trick that project into mounting the tenant's
 * volume.
 */
import {
  type Namespace,
  type PersistentVolume,
  type PersistentVolumeClaim,
  claimMetadataAnnotation,
  encodeClaimMetadata,
  enforcedLevel,
  everyNode,
  isTerminating,
  namespaces,
  nodeOfVolume,
  persistentVolumeClaims,
  persistentVolumes,
  sharedReclaimPolicyAnnotation,
  sharedVolumeLabel,
  sharedVolumeOf,
  volumeDirectoryName,
  withAnnotations,
} from '@flotilla/api';
import { type ApiClient, unlessAlreadyExists, unlessForbidden, unlessNotFound } from '@flotilla/api-client';
import { OperatingError } from '@flotilla/base';
import { anonymousVolumeLabel, shortHash, toObjectName, volumeNameAnnotation } from '../../stack-service/names.ts';
import { type SharedVolume, projectLabel } from '../translation/context.ts';
import { type Site, readState } from './project-state.ts';

/**
 * Returns the `ownerReferences` that make a cluster-scoped object get garbage collected when the given Namespace is
 * deleted.
 */
export function ownedByNamespace({ metadata: { name, uid = '' } }: Namespace) {
  return { ownerReferences: [{ apiVersion: 'v1', kind: 'Namespace', name, uid }] };
}

export interface Sharing extends Site {
  /** The project's namespace. */
  readonly home: Namespace;
  /**
   * Creates an object unless it exists. If an object of that name is being deleted, it waits for the deletion first.
   */
  readonly create: (object: PersistentVolume | PersistentVolumeClaim) => Promise<void>;
  readonly warn: (message: string) => void;
}

/** Returns true if the PersistentVolumeClaim holds the data of the volume whose Docker name is `name`. */
function isClaimOfVolume({ metadata }: Pick<PersistentVolumeClaim, 'metadata'>, name: string): boolean {
  const { namespace, labels = {}, annotations = {} } = metadata;
  if (sharedVolumeLabel in labels || anonymousVolumeLabel in labels) return false;
  if (volumeNameAnnotation in annotations) return annotations[volumeNameAnnotation] === name;
  // A claim without the project label belongs to an ordinary Kubernetes workload. A Compose file must not get access to
  // its data just by naming a volume, such as `data`.
  if (!(projectLabel in labels)) return false;
  // Docker's default volume name is `<project>_<key>`, where the key is the volume's name in the Compose file. Both
  // parts may contain underscores, so try each underscore as the separator.
  return [...name.matchAll(/_/g)].some(
    ({ index }) =>
      toObjectName(name.slice(0, index)) === namespace && toObjectName(name.slice(index + 1)) === metadata.name,
  );
}

/**
 * Gives the project a PersistentVolumeClaim for a volume that already exists in another namespace. Does nothing if no
 * namespace has the volume.
 * @throws OperatingError `COMPOSE_VOLUME_UNSHARED` if the volume exists but cannot be shared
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
    // A claim lacks the annotation if it was created by hand, or before the Compose file shared the volume.
    const annotations = { [volumeNameAnnotation]: volume.name };
    if (own.metadata.annotations?.[volumeNameAnnotation] === undefined)
      await claims.patch(own.metadata, { type: 'application/merge-patch+json', body: { metadata: { annotations } } });
    if (origin)
      warn(
        `volume ${volume.name} is not shared: namespace ${origin.metadata.namespace} has a different volume of that name`,
      );
  } else if (origin) await (origin.spec.volumeName ? link(sharing, volume, origin) : adopt(sharing, volume, origin));
  else if (others) await inherit(sharing, volume);
  else if (!volume.isExternal)
    warn(`volume ${volume.name} is not shared with other projects: you may not list the claims of all namespaces`);
}

/**
 * Returns the claims in other, non-tenant namespaces that hold the named volume, oldest first. Returns undefined if the
 * user may not list claims and namespaces cluster-wide.
 */
export async function findOtherClaims({ api, namespace }: Site, name: string) {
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

/**
 * Takes an unbound claim that was made by `flotilla volume create`, and moves it to this project's namespace. Such a
 * claim gets its directory only when a pod first uses it, so there is no directory yet that a second claim could share.
 */
async function adopt({ api, namespace, create }: Sharing, volume: SharedVolume, origin: PersistentVolumeClaim) {
  const { labels = {}, annotations = {}, uid = '', resourceVersion = '' } = origin.metadata;
  if (projectLabel in labels || !(volumeNameAnnotation in annotations))
    throw unshared(volume, origin, 'which no pod has used yet: first start a service that uses it in that namespace');
  await api.resource(persistentVolumeClaims).delete(origin.metadata, { preconditions: { uid, resourceVersion } });
  await create({ ...buildVolumeClaim(namespace, volume.name, volume.claim), spec: origin.spec });
}

/** Returns the PersistentVolume of the named volume, if its claim was deleted while other projects shared it. */
export async function findRetainedVolume({ api }: Site, name: string): Promise<PersistentVolume | undefined> {
  const items = (await unlessForbidden(api.resource(persistentVolumes).list()))?.items ?? [];
  return items.find(({ metadata: { annotations = {}, deletionTimestamp }, spec: { claimRef }, status }) => {
    if (!(sharedReclaimPolicyAnnotation in annotations) || deletionTimestamp !== undefined) return false;
    const kept = JSON.parse(annotations[claimMetadataAnnotation] ?? '{}') as object;
    const metadata = { ...kept, namespace: claimRef?.namespace ?? '', name: claimRef?.name ?? '' };
    return status?.phase !== 'Bound' && isClaimOfVolume({ metadata }, name);
  });
}

/** Makes this project the owner of a retained volume, if there is one. */
async function inherit(sharing: Sharing, volume: SharedVolume): Promise<void> {
  const { api, namespace, create } = sharing;
  const retained = await findRetainedVolume(sharing, volume.name);
  if (!retained) return;
  const { accessModes, capacity, storageClassName = '' } = retained.spec;
  const { metadata } = buildVolumeClaim(namespace, volume.name, volume.claim);
  const claim: PersistentVolumeClaim = {
    apiVersion: 'v1',
    kind: 'PersistentVolumeClaim',
    metadata: { ...metadata, labels: { [projectLabel]: namespace } },
    spec: { accessModes, storageClassName, volumeName: retained.metadata.name, resources: { requests: capacity } },
  };
  // The volume keeps its name in the annotation, so that it is found again if this command dies before the next step.
  await api.resource(persistentVolumes).update({
    ...withAnnotations(retained, { [claimMetadataAnnotation]: encodeClaimMetadata(claim) }),
    spec: { ...retained.spec, claimRef: { namespace, name: volume.claim } },
  });
  await create(claim);
}

const linkVolumeName = (namespace: string, claim: string): string => `shared-${shortHash(`${namespace}/${claim}`, 16)}`;

async function link(sharing: Sharing, volume: SharedVolume, origin: PersistentVolumeClaim): Promise<void> {
  const { api, namespace, home, create } = sharing;
  const source = await api.resource(persistentVolumes).get({ name: origin.spec.volumeName ?? '' });
  if (volumeDirectoryName(source) === undefined || nodeOfVolume(source) === everyNode)
    throw unshared(
      volume,
      origin,
      "but a volume can be shared only if it is a single directory of Flotilla's own StorageClass",
    );
  const { hostPath, local, nodeAffinity, capacity, accessModes } = source.spec;
  const labels = { [projectLabel]: namespace, [sharedVolumeLabel]: source.metadata.name };
  const name = linkVolumeName(namespace, volume.claim);
  const common = { accessModes, storageClassName: '' };
  // Delete any PersistentVolume that is left over from when the project last used this shared volume. It cannot be
  // bound again after its claim was deleted.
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
    metadata: { namespace, name: volume.claim, labels, annotations: { [volumeNameAnnotation]: volume.name } },
    spec: { ...common, volumeName: name, resources: { requests: capacity } },
  });
}

/**
 * A project reaches another project's volume through a "link": its own claim and PersistentVolume for the same
 * directory. This function deletes the links that none of the project's services uses. The shared data is not deleted.
 */
export async function removeUnusedLinks(site: Site): Promise<void> {
  const { api, namespace } = site;
  const claims = api.resource(persistentVolumeClaims);
  for (const { metadata } of await listUnusedLinks(site)) {
    await unlessNotFound(claims.delete(metadata));
    // Compute the PersistentVolume's name instead of using the claim's `volumeName`. A tenant could have written the
    // claim to make this command delete another volume.
    await unlessNotFound(api.resource(persistentVolumes).delete({ name: linkVolumeName(namespace, metadata.name) }));
  }
}

/** Returns the claims that `removeUnusedLinks` deletes. */
export async function listUnusedLinks(site: Site): Promise<readonly PersistentVolumeClaim[]> {
  const { api, namespace } = site;
  const claims = api.resource(persistentVolumeClaims);
  const { items: links } = await claims.list({ namespace, labelSelector: `${sharedVolumeLabel},${projectLabel}` });
  if (links.length === 0) return [];
  const used = [...(await readState(site)).values()].flatMap(({ object: { spec, status } }) => [
    ...(spec.task.mounts ?? []).map(({ source }) => source),
    ...[...(status?.anonymousVolumes ?? []), ...(status?.inheritedVolumes ?? [])].map(({ claim }) => claim),
  ]);
  return links.filter((claim) => !used.includes(claim.metadata.name));
}

/**
 * Returns the PersistentVolumes whose directories are also used by another Compose project, once for each such project.
 * Returns none if the user may not list PersistentVolumes.
 */
export async function listLinkedVolumes(api: ApiClient) {
  const listing = api.resource(persistentVolumes).list({ labelSelector: sharedVolumeLabel });
  const items = (await unlessForbidden(listing))?.items ?? [];
  const links = items.filter((volume) => sharedVolumeOf(volume) !== undefined);
  return links.map(({ metadata: { labels = {} } }) => ({
    volume: labels[sharedVolumeLabel],
    project: labels[projectLabel] ?? '',
  }));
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
 * Creates a named volume that projects can use as `external`. Like `docker volume create`, it does nothing if the
 * volume already exists, in any namespace.
 * @returns the volume's claim, and whether this call created it
 */
export async function createNamedVolume(site: Site, name: string) {
  const [existing] = (await findOtherClaims(site, name)) ?? [];
  if (existing) return { claim: existing, isNew: false };
  const claim = buildVolumeClaim(site.namespace, name);
  const created = await unlessAlreadyExists(site.api.resource(persistentVolumeClaims).create(claim));
  return { claim, isNew: created !== undefined };
}
