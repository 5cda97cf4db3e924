/** Lists and deletes the PersistentVolumeClaims that hold a Compose project's volumes. */
import {
  type KubeObject,
  isTerminating,
  persistentVolumeClaims,
  serviceLabel,
  volumePerNodeAnnotation,
} from '@flotilla/api';
import { unlessNotFound } from '@flotilla/api-client';
import { OperatingError } from '@flotilla/base';
import {
  anonymousVolumeLabel,
  borrowedAnnotation,
  targetAnnotation,
  volumeNameAnnotation,
} from '../../stack-service/names.ts';
import type { StackService } from '../../stack-service/stack-service.ts';
import { type Project, withoutUnusedResources } from '../loader/project.ts';
import { type External, projectLabel } from '../translation/context.ts';
import { defaultVolumeName, dockerVolumeName, volumeClaimName } from '../translation/storage.ts';
import { type ServiceState, type Site, readState } from './project-state.ts';
import { listLinkedVolumes } from './shared-volumes.ts';

export interface ProjectVolume {
  /** The name of the volume's PersistentVolumeClaim. */
  readonly claim: string;
  /** The Docker name of a volume that projects may share. Other named volumes have Docker's default name. */
  readonly sharedName?: string;
  /** The namespaces of the other projects that use the volume, if there are any. */
  readonly sharedWith?: readonly string[];
  /**
   * Set only for an anonymous volume: the StackService for which it was created, and the path at which it was mounted.
   */
  readonly anonymous: { readonly service: string; readonly target: string } | undefined;
  /**
   * True if any service uses the volume, including stopped services and services of other projects. An anonymous volume
   * that is not in use is "dangling" in Docker's terms.
   */
  readonly isInUse: boolean;
  /**
   * Set if the project does not consider the volume its own: the Compose file has declared it `external`, or
   * `run --volume` created it.
   */
  readonly isBorrowed?: true;
  /** The creation time of the volume's claim, in RFC 3339 format. */
  readonly createdAt: string;
}

/** Returns the names of the claims that a service mounts, whether it runs or is stopped. */
export function listMountedClaims({ object: { spec, status }, pods }: ServiceState): readonly string[] {
  return [
    ...(spec.task.mounts ?? []).map(({ source }) => source),
    ...[...(status?.anonymousVolumes ?? []), ...(status?.inheritedVolumes ?? [])].map(({ claim }) => claim),
    ...pods.flatMap((pod) => pod.spec.volumes ?? []).map((volume) => volume.persistentVolumeClaim?.claimName),
  ].filter((name) => name !== undefined);
}

/** Returns the named and anonymous volumes that were created for the project. */
export async function listVolumes(site: Site): Promise<readonly ProjectVolume[]> {
  const { items } = await site.api.resource(persistentVolumeClaims).list({ namespace: site.namespace });
  // Read the services after listing the claims. A service records a claim in its status before the claim is created, so
  // in this order a new claim never looks dangling.
  const services = [...(await readState(site)).values()];
  const used = new Set(services.flatMap(listMountedClaims));
  const linked = await listLinkedVolumes(site.api);
  return items
    .filter((claim) => !isTerminating(claim))
    .flatMap(({ metadata: { name, labels = {}, annotations = {}, creationTimestamp = '' }, spec }) => {
      const isAnonymous = anonymousVolumeLabel in labels;
      if (!isAnonymous && !(projectLabel in labels)) return [];
      const origin = { service: labels[serviceLabel] ?? '', target: annotations[targetAnnotation] ?? '' };
      const anonymous = isAnonymous ? origin : undefined;
      const sharedWith = linked.flatMap(({ volume, project }) => (volume === spec.volumeName ? project : []));
      const isInUse = used.has(name) || sharedWith.length > 0;
      const borrowing = borrowedAnnotation in annotations && ({ isBorrowed: true } as const);
      const sharedName = annotations[volumeNameAnnotation];
      const sharing = { ...(sharedName !== undefined && { sharedName }), ...(sharedWith.length > 0 && { sharedWith }) };
      return [{ claim: name, anonymous, isInUse, createdAt: creationTimestamp, ...borrowing, ...sharing }];
    });
}

