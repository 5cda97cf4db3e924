/**
 * Tracks what a replica of a Compose service keeps when its pod is replaced: its anonymous volumes, and its ID, under
 * which its node keeps the rest (see `DockerReplica`).
 *
 * Each anonymous volume of each replica is a PersistentVolumeClaim. The StackService's status records the claim for
 * each slot (replica) and mount target, so a recreated replica inherits volumes by target path, as in Docker Compose. A
 * claim that is dropped from this record becomes a dangling volume; the controller never deletes claims.
 *
 * Only a node can read the VOLUME directories of an image. If the image declares one that the pod does not mount, the
 * kubelet does not start the container and reports the directories in the pod's status. The controller adds them to the
 * StackService's status, and the next pod gets claims for them.
 */
import {
  type DockerOptions,
  type PersistentVolumeClaim,
  type Pod,
  missingImageVolumes,
  serviceLabel,
  toShortContainerId,
  volumePerNodeAnnotation,
} from '@flotilla/api';
import { memoizedWeakly } from '@flotilla/base';
import { anonymousVolumeLabel, shortHash, slotLabel, targetAnnotation } from '../stack-service/names.ts';
import type {
  AnonymousVolume,
  Mount,
  Retention,
  StackService,
  StackServiceSpec,
  StackServiceStatus,
} from '../stack-service/stack-service.ts';
import { type Subject, type VolumeRecord, isGlobal, isJob, canEndForGood } from './subject.ts';
import { inheritVolumes, inheritedMounts } from './volumes-from.ts';

/**
 * The slot (replica ID) under which anonymous volumes are recorded for a global service, which runs one replica per
 * node. All its replicas share one claim per volume, which is backed by a separate directory on each node.
 */
const everyNodeSlot = 'node';

/**
 * Returns the settings for keeping a replica's data when its pod is replaced, or undefined if nothing is kept. Nothing
 * is kept for Swarm jobs, whose tasks always start fresh, or for `run --rm`, where Docker also removes anonymous
 * volumes.
 */
export function decideRetention(spec: StackServiceSpec): Retention | undefined {
  return isJob(spec) || spec.oneOff?.removeAfterSeconds !== undefined ? undefined : spec.task.retention;
}

/**
 * Returns true if each replica has a separate Job or Deployment. In that case `planReplacement` performs the rolling
 * update.
 */
export function hasWorkloadPerReplica(subject: Subject): boolean {
  const { spec } = subject;
  return canEndForGood(spec) ? !isJob(spec) : !isGlobal(spec) && decideRetention(spec) !== undefined;
}

type VolumeSubject = Pick<Subject, 'spec' | 'volumes'>;

/** Returns the image's VOLUME directories for which the service's spec does not declare a mount. */
export function imageOnlyTargets(subject: VolumeSubject): readonly string[] {
  const { spec, volumes } = subject;
  const { mounts = [], files = [] } = spec.task;
  const declared = new Set([...mounts, ...files, ...inheritedMounts(subject)].map(({ target }) => target));
  return (volumes?.imageVolumes ?? []).filter((target) => !declared.has(target));
}

const isAnonymous = ({ type, source }: Mount): boolean => type === 'volume' && !source;

/** Returns the mount paths of the anonymous volumes that each replica keeps when its pod is replaced. */
export function anonymousTargets(subject: VolumeSubject): readonly string[] {
  if (!decideRetention(subject.spec)) return [];
  const declared = (subject.spec.task.mounts ?? []).filter(isAnonymous).map(({ target }) => target);
  return [...declared, ...imageOnlyTargets(subject)];
}

export function numberedSlots({ replicas = 1 }: StackServiceSpec): readonly string[] {
  return Array.from({ length: replicas }, (_, index) => String(index + 1));
}

function volumeSlots(spec: StackServiceSpec): readonly string[] {
  return isGlobal(spec) ? [everyNodeSlot] : numberedSlots(spec);
}

/**
 * The maximum number of anonymous volumes over all replicas of a service. The status lists every one, and must stay
 * within the store's object size limit.
 */
