/**
 * The data that a replica of a Compose service keeps when its pod is replaced: its anonymous volumes and its writable layer.
 *
 * Each anonymous volume of each replica is a claim. The status records which claim is at which target of which slot, so a recreated replica
 * inherits by target, as in Docker Compose. A claim that leaves this record is dangling: the controller never deletes one.
 *
 * Only a node knows the VOLUME directories of an image. A container whose image has one that the pod does not mount is not started. The pod
 * reports the directories, they are added to the status, and the next pod has claims for them.
 */
import {
  type PersistentVolumeClaim,
  type Pod,
  type StringMap,
  dockerAnnotations,
  missingImageVolumes,
  volumePerNodeAnnotation,
} from '@flotilla/api';
import { memoizedWeakly } from '@flotilla/base';
import { anonymousVolumeLabel, serviceLabel, shortHash, slotLabel, targetAnnotation } from '../stack-service/names.ts';
import type {
  AnonymousVolume,
  Mount,
  Retention,
  StackService,
  StackServiceSpec,
  StackServiceStatus,
} from '../stack-service/stack-service.ts';
import { type Subject, type VolumeRecord, findRestartLimit, isGlobal, isJob } from './subject.ts';

/** The replicas of a global service share one claim, which is another directory on each node. */
const everyNodeSlot = 'node';

/** Jobs are Swarm's, where each task starts afresh. With `run --rm`, Docker too removes the anonymous volumes. */
export function decideRetention(spec: StackServiceSpec): Retention | undefined {
  return isJob(spec) || spec.oneOff?.removeAfterSeconds !== undefined ? undefined : spec.task.retention;
}

type VolumeSubject = Pick<Subject, 'spec' | 'volumes'>;

/** Returns the VOLUME directories of the image at which the task mounts nothing. */
export function imageOnlyTargets({ spec, volumes }: VolumeSubject): readonly string[] {
  const { mounts = [], files = [] } = spec.task;
  const declared = new Set([...mounts, ...files].map(({ target }) => target));
  return (volumes?.imageVolumes ?? []).filter((target) => !declared.has(target));
}

const isAnonymous = ({ type, source }: Mount): boolean => type === 'volume' && !source;

/** Returns the targets at which each replica has an anonymous volume that is kept. */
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

/** The status lists every anonymous volume of every replica, and must fit into the store. */
export const anonymousVolumesMax = 5_000;
/** The status repeats a volume's target for each replica, so a target counts once for each such length. */
export const countedTargetLength = 200;

export function countAnonymousVolumes(subject: VolumeSubject): number {
  const { spec } = subject;
  const weights = anonymousTargets(subject).map(({ length }) => Math.ceil(length / countedTargetLength));
  return weights.reduce((sum, weight) => sum + weight, 0) * (isGlobal(spec) ? 1 : (spec.replicas ?? 1));
}

interface RecordInput {
  readonly service: Pick<StackService, 'metadata'>;
  readonly pods: readonly Pod[];
}

/** Returns the record of the volumes that the current spec needs. It keeps the claims that the replicas already have. */
export function nextVolumeRecord({ service, pods }: RecordInput, status: StackServiceStatus): VolumeRecord {
  const { currentSpec: spec, previousSpec, update, anonymousVolumes: recorded = [] } = status;
  const retention = spec && decideRetention(spec);
  if (!retention) return { imageVolumes: status.imageVolumes, anonymousVolumes: status.anonymousVolumes };
  const { volumesId } = retention;
  const { name, uid, generation } = service.metadata;
  const reported = [...new Set([...(status.imageVolumes ?? []), ...pods.flatMap(missingImageVolumes.read)])].sort();
  // If the image has too many volumes, its pods go on waiting, and their status names the volumes.
  const imageVolumes =
    [reported, status.imageVolumes ?? []].find(
      (some) => countAnonymousVolumes({ spec, volumes: { imageVolumes: some } }) <= anonymousVolumesMax,
    ) ?? [];
  const targets = anonymousTargets({ spec, volumes: { imageVolumes } });
  const needed = volumeSlots(spec).flatMap((slot) =>
    targets.map((target): AnonymousVolume => {
      const place = { volumesId, slot, target };
      const named = previousSpec && namedVolumeAt(place, previousSpec);
      // With the generation, a replica that is removed and added again gets a new volume.
      const hash = shortHash(JSON.stringify([uid, generation, place]), 8);
      const fresh = named ? { claim: named, isNamed: true } : { claim: `${name}-${slot}-${hash}` };
      return byPlace(recorded).get(placeKey(place)) ?? { ...place, ...fresh };
    }),
  );
  // Until an update has ended, old replicas may use their volumes, and a rollback needs them.
  const isUpdating = update !== undefined && update.completedAt === undefined;
  const anonymousVolumes = isUpdating ? [...new Set([...recorded, ...needed])] : needed;
  return {
    imageVolumes: imageVolumes.length > 0 ? imageVolumes : undefined,
    anonymousVolumes: anonymousVolumes.length > 0 ? anonymousVolumes : undefined,
  };
}

