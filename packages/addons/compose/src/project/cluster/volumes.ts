/** Lists and deletes the PersistentVolumeClaims that hold a Compose project's volumes. */
import { isTerminating, persistentVolumeClaims, serviceLabel } from '@flotilla/api';
import { unlessNotFound } from '@flotilla/api-client';
import { anonymousVolumeLabel, borrowedAnnotation, targetAnnotation } from '../../stack-service/names.ts';
import type { StackService } from '../../stack-service/stack-service.ts';
import type { Project } from '../loader/project.ts';
import { type External, projectLabel } from '../translation/context.ts';
import { volumeClaimName } from '../translation/storage.ts';
import { type Site, readState } from './project-state.ts';
import { listLinkedVolumes } from './shared-volumes.ts';

export interface ProjectVolume {
  /** The name of the volume's PersistentVolumeClaim. */
  readonly claim: string;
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

/** Returns the named and anonymous volumes that were created for the project. */
export async function listVolumes(site: Site): Promise<readonly ProjectVolume[]> {
  const { items } = await site.api.resource(persistentVolumeClaims).list({ namespace: site.namespace });
  // Read the services after listing the claims. A service records a claim in its status before the claim is created, so
  // in this order a new claim never looks dangling.
  const services = [...(await readState(site)).values()];
  const used = new Set(
    services.flatMap(({ object: { spec, status }, pods }) => [
      ...(spec.task.mounts ?? []).map(({ source }) => source),
      ...(status?.anonymousVolumes ?? []).map(({ claim }) => claim),
      ...pods.flatMap((pod) => pod.spec.volumes ?? []).map((volume) => volume.persistentVolumeClaim?.claimName),
    ]),
  );
  const linked = await listLinkedVolumes(site.api);
  return items
    .filter((claim) => !isTerminating(claim))
    .flatMap(({ metadata: { name, labels = {}, annotations = {}, creationTimestamp = '' }, spec }) => {
      const isAnonymous = anonymousVolumeLabel in labels;
      if (!isAnonymous && !(projectLabel in labels)) return [];
      const origin = { service: labels[serviceLabel] ?? '', target: annotations[targetAnnotation] ?? '' };
      const anonymous = isAnonymous ? origin : undefined;
      const isInUse = used.has(name) || linked.has(spec.volumeName);
      const borrowing = borrowedAnnotation in annotations && ({ isBorrowed: true } as const);
      return [{ claim: name, anonymous, isInUse, createdAt: creationTimestamp, ...borrowing }];
    });
}

/** Returns the PersistentVolumeClaim names of the project's named volumes, excluding external volumes. */
export function namedClaims(project: Project): readonly string[] {
  return Object.entries(project.volumes).flatMap(([key, { external }]) =>
    external ? [] : volumeClaimName(project, key),
  );
}

/** Returns the PersistentVolumeClaim names of the anonymous volumes that the service's replicas currently use. */
export function attachedAnonymousClaims({ status }: StackService): readonly string[] {
  const current = status?.currentSpec?.task.retention?.volumesId;
  return (status?.anonymousVolumes ?? [])
    .filter(({ volumesId, isNamed }) => volumesId === current && isNamed !== true)
    .map(({ claim }) => claim);
}

/**
 * Deletes the volumes for which `isChosen` returns true, including their data. Volumes that are in use are skipped.
 * @returns the volumes that were deleted
 */
export async function removeVolumes(
  site: Site,
  isChosen: (volume: ProjectVolume) => boolean,
): Promise<readonly ProjectVolume[]> {
  const removed = (await listVolumes(site)).filter((volume) => !volume.isInUse && isChosen(volume));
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
