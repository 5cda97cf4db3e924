/**
 * Matches PersistentVolumes to PersistentVolumeClaims: whether a volume satisfies a claim, and which of several wastes
 * the least capacity. The volume controller uses these rules for binding, and the scheduler uses them to choose nodes.
 */
import type { PersistentVolume, PersistentVolumeClaim } from '../object.ts';
import { quantityUnits } from '../units/quantity.ts';
import { matchesLabels, compileLabelSelector } from '../selector/label-selector.ts';

/** PersistentVolumeClaim annotation that is set once the claim and its volume are bound to each other. */
export const bindCompletedAnnotation = 'pv.kubernetes.io/bind-completed';
/** PersistentVolumeClaim annotation: the node for which the claim's volume is to be provisioned. */
export const selectedNodeAnnotation = 'volume.kubernetes.io/selected-node';
/** Annotation on a claim or volume that was bound by a controller rather than by the user. */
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

/** Returns the reason why a volume does not match a claim, in the wording of Kubernetes, or undefined if it matches. */
export function volumeMismatch(volume: PersistentVolume, claim: PersistentVolumeClaim): string | undefined {
  const { metadata, spec } = volume;
  const { accessModes = [], resources, volumeMode = 'Filesystem', volumeAttributesClassName = '' } = claim.spec;
  if (metadata.deletionTimestamp !== undefined) return `the volume is marked for deletion "${metadata.name}"`;
  if (sizeOf(spec.capacity) < sizeOf(resources?.requests)) return 'requested PV is too small';
  if ((spec.volumeMode ?? 'Filesystem') !== volumeMode) return 'incompatible volumeMode';
  // The StorageClass and access modes of a pre-bound volume are not checked, because the volume was explicitly chosen
  // for this claim.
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

/**
 * Returns the volume that is pre-bound to the claim, or else the smallest matching volume. Returns undefined if no
 * volume matches.
 */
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
