/**
 * Persistent volumes and claims: whether a volume can serve a claim, and which of several serves it with the least waste. The
 * volume controller binds by these rules, and the scheduler chooses nodes by them.
 */
import type { PersistentVolume, PersistentVolumeClaim } from '../object.ts';
import { quantityUnits } from '../units/quantity.ts';
import { matchesLabels, compileLabelSelector } from '../selector/label-selector.ts';

/** The annotation of a claim whose two-way binding is complete. */
export const bindCompletedAnnotation = 'pv.kubernetes.io/bind-completed';
/** Names the node that a claim's volume is to be provisioned for. */
export const selectedNodeAnnotation = 'volume.kubernetes.io/selected-node';
/** Set if a controller, not the user, bound the claim or volume. */
export const boundByControllerAnnotation = 'pv.kubernetes.io/bound-by-controller';

/** The StorageClass name of a claim or a volume; empty for none. */
export function storageClassNameOf({ metadata, spec }: PersistentVolumeClaim | PersistentVolume): string {
  return metadata.annotations?.['volume.beta.kubernetes.io/storage-class'] ?? spec.storageClassName ?? '';
}

export function isBound({ metadata, spec }: PersistentVolumeClaim): boolean {
  return (spec.volumeName ?? '') !== '' && metadata.annotations?.[bindCompletedAnnotation] !== undefined;
}

/** Whether the volume is pre-bound to this claim. */
export function isReservedFor({ spec }: PersistentVolume, { metadata }: PersistentVolumeClaim): boolean {
  const { claimRef } = spec;
  if (claimRef?.name !== metadata.name || claimRef?.namespace !== metadata.namespace) return false;
  return (claimRef?.uid ?? '') === '' || claimRef?.uid === metadata.uid;
}

const sizeOf = (amounts: Readonly<Record<string, string>> | undefined): number =>
  quantityUnits(amounts?.['storage'] ?? '0');

/** Why a volume does not match a claim, in Kubernetes' wording; undefined if it matches. */
export function volumeMismatch(volume: PersistentVolume, claim: PersistentVolumeClaim): string | undefined {
  const { metadata, spec } = volume;
  const { accessModes = [], resources, volumeMode = 'Filesystem', volumeAttributesClassName = '' } = claim.spec;
  if (metadata.deletionTimestamp !== undefined) return `the volume is marked for deletion "${metadata.name}"`;
  if (sizeOf(spec.capacity) < sizeOf(resources?.requests)) return 'requested PV is too small';
  if ((spec.volumeMode ?? 'Filesystem') !== volumeMode) return 'incompatible volumeMode';
  // A reserved volume was chosen for this claim, so its class and access modes don't matter.
  if (isReservedFor(volume, claim)) return undefined;
  if (storageClassNameOf(volume) !== storageClassNameOf(claim)) return 'storageClassName does not match';
  if ((spec.volumeAttributesClassName ?? '') !== volumeAttributesClassName)
    return 'volumeAttributesClassName does not match';
  const offered = new Set(spec.accessModes);
  return accessModes.every((mode) => offered.has(mode)) ? undefined : 'incompatible accessMode';
}

function canServe(volume: PersistentVolume, claim: PersistentVolumeClaim): boolean {
  const { selector } = claim.spec;
  const isOffered = (): boolean =>
    volume.spec.claimRef === undefined &&
    volume.status?.phase === 'Available' &&
    (selector === undefined || matchesLabels(compileLabelSelector(selector), volume.metadata.labels));
  return (isReservedFor(volume, claim) || isOffered()) && volumeMismatch(volume, claim) === undefined;
}

/** The volume that is pre-bound to the claim, or else the smallest match; undefined if there is none. */
export function matchingVolume(
  claim: PersistentVolumeClaim,
  volumes: Iterable<PersistentVolume>,
): PersistentVolume | undefined {
  let smallest: PersistentVolume | undefined;
  for (const volume of volumes) {
    if (!canServe(volume, claim)) continue;
    if (isReservedFor(volume, claim)) return volume;
    if (!smallest || sizeOf(volume.spec.capacity) < sizeOf(smallest.spec.capacity)) smallest = volume;
  }
  return smallest;
}
