/**
 * Names, labels and annotations of Flotilla's built-in volume provisioner, and functions that identify its
 * PersistentVolumes.
 */
import type { Label, QualifiedName, Annotation } from '../metadata-keys.ts';
import type { PersistentVolume } from '../object.ts';

/** The name of the built-in provisioner, which backs each volume with a directory on a machine. */
export const localProvisioner = 'flotilla.dev/local-path' satisfies QualifiedName;
/** PersistentVolume annotation: the provisioner that created the volume and is responsible for deleting it. */
export const provisionedByAnnotation = 'pv.kubernetes.io/provisioned-by';
/** Keeps a PersistentVolume until its directory is in the trash, regardless of who deletes the volume. */
export const provisionerFinalizer = 'external-provisioner.volume.kubernetes.io/finalizer';

/**
 * A path that is the same on every machine, and links to the directory in which that machine stores its volumes.
 * PersistentVolumes use this path so that they do not depend on the location of a machine's state directory.
 */
export const nodeVolumesPath = '/run/flotilla/volumes';
/**
 * Label on a PersistentVolume that is backed by a directory on one node. Its value is the node's
 * `kubernetes.io/hostname`.
 */
export const volumeNodeLabel = 'flotilla.dev/volume-node' satisfies Label<{
  on: 'PersistentVolume';
  value: 'text';
  writer: 'administrator';
  isPublic: false;
}>;
/**
 * The value of `volumeNodeLabel` for a volume that has a separate directory on every node. It is not a valid node name,
 * so it cannot collide with one.
 */
export const everyNode = 'Every_Node';
/**
 * If `true` when the claim is provisioned on a cluster of machines, its volume has a separate directory on every node.
 * As in Docker Swarm, its pods can move to another node, where they see different files.
 */
export const volumePerNodeAnnotation = 'flotilla.dev/volume-per-node' satisfies Annotation<{
  on: 'PersistentVolumeClaim';
  value: 'boolean';
  writer: 'tenant';
  isPublic: true;
}>;
/**
 * Marks a PersistentVolume that exposes the directory of another one to a second namespace, and also its claim. The
 * value is the name of the original volume. Only the label on the PersistentVolume can be trusted.
 */
export const sharedVolumeLabel = 'flotilla.dev/shares-volume' satisfies Label<{
  on: 'PersistentVolume' | 'PersistentVolumeClaim';
  value: 'text';
  writer: 'tenant';
  isPublic: false;
}>;
/**
 * The reclaim policy that a volume gets back when no other namespace shares it any more. Until then it has `Retain`, and
 * it keeps that if its claim is deleted in the meantime.
 */
export const sharedReclaimPolicyAnnotation = 'flotilla.dev/unshared-reclaim-policy' satisfies Annotation<{
  on: 'PersistentVolume';
  value: 'text';
  writer: 'administrator';
  isPublic: false;
}>;
/**
 * The comma-separated PersistentVolumes whose directories the node has removed. Every node that stores volumes has this
 * annotation. The list is on the Node because nodes may not write PersistentVolumes.
 */
export const removedVolumesAnnotation = 'flotilla.dev/removed-volumes' satisfies Annotation<{
  on: 'Node';
  value: 'list';
  writer: 'node';
  isPublic: false;
}>;

/**
 * Returns true if the built-in provisioner can reclaim a volume: either its claim has been deleted, or the volume is
 * unbound and being deleted.
 */
export function isReclaimable({ metadata, status }: PersistentVolume): boolean {
  if (metadata.annotations?.[provisionedByAnnotation] !== localProvisioner || status?.phase === 'Bound') return false;
  return metadata.deletionTimestamp !== undefined || status?.phase === 'Released';
}

/**
 * Returns the directory name of a volume of the built-in provisioner, or undefined for other volumes. Only the last
 * path element is used, because the parent directory may have been moved or copied. The directory name must begin with
 * the volume's name, so a user who can write a PersistentVolume cannot point it at another volume's directory or an
 * arbitrary path.
 */
export function volumeDirectoryName({ metadata, spec }: PersistentVolume): string | undefined {
  if (metadata.annotations?.[provisionedByAnnotation] !== localProvisioner) return undefined;
  const name = (spec.hostPath ?? spec.local)?.path.split(/[/\\]/).at(-1) ?? '';
  return name.startsWith(`${metadata.name}_`) ? name : undefined;
}

/** Returns the name of the volume whose directory this one exposes to a second namespace, for as long as it does. */
export function sharedVolumeOf({ metadata, status }: PersistentVolume): string | undefined {
  const hasEnded = metadata.deletionTimestamp !== undefined || status?.phase === 'Released';
  return hasEnded ? undefined : metadata.labels?.[sharedVolumeLabel];
}