export const anonymousVolumesMax = 5_000;
/**
 * A volume with a long mount path counts several times toward `anonymousVolumesMax`, because the service's status
 * repeats the path for each replica. This is the number of path characters that count as one volume.
 */
export const countedTargetLength = 200;

export function countAnonymousVolumes(subject: VolumeSubject): number {
  const { spec } = subject;
  const weights = anonymousTargets(subject).map(({ length }) => Math.ceil(length / countedTargetLength));
  return weights.reduce((sum, weight) => sum + weight, 0) * (isGlobal(spec) ? 1 : (spec.replicas ?? 1));
}

interface RecordInput {
  readonly service: Pick<StackService, 'metadata'>;
  readonly pods: readonly Pod[];
  readonly sibling: (name: string) => StackService | undefined;
}

/**
 * Returns the status record of the anonymous volumes that the current spec needs. Replicas keep the claims that are
 * already recorded for them.
 */
export function nextVolumeRecord({ service, pods, sibling }: RecordInput, status: StackServiceStatus): VolumeRecord {
  const { currentSpec: spec, previousSpec, update, anonymousVolumes: recorded = [] } = status;
  const retention = spec && decideRetention(spec);
  const inheritedVolumes = inheritVolumes(status, sibling);
  const inherited = inheritedVolumes && { inheritedVolumes };
  if (!retention) return { imageVolumes: status.imageVolumes, anonymousVolumes: status.anonymousVolumes, ...inherited };
  const { volumesId } = retention;
  const { name, uid, generation } = service.metadata;
  const reported = [...new Set([...(status.imageVolumes ?? []), ...pods.flatMap(missingImageVolumes.read)])].sort();
  // Keep the previous list of the image's VOLUME directories if the newly reported list would give the service more
  // than `anonymousVolumesMax` volumes. The pods then keep waiting, and their status names the missing volumes.
  const imageVolumes =
    [reported, status.imageVolumes ?? []].find(
      (some) => countAnonymousVolumes({ spec, volumes: { imageVolumes: some } }) <= anonymousVolumesMax,
    ) ?? [];
  const targets = anonymousTargets({ spec, volumes: { imageVolumes, inheritedVolumes } });
  const needed = volumeSlots(spec).flatMap((slot) =>
    targets.map((target): AnonymousVolume => {
      const place = { volumesId, slot, target };
      const named = previousSpec && namedVolumeAt(place, previousSpec);
      // The hash includes the generation, so that a replica that is scaled away and later added again gets a new
      // volume.
      const hash = shortHash(JSON.stringify([uid, generation, place]), 8);
      const fresh = named ? { claim: named, isNamed: true } : { claim: `${name}-${slot}-${hash}` };
      return byPlace(recorded).get(placeKey(place)) ?? { ...place, ...fresh };
    }),
  );
  // Keep the previously recorded volumes until the update has finished, because old replicas may still use them and a
  // rollback would need them.
  const isUpdating = update !== undefined && update.completedAt === undefined;
  const anonymousVolumes = isUpdating ? [...new Set([...recorded, ...needed])] : needed;
  return {
    imageVolumes: imageVolumes.length > 0 ? imageVolumes : undefined,
    anonymousVolumes: anonymousVolumes.length > 0 ? anonymousVolumes : undefined,
    ...inherited,
  };
}

type Place = Pick<AnonymousVolume, 'volumesId' | 'slot' | 'target'>;

const placeKey = ({ volumesId, slot, target }: Place): string => JSON.stringify([volumesId, slot, target]);

const byPlace = memoizedWeakly(
  (volumes: readonly AnonymousVolume[]) =>
    new Map(volumes.map((volume) => [placeKey(volume), volume] as const).reverse()),
);

/** Returns a map from mount path to volume name, for the spec's volumes that are mounted without a `subPath`. */
const wholeVolumesOf = memoizedWeakly(({ task: { mounts = [] } }: StackServiceSpec) => {
  const whole = mounts.filter(({ type, subPath }) => type === 'volume' && !subPath);
  return new Map(whole.map(({ target, source }) => [target, source]));
});

