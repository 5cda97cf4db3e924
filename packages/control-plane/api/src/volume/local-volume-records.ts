/**
 * The state that the cluster records for each volume of the built-in provisioner: on which nodes its directories were
 * created, and whether the volume is on hold, for example for a backup. The state is stored in annotations of the
 * PersistentVolume, so that a single write can update it together with the volume's path and node. Nodes cannot write
 * these annotations.
 */
import { isRecord, shellWord } from '@flotilla/base';
import type { Annotation } from '../metadata-keys.ts';
import type { PersistentVolume } from '../object.ts';
import { everyNode, volumeDirectoryName, volumeNodeLabel } from './local-provisioner.ts';

/**
 * A JSON object that maps each node name to the directory created on that node. A pod mounts only a recorded directory,
 * and a recorded directory is never created again. Without the annotation, the directory counts as created.
 */
export const directoriesAnnotation = 'flotilla.dev/volume-directories' satisfies Annotation<{
  on: 'PersistentVolume';
  value: 'json';
  writer: 'administrator';
  isPublic: false;
}>;
/**
 * The comma-separated volume directories that the kubelet has created but that are not yet recorded in
 * `directoriesAnnotation`.
 */
export const createdVolumesAnnotation = 'flotilla.dev/created-volumes' satisfies Annotation<{
  on: 'Node';
  value: 'list';
  writer: 'node';
  isPublic: false;
}>;
/** The comma-separated volume directories that are recorded for this node but do not exist on it. */
export const missingVolumesAnnotation = 'flotilla.dev/missing-volumes' satisfies Annotation<{
  on: 'Node';
  value: 'list';
  writer: 'node';
  isPublic: false;
}>;
/** The node that the volume was on before it was last moved. */
export const movedFromAnnotation = 'flotilla.dev/volume-moved-from' satisfies Annotation<{
  on: 'PersistentVolume';
  value: 'text';
  writer: 'administrator';
  isPublic: false;
}>;
/** A `VolumeHold` as JSON. While it is set, pods that use the volume are not scheduled and cannot mount it. */
export const holdAnnotation = 'flotilla.dev/volume-hold' satisfies Annotation<{
  on: 'PersistentVolume';
  value: 'json';
  writer: 'administrator';
  isPublic: false;
}>;
/**
 * Milliseconds after which the provisioner removes a volume hold that has not been renewed, on the assumption that the
 * holder has died. A hold keeps pods from using the volume, for example during a backup.
 */
export const holdTimeoutMs = 45_000;

export interface VolumeHold {
  /** A random ID that is unique to this hold. */
  readonly id: string;
  /** The reason for the hold, such as "a backup". It is shown after the words "the claim is held for". */
  readonly purpose: string;
  /**
   * A counter that the holder increments to renew its hold (exclusive lock) on the volume. It is not a timestamp,
   * because the clocks of machines may differ.
   */
  readonly renewals: number;
}

/**
 * Returns the volume's hold (an annotation that keeps pods from using it), or undefined if there is none. A malformed
 * annotation still counts as a hold until it times out.
 */
export function readHold({ metadata }: PersistentVolume): VolumeHold | undefined {
  const text = metadata.annotations?.[holdAnnotation];
  if (text === undefined) return undefined;
  const { id, purpose, renewals } = parseObject(text) ?? {};
  return typeof id === 'string' && typeof purpose === 'string' && typeof renewals === 'number'
    ? { id, purpose, renewals }
    : { id: '', purpose: 'an unknown purpose', renewals: 0 };
}

/**
 * Returns the node that a volume is on, or `everyNode`. Returns undefined if all nodes share one directory, as in a
 * local cluster.
 */
export function nodeOfVolume({ metadata }: PersistentVolume): string | undefined {
  return metadata.labels?.[volumeNodeLabel];
}

/**
 * Returns the recorded directories of a volume, by node name. Returns undefined if there is no valid record, in which
 * case callers must assume that the directories were created.
 */
