/** The records and annotations for the trash of the built-in provisioner, and for claims that fill their disk. */
import type { Annotation } from '../metadata-keys.ts';
import type { PersistentVolume, Pod } from '../object.ts';
import { everyNode } from './local-provisioner.ts';
import { nodeOfVolume } from './local-volume-records.ts';
import { claimNamesOf } from './pod-claims.ts';

/** Describes a directory in the trash well enough to create its claim again. */
export interface TrashRecord {
  readonly reason: 'deleted' | 'replaced';
  readonly isPerNode: boolean;
  readonly spec: PersistentVolume['spec'];
}

/** Returns the volume's `TrashRecord` as JSON. */
export function encodeTrashRecord(volume: PersistentVolume, reason: TrashRecord['reason']): string {
  return JSON.stringify({
    reason,
    isPerNode: nodeOfVolume(volume) === everyNode,
    spec: volume.spec,
  } satisfies TrashRecord);
}

/** Returns the claim for which a directory was named. A very long name of a claim is truncated. */
export function claimOfDirectory(directory: string): { readonly namespace: string; readonly name: string } | undefined {
  const [, namespace, name] = /._([a-z0-9-]+)_([a-z0-9.-]+)$/.exec(directory) ?? [];
  return namespace === undefined || name === undefined ? undefined : { namespace, name };
}

/** Each new value lets the pods start again that a kubelet has stopped because this claim filled the disk. */
export const resumeClaimAnnotation = 'flotilla.dev/resume' satisfies Annotation<{
  on: 'PersistentVolumeClaim';
  value: 'text';
  writer: 'tenant';
  isPublic: true;
}>;

/**
 * If `true` on a pod with a claim, no owner and `restartPolicy: Never`, the pod may start under disk pressure and mount
 * a claim that has filled the disk, in order to delete files.
 */
export const cleansClaimAnnotation = 'flotilla.dev/cleans-claim' satisfies Annotation<{
  on: 'Pod';
  value: 'boolean';
  writer: 'tenant';
  isPublic: true;
}>;

export function isCleanupPod(pod: Pod): boolean {
  const { annotations, ownerReferences = [] } = pod.metadata;
  if (annotations?.[cleansClaimAnnotation] !== 'true') return false;
  return ownerReferences.length === 0 && pod.spec.restartPolicy === 'Never' && claimNamesOf(pod).length > 0;
}

export function suspendedClaimRemedy({
  namespace,
  name,
}: {
  readonly namespace?: string | undefined;
  readonly name: string;
}): string {
  const claim = `${name} -n ${namespace}`;
  return `delete files with \`flotilla volume clean ${claim} -- rm FILE\`, or start its pods anyway with \`flotilla volume resume ${claim}\``;
}