/** Returns true if the volume is one of the project's named volumes, and is not external. */
export function isNamedVolumeOf(
  project: Project,
  { claim, sharedName }: Pick<ProjectVolume, 'claim' | 'sharedName'>,
): boolean {
  return Object.entries(project.volumes).some(
    ([key, { external }]) =>
      !external &&
      volumeClaimName(project, key) === claim &&
      dockerVolumeName(project, key) === (sharedName ?? defaultVolumeName(project, key)),
  );
}

/** @throws OperatingError `COMPOSE_BUSY` if the claim for one of the project's volumes holds another volume */
export async function checkClaimsAreFree({ api, namespace }: Site, project: Project): Promise<void> {
  for (const key of Object.keys(withoutUnusedResources(project).volumes)) {
    const [name, wanted] = [volumeClaimName(project, key), dockerVolumeName(project, key)];
    const claim = await unlessNotFound(api.resource(persistentVolumeClaims).get({ namespace, name }));
    const held = claim && !isTerminating(claim) ? claim.metadata.annotations?.[volumeNameAnnotation] : undefined;
    if (held === undefined || held === wanted) continue;
    const problem = `the volume ${wanted} needs the claim ${name}, which holds the volume ${held}`;
    throw new OperatingError('COMPOSE_BUSY', `${problem}: write "name: ${held}" to use that one, or rename ${key}`);
  }
}

/** Returns the PersistentVolumeClaim names of the anonymous volumes that the service's replicas currently use. */
export function attachedAnonymousClaims({ status }: StackService): readonly string[] {
  const current = status?.currentSpec?.task.retention?.volumesId;
  return (status?.anonymousVolumes ?? [])
    .filter(({ volumesId, isNamed }) => volumesId === current && isNamed !== true)
    .map(({ claim }) => claim);
}

/** Returns the volumes that `removeVolumes` deletes. */
export async function listRemovableVolumes(
  site: Site,
  isChosen: (volume: ProjectVolume) => boolean,
): Promise<readonly ProjectVolume[]> {
  return (await listVolumes(site)).filter((volume) => !volume.isInUse && isChosen(volume));
}

/**
 * Deletes the volumes for which `isChosen` returns true, including their data. Volumes that are in use are skipped.
 * @returns the volumes that were deleted
 */
export async function removeVolumes(
  site: Site,
  isChosen: (volume: ProjectVolume) => boolean,
): Promise<readonly ProjectVolume[]> {
  const removed = await listRemovableVolumes(site, isChosen);
  for (const { claim } of removed)
    await unlessNotFound(site.api.resource(persistentVolumeClaims).delete({ namespace: site.namespace, name: claim }));
  return removed;
}

/**
 * Annotates claims that the project created itself but that the Compose file now declares `external`. Users make that
 * change to protect a volume from `down -v`.
 */
export async function markBorrowedClaims({ api, namespace }: Site, externals: readonly External[]): Promise<void> {
  const resource = api.resource(persistentVolumeClaims);
  for (const { name } of externals.filter(({ kind }) => kind === 'PersistentVolumeClaim')) {
    const { labels = {}, annotations = {} } = (await resource.get({ namespace, name })).metadata;
    if (!(projectLabel in labels) || borrowedAnnotation in annotations) continue;
    const body = { metadata: { annotations: { [borrowedAnnotation]: 'true' } } };
    await resource.patch({ namespace, name }, { type: 'application/merge-patch+json', body });
  }
}

/** Returns a warning for each existing volume that lacks some of the labels that the Compose file gives it. */
export async function describeIgnoredLabels({ api }: Site, objects: readonly KubeObject[]): Promise<readonly string[]> {
  const warnings: string[] = [];
  for (const { kind, metadata } of objects) {
    const labels = Object.entries(metadata.annotations ?? {}).filter(
      ([key]) => key !== volumeNameAnnotation && key !== volumePerNodeAnnotation,
    );
    if (kind !== 'PersistentVolumeClaim' || labels.length === 0) continue;
    const { annotations } = (await api.resource(persistentVolumeClaims).get(metadata)).metadata;
    const ignored = labels.flatMap(([key, value]) => (annotations?.[key] === value ? [] : key)).join(', ');
    if (ignored)
      warnings.push(
        `volume ${metadata.name} keeps the labels that it was created with, so these are ignored: ${ignored}`,
      );
  }
  return warnings;
}
