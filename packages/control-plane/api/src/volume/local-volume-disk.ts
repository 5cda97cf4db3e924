/** The records and annotations for the trash of the built-in provisioner, and for claims that fill their disk. */
import { shellWord } from '@flotilla/base';
import { type Annotation, awaitingDataAnnotation } from '../metadata-keys.ts';
import type { PersistentVolume, PersistentVolumeClaim, Pod } from '../object.ts';
import { everyNode } from './local-provisioner.ts';
import { nodeOfVolume } from './local-volume-records.ts';
import { claimNamesOf } from './pod-claims.ts';

/** Describes a directory in the trash well enough to create its claim again. */
export interface TrashRecord {
  readonly reason: 'deleted' | 'replaced';
  readonly isPerNode: boolean;
  readonly spec: PersistentVolume['spec'];
  readonly annotations: PersistentVolume['metadata']['annotations'];
}

/** The `labels` and `annotations` of a volume's claim, which is gone by the time that the volume goes to the trash. */
export const claimMetadataAnnotation = 'flotilla.dev/claim-metadata' satisfies Annotation<{
  on: 'PersistentVolume';
  value: 'json';
  writer: 'administrator';
  isPublic: false;
}>;

/** Keeps a tenant from using up the room for a volume's other annotations. */
const maxClaimMetadataLength = 16_384;

/**
 * Returns the value of `claimMetadataAnnotation`, or undefined if there is nothing or too much to keep. Every node can
 * read it, so it has only the annotations of Flotilla and Helm, which hold no secrets.
 */
export function encodeClaimMetadata({ metadata }: PersistentVolumeClaim): string | undefined {
  const labels = Object.entries(metadata.labels ?? {});
  const annotations = Object.entries(metadata.annotations ?? {}).filter(
    ([key]) => /(^|\.)(flotilla\.dev|helm\.sh)\//.test(key) && key !== awaitingDataAnnotation,
  );
  const text = JSON.stringify({ labels: Object.fromEntries(labels), annotations: Object.fromEntries(annotations) });
  return labels.length + annotations.length > 0 && text.length <= maxClaimMetadataLength ? text : undefined;
}

/** Returns the volume's `TrashRecord` as JSON. */
export function encodeTrashRecord(volume: PersistentVolume, reason: TrashRecord['reason']): string {
  return JSON.stringify({
    reason,
    isPerNode: nodeOfVolume(volume) === everyNode,
    spec: volume.spec,
    annotations: volume.metadata.annotations,
  } satisfies TrashRecord);
}

/** Returns the claim for which a directory was named. A very long name of a claim is truncated. */
export function claimOfDirectory(directory: string): { readonly namespace: string; readonly name: string } | undefined {
  const [, namespace, name] = /._([a-z0-9-]+)_([a-z0-9.-]+)$/.exec(directory) ?? [];
  return namespace === undefined || name === undefined ? undefined : { namespace, name };
}

/** The comma-separated claims, as `NAMESPACE/NAME`, that the node has suspended because they filled its disk. */
export const suspendedClaimsAnnotation = 'flotilla.dev/suspended-claims' satisfies Annotation<{
  on: 'Node';
  value: 'list';
  writer: 'node';
  isPublic: false;
}>;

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
  const words = `${shellWord(name)} -n ${shellWord(namespace ?? 'default')}`;
  return `delete files with \`flotilla volume clean ${words} -- rm FILE\`, or start its pods anyway with \`flotilla volume resume ${words}\``;
}
