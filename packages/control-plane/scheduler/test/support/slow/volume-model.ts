/** The simple reference model for VolumeBinding, VolumeZone, VolumeRestrictions and NodeVolumeLimits. */
import type { Node, PersistentVolume, PersistentVolumeClaim, Pod } from '@flotilla/api';
import { oldZoneLabel, storage, zoneLabel } from './storage.ts';

export interface Neighbors {
  readonly onNode: readonly Pod[];
  readonly inCluster: readonly Pod[];
}

export function volumesFit(pod: Pod, node: Node, { onNode, inCluster }: Neighbors): boolean {
  const claims = claimsOf(pod);
  const named = (pod.spec.volumes ?? []).filter(({ persistentVolumeClaim }) => persistentVolumeClaim);
  const bound = claims.flatMap((claim) => volumeOf(claim) ?? []);
  const isTaken = (claim: PersistentVolumeClaim): boolean =>
    claim.spec.accessModes?.[0] === 'ReadWriteOncePod' && inCluster.some((other) => claimsOf(other).includes(claim));
  return (
    claims.length === named.length &&
    bound.every((volume) => reaches(volume, node) && isInZone(volume, node)) &&
    canAllBeServed(
      claims.filter((claim) => !volumeOf(claim)),
      node,
      storage.volumes,
    ) &&
    !claims.some(isTaken) &&
    onNode.every((other) => canShareDisks(pod, other)) &&
    isWithinLimit(pod, node, onNode)
  );
}

const claimsOf = ({ metadata, spec }: Pod): readonly PersistentVolumeClaim[] =>
  (spec.volumes ?? []).flatMap(({ persistentVolumeClaim }) =>
    storage.claims.filter(
      (claim) =>
        claim.metadata.namespace === metadata.namespace && claim.metadata.name === persistentVolumeClaim?.claimName,
    ),
  );

const volumeOf = ({ spec }: PersistentVolumeClaim): PersistentVolume | undefined =>
  storage.volumes.find(({ metadata }) => metadata.name === spec.volumeName);

const classOf = ({ spec }: PersistentVolumeClaim) =>
  storage.classes.find(({ metadata }) => metadata.name === spec.storageClassName);

const hasLabels = (
  { metadata }: Node,
  needs: readonly { key: string; values?: readonly string[] | undefined }[] = [],
): boolean => needs.every(({ key, values = [] }) => values.includes(metadata.labels?.[key] ?? ''));

const reaches = ({ spec }: PersistentVolume, node: Node): boolean =>
  spec.nodeAffinity?.required?.nodeSelectorTerms.some((term) => hasLabels(node, term.matchExpressions)) ?? true;

function isInZone({ metadata }: PersistentVolume, node: Node): boolean {
  const { [zoneLabel]: zone, [oldZoneLabel]: oldZone } = node.metadata.labels ?? {};
  const allows = (label: string, value = ''): boolean => metadata.labels?.[label]?.split('__').includes(value) ?? true;
  return (zone ?? oldZone) === undefined || (allows(zoneLabel, zone) && allows(oldZoneLabel, oldZone ?? zone));
}

const gibibytes = (amounts: Readonly<Record<string, string>> | undefined): number =>
  Number.parseInt(amounts?.['storage'] ?? '0', 10);

/**
 * Returns true if every PVC can get a distinct available volume or a newly provisioned one on the node. It tries all
 * assignments.
 */
function canAllBeServed(
  [claim, ...rest]: readonly PersistentVolumeClaim[],
  node: Node,
  volumes: readonly PersistentVolume[],
): boolean {
  if (!claim) return true;
  const { volumeBindingMode, provisioner, allowedTopologies = [{}] } = classOf(claim) ?? {};
  if (volumeBindingMode !== 'WaitForFirstConsumer') return false;
  const serves = (volume: PersistentVolume): boolean =>
    volume.spec.storageClassName === claim.spec.storageClassName &&
    gibibytes(volume.spec.capacity) >= gibibytes(claim.spec.resources?.requests) &&
    reaches(volume, node);
  const canBeMade =
    provisioner !== 'kubernetes.io/no-provisioner' &&
    allowedTopologies.some((term) => hasLabels(node, term.matchLabelExpressions));
  const without = (taken: PersistentVolume) => volumes.filter((volume) => volume !== taken);
  return (
    (canBeMade && canAllBeServed(rest, node, volumes)) ||
    volumes.some((volume) => serves(volume) && canAllBeServed(rest, node, without(volume)))
  );
}

/** Returns the percentage that stays unused of the available volumes that the pod's unbound PVCs get on the node. */
export function volumeScore(pod: Pod, node: Node): number {
  const wanted = claimsOf(pod)
    .filter(({ spec }) => spec.storageClassName === 'local')
    .map(({ spec }) => gibibytes(spec.resources?.requests))
    .sort((a, b) => a - b);
  const sizes = storage.volumes
    .filter((volume) => volume.spec.storageClassName === 'local' && reaches(volume, node))
    .map(({ spec }) => gibibytes(spec.capacity))
    .sort((a, b) => a - b);
  let [used, taken] = [0, 0];
  for (const size of wanted) {
    used += size;
    taken +=
      sizes.splice(
        sizes.findIndex((one) => one >= size),
        1,
      )[0] ?? NaN;
  }
  return used === 0 ? 0 : 100 - Math.floor((100 * used) / taken);
}

const disksOf = ({ spec }: Pod) => (spec.volumes ?? []).flatMap(({ gcePersistentDisk }) => gcePersistentDisk ?? []);

const canShareDisks = (pod: Pod, other: Pod): boolean =>
  disksOf(pod).every((disk) =>
    disksOf(other).every((taken) => disk.pdName !== taken.pdName || (disk.readOnly && taken.readOnly)),
  );

function isWithinLimit(pod: Pod, node: Node, onNode: readonly Pod[]): boolean {
  const [driver] = storage.csiNodes.find(({ metadata }) => metadata.name === node.metadata.name)?.spec.drivers ?? [];
  if (!driver) return true;
  const isOfDriver = (claim: PersistentVolumeClaim): boolean =>
    (volumeOf(claim)?.spec.csi?.driver ?? classOf(claim)?.provisioner) === driver.name;
  const count = (pods: readonly Pod[]): number => new Set(pods.flatMap(claimsOf).filter(isOfDriver)).size;
  return count([...onNode, pod]) <= Math.max(count(onNode), driver.allocatable?.count ?? Infinity);
}