/**
 * Returns the named volume that the previous spec mounted at this path, if any. As in Docker Compose, an anonymous
 * volume that replaces a named volume at the same path inherits that volume.
 */
function namedVolumeAt({ volumesId, slot, target }: Place, previous: StackServiceSpec): string | undefined {
  // Check whether the replica existed by comparing its number with the replica count. Listing all replicas would be too
  // expensive, because a job may have billions of them.
  const hadSlot = isGlobal(previous) ? slot === everyNodeSlot : Number(slot) <= (previous.replicas ?? 1);
  return hadSlot && previous.task.retention?.volumesId === volumesId ? wholeVolumesOf(previous).get(target) : undefined;
}

/** Returns the mounts of one replica, with a claim for each anonymous volume. */
export function replicaMounts(subject: Subject, slot: string | undefined): readonly Mount[] {
  const { spec, volumes } = subject;
  const mounts = [...(spec.task.mounts ?? []), ...inheritedMounts(subject)];
  const retention = decideRetention(spec);
  if (!retention) return mounts;
  const replica = { volumesId: retention.volumesId, slot: isGlobal(spec) ? everyNodeSlot : (slot ?? '') };
  const fromImage = imageOnlyTargets(subject).map((target): Mount => ({ type: 'volume', target }));
  return [...mounts, ...fromImage].map((mount) => {
    if (!isAnonymous(mount)) return mount;
    const volume = byPlace(volumes?.anonymousVolumes ?? []).get(placeKey({ ...replica, target: mount.target }));
    return { ...mount, source: volume?.claim };
  });
}

/**
 * Returns the PersistentVolumeClaims for the recorded anonymous volumes. The claims have no owner reference, so they
 * are not deleted with the service.
 */
export function anonymousClaims({ namespace, name, volumes }: Subject): readonly PersistentVolumeClaim[] {
  return (volumes?.anonymousVolumes ?? [])
    .filter(({ isNamed }) => isNamed !== true)
    .map(({ claim, slot, target }) => ({
      apiVersion: 'v1',
      kind: 'PersistentVolumeClaim',
      metadata: {
        namespace,
        name: claim,
        labels: { [serviceLabel]: name, [slotLabel]: slot, [anonymousVolumeLabel]: 'true' },
        annotations: {
          [targetAnnotation]: target,
          ...(slot === everyNodeSlot && { [volumePerNodeAnnotation]: 'true' }),
        },
      },
      spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } },
    }));
}

/**
 * Returns the ID of the replica in a slot, which looks like a short Docker container ID. Returns undefined if the
 * service's replicas end with their pods.
 * @param slot undefined for the pods of a DaemonSet
 */
export function hashReplicaId(
  { name, spec, volumes }: VolumeSubject & Pick<Subject, 'name'>,
  slot = everyNodeSlot,
): string | undefined {
  const retention = decideRetention(spec);
  if (!retention) return undefined;
  const identity = [name, retention.containerId, slot, volumes?.slotRemovals?.[slot] ?? 0].join();
  return toShortContainerId(shortHash(identity, 12));
}

/** Returns `slotRemovals` for the moment at which `next` becomes the current spec. */
export function countSlotRemovals(
  { currentSpec, slotRemovals }: StackServiceStatus,
  next: StackServiceSpec,
): StackServiceStatus['slotRemovals'] {
  const removed =
    currentSpec && decideRetention(currentSpec) && !isGlobal(currentSpec)
      ? numberedSlots(currentSpec).slice(next.replicas ?? 1)
      : [];
  if (removed.length === 0) return slotRemovals;
  return { ...slotRemovals, ...Object.fromEntries(removed.map((slot) => [slot, (slotRemovals?.[slot] ?? 0) + 1])) };
}

export function replicaOptions(subject: Subject, slot: string | undefined): DockerOptions {
  const id = hashReplicaId(subject, slot);
  if (id === undefined) return {};
  const replica = { id, service: subject.name, isPerNode: slot === undefined || undefined };
  return { replica, imageVolumes: imageOnlyTargets(subject) };
}