type Place = Pick<AnonymousVolume, 'volumesId' | 'slot' | 'target'>;

const placeKey = ({ volumesId, slot, target }: Place): string => JSON.stringify([volumesId, slot, target]);

const byPlace = memoizedWeakly(
  (volumes: readonly AnonymousVolume[]) =>
    new Map(volumes.map((volume) => [placeKey(volume), volume] as const).reverse()),
);

/** Target → source, for the volumes that are mounted whole. */
const wholeVolumesOf = memoizedWeakly(({ task: { mounts = [] } }: StackServiceSpec) => {
  const whole = mounts.filter(({ type, subPath }) => type === 'volume' && !subPath);
  return new Map(whole.map(({ target, source }) => [target, source]));
});

/** Docker Compose also hands a named volume on, if its target becomes that of an anonymous one. */
function namedVolumeAt({ volumesId, slot, target }: Place, previous: StackServiceSpec): string | undefined {
  // A job may have billions of replicas, so its slots must not be listed.
  const hadSlot = isGlobal(previous) ? slot === everyNodeSlot : Number(slot) <= (previous.replicas ?? 1);
  return hadSlot && previous.task.retention?.volumesId === volumesId ? wholeVolumesOf(previous).get(target) : undefined;
}

/** Returns the mounts of one replica, with a claim for each anonymous volume. */
export function replicaMounts(subject: Subject, slot: string | undefined): readonly Mount[] {
  const { spec, volumes } = subject;
  const { mounts = [] } = spec.task;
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

/** Returns the claims of the recorded anonymous volumes. They have no owner, so they outlive the service. */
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
 * Whether the replicas take any free layer although they have slots. A service with a restart limit keeps the keys that it would have
 * without the limit, because earlier versions ran it that way, and its layers must outlive the upgrade.
 */
export function sharesLayerKey(subject: VolumeSubject): boolean {
  const { spec } = subject;
  return findRestartLimit(spec) !== undefined && (isGlobal(spec) || anonymousTargets(subject).length === 0);
}

function layerKey({ containerId }: Retention, slot: string | undefined): string {
  return slot === undefined ? containerId : `${containerId}-${slot}`;
}

/** Returns the annotations by which a replica's pod asks the kubelet to check the image's volumes and to keep the writable layer. */
export function retentionAnnotations(subject: Subject, slot: string | undefined): StringMap {
  const retention = decideRetention(subject.spec);
  if (!retention) return {};
  return {
    [dockerAnnotations.imageVolumes]: JSON.stringify(imageOnlyTargets(subject)),
    [dockerAnnotations.keptLayer]: `${subject.name}/${layerKey(retention, sharesLayerKey(subject) ? undefined : slot)}`,
  };
}

/**
 * Returns the annotation of the headless Service that tells the kubelets which layers to keep.
 * @param slots undefined if the replicas have no slots; any of them then takes any free layer on its node
 */
export function keptLayersAnnotation(subject: Subject, slots: readonly string[] | undefined): StringMap {
  const { spec } = subject;
  const retention = decideRetention(spec);
  if (!retention) return {};
  const entries = (sharesLayerKey(subject) ? undefined : slots)?.map((slot) => `${layerKey(retention, slot)}=1`) ?? [
    `${retention.containerId}=${isGlobal(spec) ? 1 : (spec.replicas ?? 1)}`,
  ];
  return { [dockerAnnotations.keptLayers]: entries.join() };
}