export function recordedDirectories({ metadata }: PersistentVolume): ReadonlyMap<string, string> | undefined {
  const record = parseObject(metadata.annotations?.[directoriesAnnotation] ?? '');
  const entries = Object.entries(record ?? {});
  const isValid = (entry: [string, unknown]): entry is [string, string] =>
    typeof entry[1] === 'string' && entry[1].startsWith(`${metadata.name}_`) && !/[/\\]/.test(entry[1]);
  return record && entries.every(isValid) ? new Map(entries) : undefined;
}

/**
 * Returns the name of a volume's directory on a node, and whether the directory has been created. Returns undefined for
 * a volume of another provisioner.
 */
export function directoryOnNode(
  volume: PersistentVolume,
  node: string,
): { readonly name: string; readonly wasCreated: boolean } | undefined {
  const name = volumeDirectoryName(volume);
  if (name === undefined) return undefined;
  const recorded = recordedDirectories(volume);
  return { name: recorded?.get(node) ?? name, wasCreated: recorded?.has(node) ?? true };
}

/**
 * Returns the label and node affinity that tie a PersistentVolume to a node.
 * @param node the node's `kubernetes.io/hostname`, or `everyNode`.
 */
export function placeOnNode(node: string): {
  readonly labels: Readonly<Record<string, string>>;
  readonly nodeAffinity: PersistentVolume['spec']['nodeAffinity'];
} {
  const requirement = node === everyNode ? { operator: 'Exists' } : { operator: 'In', values: [node] };
  const matchExpressions = [{ key: 'kubernetes.io/hostname', ...requirement }];
  return {
    labels: { [volumeNodeLabel]: node },
    nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions }] } },
  };
}

/**
 * Returns true if an update points a PersistentVolume of the built-in provisioner to a different directory. The old and
 * the new directory must both belong to that volume and have the same parent.
 */
export function isDirectorySwitch(volume: PersistentVolume, old: PersistentVolume): boolean {
  const [name, oldName] = [volumeDirectoryName(volume), volumeDirectoryName(old)];
  if (name === undefined || oldName === undefined || name === oldName) return false;
  const source = volume.spec.hostPath ? 'hostPath' : 'local';
  return volume.spec[source]?.path.slice(0, -name.length) === old.spec[source]?.path.slice(0, -oldName.length);
}

/** Returns a copy of the volume with the given annotations changed. The value `undefined` removes an annotation. */
export function withAnnotations(
  volume: PersistentVolume,
  changes: Readonly<Record<string, string | undefined>>,
): PersistentVolume {
  const annotations = Object.fromEntries(
    Object.entries({ ...volume.metadata.annotations, ...changes }).filter(
      (entry): entry is [string, string] => entry[1] !== undefined,
    ),
  );
  return { ...volume, metadata: { ...volume.metadata, annotations } };
}

/**
 * Returns advice for the user on how to recover a volume whose directory is missing. A local cluster has no backups, so
 * there the advice is to import a file to which the volume was exported earlier.
 * @param node the node on which the directory is missing.
 * @param options.mayReturn true if the directory may still exist, so that an empty volume must not be suggested
 */
export function missingVolumeRemedy(volume: PersistentVolume, node: string, { mayReturn = false } = {}): string {
  const home = nodeOfVolume(volume);
  const { namespace = 'default', name = '' } = volume.spec.claimRef ?? {};
  const flags = `-n ${shellWord(namespace)}${home === everyNode ? ` --node ${shellWord(node)}` : ''}`;
  const restoring =
    home === undefined
      ? `restore it from an export with \`flotilla volume import ${shellWord(name)} FILE ${flags}\``
      : `restore it from a backup with \`flotilla volume restore ${shellWord(name)} ${flags}\``;
  if (mayReturn) return restoring;
  return `${restoring}, or start empty on purpose with \`flotilla volume reset ${shellWord(name)} ${flags}\``;
}

function parseObject(text: string): Readonly<Record<string, unknown>> | undefined {
  try {
    const value: unknown = JSON.parse(text);
    return isRecord(value) ? value : undefined;
  } catch (error) {
    if (error instanceof SyntaxError) return undefined;
    throw error;
  }
}
