/** Resolves `task.volumesFrom` to the claims of other services' anonymous volumes. */
import type { InheritedVolume, Mount, StackService, StackServiceStatus } from '../stack-service/stack-service.ts';
import type { Subject } from './subject.ts';

/** Returns the next `status.inheritedVolumes`. While a source does not exist, the recorded volumes stay. */
export function inheritVolumes(
  { currentSpec, inheritedVolumes: recorded }: StackServiceStatus,
  sibling: (name: string) => StackService | undefined,
): StackServiceStatus['inheritedVolumes'] {
  const sources = (currentSpec?.task.volumesFrom ?? []).map((one) => ({
    ...one,
    status: sibling(one.service)?.status,
  }));
  if (sources.some(({ status }) => !status?.currentSpec)) return recorded;
  const volumes = sources.flatMap(({ status = {}, readOnly }) =>
    listShared(status).map((volume) => ({ ...volume, ...(readOnly && { readOnly }) })),
  );
  return volumes.length > 0 ? [...new Map(volumes.map((one) => [one.target, one])).values()] : undefined;
}

function listShared({
  currentSpec,
  anonymousVolumes = [],
  inheritedVolumes = [],
}: StackServiceStatus): InheritedVolume[] {
  const { retention, mounts = [] } = currentSpec?.task ?? {};
  const readOnly = new Set(mounts.flatMap((mount) => (mount.readOnly ? mount.target : [])));
  const own = anonymousVolumes
    .filter(({ volumesId, slot }) => volumesId === retention?.volumesId && (slot === '1' || slot === 'node'))
    .map(({ target, claim }) => ({ target, claim, ...(readOnly.has(target) && { readOnly: true }) }));
  return [...inheritedVolumes, ...own];
}

/** Returns the mounts of the inherited volumes, except where the service mounts something itself. */
export function inheritedMounts({ spec: { task }, volumes }: Pick<Subject, 'spec' | 'volumes'>): readonly Mount[] {
  if (!task.volumesFrom) return [];
  const own = new Set([...(task.mounts ?? []), ...(task.files ?? [])].map(({ target }) => target));
  return (volumes?.inheritedVolumes ?? [])
    .filter(({ target }) => !own.has(target))
    .map(({ claim, ...mount }) => ({ type: 'volume', source: claim, ...mount }));
}
