import type { PersistentVolume } from '../object.ts';

/** The built-in provisioner, whose volumes are directories of a machine. */
export const localProvisioner = 'flotilla.dev/local-path';
/** Names the provisioner that created a PersistentVolume, and so must delete it. */
export const provisionedByAnnotation = 'pv.kubernetes.io/provisioned-by';

/** The path of each machine's link to its own volume directory, so that no PersistentVolume names a state directory. */
export const nodeVolumesPath = '/run/flotilla/volumes';
/** The label of a PersistentVolume that is a directory of one node. Its value is the node's `kubernetes.io/hostname`. */
export const volumeNodeLabel = 'flotilla.dev/volume-node';
/** The value of that label for a volume that is another directory on each node. No node can have this name. */
export const everyNode = 'Every_Node';
/** A claim asks for such a volume with the value `true`. Its pods may then move, and find other files there, as in Swarm. */
export const volumePerNodeAnnotation = 'flotilla.dev/volume-per-node';
/** On a PersistentVolume that gives a second namespace the directory of another one. Its value is the name of that other volume. */
export const sharedVolumeLabel = 'flotilla.dev/shares-volume';
/**
 * A node that keeps volumes has this annotation. It lists, separated by commas, the PersistentVolumes whose directories the node has
 * removed: a node may not write PersistentVolumes.
 */
export const removedVolumesAnnotation = 'flotilla.dev/removed-volumes';

/** Whether the built-in provisioner is done with a volume: its claim is gone, or it is being deleted without one. */
export function isReclaimable({ metadata, status }: PersistentVolume): boolean {
  if (metadata.annotations?.[provisionedByAnnotation] !== localProvisioner || status?.phase === 'Bound') return false;
  return metadata.deletionTimestamp !== undefined || status?.phase === 'Released';
}

/**
 * The name of a volume's directory, if the built-in provisioner has made it. Only the name counts, because the directory that holds all
 * volumes may have been moved or copied. A user who can write a PersistentVolume can't name another's directory, or any other path.
 */
export function volumeDirectoryName({ metadata, spec }: PersistentVolume): string | undefined {
  if (metadata.annotations?.[provisionedByAnnotation] !== localProvisioner) return undefined;
  const name = (spec.hostPath ?? spec.local)?.path.split(/[/\\]/).at(-1) ?? '';
  return name.startsWith(`${metadata.name}_`) ? name : undefined;
}
