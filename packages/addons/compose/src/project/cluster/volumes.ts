/** Lists and deletes the claims of a project's volumes. */
import { isTerminating, persistentVolumeClaims } from '@flotilla/api';
import { unlessNotFound } from '@flotilla/api-client';
import { anonymousVolumeLabel, borrowedAnnotation, serviceLabel, targetAnnotation } from '../../stack-service/names.ts';
import type { StackService } from '../../stack-service/stack-service.ts';
import type { Project } from '../loader/project.ts';
import { type External, projectLabel } from '../translation/context.ts';
import { volumeClaimName } from '../translation/storage.ts';
import { type Site, readState } from './project-state.ts';
import { listLinkedVolumes } from './shared-volumes.ts';

export interface ProjectVolume {
  /** The name of its PersistentVolumeClaim. */
  readonly claim: string;
  /** For an anonymous volume: the StackService that it was created for, and where that mounted it. */
  readonly anonymous: { readonly service: string; readonly target: string } | undefined;
  /** Whether a service has it, also a stopped one or one of another project. An anonymous volume that is not in use is dangling. */
  readonly isInUse: boolean;
  /** Set if the file has called it `external`, or if `run --volume` has created it. */
  readonly isBorrowed?: true;
  /** An RFC 3339 time. */
  readonly createdAt: string;
}

/** Returns the named and anonymous volumes that were created for the project. */
export async function listVolumes(site: Site): Promise<readonly ProjectVolume[]> {
  const { items } = await site.api.resource(persistentVolumeClaims).list({ namespace: site.namespace });
  // A service records a claim before the claim is created, so in this order a new claim never seems dangling.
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

/** Returns the claims of the project's named volumes that are not external. */
export function namedClaims(project: Project): readonly string[] {
  return Object.entries(project.volumes).flatMap(([key, { external }]) =>
    external ? [] : volumeClaimName(project, key),
  );
}

/** Returns the claims of the anonymous volumes that the service's replicas have now. */
export function attachedAnonymousClaims({ status }: StackService): readonly string[] {
  const current = status?.currentSpec?.task.retention?.volumesId;
  return (status?.anonymousVolumes ?? [])
    .filter(({ volumesId, isNamed }) => volumesId === current && isNamed !== true)
    .map(({ claim }) => claim);
}

/** Deletes the chosen volumes with their data, except those that are in use. @returns those that it has deleted */
export async function removeVolumes(
  site: Site,
  isChosen: (volume: ProjectVolume) => boolean,
): Promise<readonly ProjectVolume[]> {
  const removed = (await listVolumes(site)).filter((volume) => !volume.isInUse && isChosen(volume));
  for (const { claim } of removed)
    await unlessNotFound(site.api.resource(persistentVolumeClaims).delete({ namespace: site.namespace, name: claim }));
  return removed;
}

/** Records on the project's own claims that the file now calls them `external`, which users do to protect a volume from `down -v`. */
export async function markBorrowedClaims({ api, namespace }: Site, externals: readonly External[]): Promise<void> {
  const resource = api.resource(persistentVolumeClaims);
  for (const { name } of externals.filter(({ kind }) => kind === 'PersistentVolumeClaim')) {
    const { labels = {}, annotations = {} } = (await resource.get({ namespace, name })).metadata;
    if (!(projectLabel in labels) || borrowedAnnotation in annotations) continue;
    const body = { metadata: { annotations: { [borrowedAnnotation]: 'true' } } };
    await resource.patch({ namespace, name }, { type: 'application/merge-patch+json', body });
  }
}
