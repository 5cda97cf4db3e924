/**
 * The records that the cluster keeps about a volume of the built-in provisioner: where its directories were created, and whether it is held.
 * The records are annotations of the PersistentVolume, so that one write changes them together with its path and its node. Nodes can't
 * write them.
 */
import { isRecord } from '@flotilla/base';
import type { PersistentVolume } from '../object.ts';
import { everyNode, volumeDirectoryName, volumeNodeLabel } from './local-provisioner.ts';

/**
 * A JSON object from node name to the name of the directory that was created there. A pod mounts only a directory that is recorded
 * here, and a recorded directory is never created again. Earlier versions did not write it.
 */
export const directoriesAnnotation = 'flotilla.dev/volume-directories';
/** On a Node: the directories, separated by commas, that its kubelet has created and that wait to be recorded. */
export const createdVolumesAnnotation = 'flotilla.dev/created-volumes';
/** On a Node: the recorded directories, separated by commas, that it does not have. */
export const missingVolumesAnnotation = 'flotilla.dev/missing-volumes';
/** The node that the volume was on before its last move. */
export const movedFromAnnotation = 'flotilla.dev/volume-moved-from';
/** A `VolumeHold` as JSON. While a volume has it, no pod is scheduled to the volume or mounts it. */
export const holdAnnotation = 'flotilla.dev/volume-hold';
/** The provisioner removes a hold that has not changed for this long: its holder has died. */
export const holdTimeoutMs = 45_000;

export interface VolumeHold {
  /** Random, and never used twice. */
  readonly id: string;
  /** Completes the phrase "the claim is held for", as in "a backup". */
  readonly purpose: string;
  /** Counts up while the holder lives. It is not a time, because the clocks of machines may differ. */
  readonly renewals: number;
}

/** A hold that can't be parsed still holds the volume, until it times out. */
export function readHold({ metadata }: PersistentVolume): VolumeHold | undefined {
  const text = metadata.annotations?.[holdAnnotation];
  if (text === undefined) return undefined;
  const { id, purpose, renewals } = parseObject(text) ?? {};
  return typeof id === 'string' && typeof purpose === 'string' && typeof renewals === 'number'
    ? { id, purpose, renewals }
    : { id: '', purpose: 'an unknown purpose', renewals: 0 };
}

/** The volume's node, or `everyNode`. Undefined if all nodes share one directory, as in a local cluster. */
export function nodeOfVolume({ metadata }: PersistentVolume): string | undefined {
  return metadata.labels?.[volumeNodeLabel];
}

/** Node name → directory name. Undefined if the volume has no record: it must then be assumed that its directories were created. */
export function recordedDirectories({ metadata }: PersistentVolume): ReadonlyMap<string, string> | undefined {
  const record = parseObject(metadata.annotations?.[directoriesAnnotation] ?? '');
  const entries = Object.entries(record ?? {});
  const isValid = (entry: [string, unknown]): entry is [string, string] =>
    typeof entry[1] === 'string' && entry[1].startsWith(`${metadata.name}_`) && !/[/\\]/.test(entry[1]);
  return record && entries.every(isValid) ? new Map(entries) : undefined;
}

/** The volume's directory on a node that it reaches. Undefined for a volume of another provisioner. */
export function directoryOnNode(
  volume: PersistentVolume,
  node: string,
): { readonly name: string; readonly wasCreated: boolean } | undefined {
  const name = volumeDirectoryName(volume);
  if (name === undefined) return undefined;
  const recorded = recordedDirectories(volume);
  return { name: recorded?.get(node) ?? name, wasCreated: recorded?.has(node) ?? true };
}

/** The label and the node affinity of a volume on a node. @param node its `kubernetes.io/hostname`, or `everyNode` */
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

/** Whether an update points a volume of the built-in provisioner to another of its own directories, next to the previous one. */
export function isDirectorySwitch(volume: PersistentVolume, old: PersistentVolume): boolean {
  const [name, oldName] = [volumeDirectoryName(volume), volumeDirectoryName(old)];
  if (name === undefined || oldName === undefined || name === oldName) return false;
  const source = volume.spec.hostPath ? 'hostPath' : 'local';
  return volume.spec[source]?.path.slice(0, -name.length) === old.spec[source]?.path.slice(0, -oldName.length);
}

/** A copy of the volume with these annotations. The value `undefined` removes an annotation. */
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
 * Says what a user can do about a volume whose data is gone. A local cluster has no backups, so there it names an export.
 * @param node the node that lacks the directory
 */
export function missingVolumeRemedy(volume: PersistentVolume, node: string): string {
  const home = nodeOfVolume(volume);
  const { namespace = 'default', name = '' } = volume.spec.claimRef ?? {};
  const flags = `-n ${namespace}${home === everyNode ? ` --node ${node}` : ''}`;
  const restoring =
    home === undefined
      ? `restore it from an export with \`flotilla volume import ${name} FILE ${flags}\``
      : `restore it from a backup with \`flotilla volume restore ${name} ${flags}\``;
  return `${restoring}, or start empty on purpose with \`flotilla volume reset ${name} ${flags}\``;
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
