/**
 * Finds in the caches the attachments of one CSI volume, and the pods that need it. A volume is known by the name that
 * it has in the status of nodes, `kubernetes.io/csi/DRIVER^HANDLE`. Several PersistentVolumes may stand for the same
 * volume.
 */
import { createHash } from 'node:crypto';
import {
  type Node,
  type PersistentVolume,
  type PersistentVolumeClaim,
  type Pod,
  type VolumeAttachment,
  csiDrivers,
  isControlledBy,
  isFinished,
  isTerminating,
  persistentVolumeClaims,
  persistentVolumes,
  pods,
  volumeAttachments,
} from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import type { Caches, Index } from '../caches/caches.ts';
import { byClaim } from '../volume-protection/claims-of-pod.ts';

const prefix = 'kubernetes.io/csi/';
/** Names the volume of an attachment, so that the attachment is still found when its PersistentVolume is gone. */
const volumeAnnotation = 'flotilla.dev/volume';

/** A pod on a node that needs the volume, and the PersistentVolume by which the pod gets it. */
export interface Use {
  readonly pod: Pod;
  readonly nodeName: string;
  readonly source: PersistentVolume;
}

export const sourcesByVolume: Index<PersistentVolume> = {
  name: 'CSI volume',
  valuesOf: ({ spec: { csi } }) => (csi ? [`${prefix}${csi.driver}^${csi.volumeHandle}`] : []),
};

/** Nodes by the CSI volumes that their status lists as attached. */
export const nodesByVolume: Index<Node> = {
  name: 'CSI volume',
  valuesOf: ({ status }) =>
    (status?.volumesAttached ?? []).map(({ name }) => name).filter((name) => name.startsWith(prefix)),
};

/** Attachments by their annotation. An attachment without it stands under the name of its PersistentVolume. */
const attachmentsByVolume: Index<VolumeAttachment> = {
  name: 'CSI volume',
  valuesOf: ({ metadata, spec }) => [
    metadata.annotations?.[volumeAnnotation] ?? spec.source.persistentVolumeName ?? '',
  ],
};

export function volumesOfSource(caches: Caches, name: string | undefined): readonly string[] {
  const source = caches.of(persistentVolumes).get(name ?? '');
  return source ? sourcesByVolume.valuesOf(source) : [];
}

export function volumesOfAttachment(caches: Caches, { metadata, spec }: VolumeAttachment): readonly string[] {
  const named = metadata.annotations?.[volumeAnnotation];
  return named === undefined ? volumesOfSource(caches, spec.source.persistentVolumeName) : [named];
}

/** A driver's name has no `^`; a handle may have one. */
function partsOf(volume: string): { readonly driver: string; readonly handle: string } {
  const [driver = '', ...rest] = volume.slice(prefix.length).split('^');
  return { driver, handle: rest.join('^') };
}

/** Kubelets look for an attachment under this name. */
function attachmentName(volume: string, nodeName: string): string {
  const { driver, handle } = partsOf(volume);
  return `csi-${createHash('sha256').update(`${handle}${driver}${nodeName}`).digest('hex')}`;
}

export function attachmentFor(volume: string, { nodeName, source }: Use): VolumeAttachment {
  return {
    apiVersion: volumeAttachments.apiVersion,
    kind: volumeAttachments.kind,
    metadata: { name: attachmentName(volume, nodeName), annotations: { [volumeAnnotation]: volume } },
    spec: { attacher: partsOf(volume).driver, nodeName, source: { persistentVolumeName: source.metadata.name } },
  };
}

/** An attachment with any other name than the usual one belongs to another program, and is left out. */
export function findVolumeAttachments(caches: Caches, volume: string): readonly VolumeAttachment[] {
  const sources = caches.of(persistentVolumes).find(sourcesByVolume, volume);
  return [volume, ...sources.map(keyOf)]
    .flatMap((value) => caches.of(volumeAttachments).find(attachmentsByVolume, value))
    .filter(({ metadata, spec }) => metadata.name === attachmentName(volume, spec.nodeName));
}

/** The oldest pod comes first. A driver needs attachments unless its CSIDriver says otherwise. */
export function findVolumeUses(caches: Caches, volume: string): readonly Use[] {
  if (caches.of(csiDrivers).get(partsOf(volume).driver)?.spec.attachRequired === false) return [];
  const ageOf = ({ pod }: Use): string => `${pod.metadata.creationTimestamp} ${keyOf(pod)}`;
  return caches
    .of(persistentVolumes)
    .find(sourcesByVolume, volume)
    .flatMap((source) => podsOf(caches, source).map((pod) => ({ pod, nodeName: pod.spec.nodeName ?? '', source })))
    .filter(({ pod, nodeName }) => nodeName !== '' && !hasStopped(pod))
    .sort((a, b) => (ageOf(a) < ageOf(b) ? -1 : 1));
}

function podsOf(caches: Caches, { metadata, spec: { claimRef } }: PersistentVolume): readonly Pod[] {
  const claim = caches.of(persistentVolumeClaims).get(`${claimRef?.namespace}/${claimRef?.name}`);
  if (claim?.status?.phase !== 'Bound') return [];
  if (claim.metadata.uid !== claimRef?.uid || claim.spec.volumeName !== metadata.name) return [];
  return caches
    .of(pods)
    .find(byClaim, keyOf(claim))
    .filter((pod) => mayUse(pod, claim));
}

/** The claim of an ephemeral volume must be the pod's own. */
function mayUse(pod: Pod, claim: PersistentVolumeClaim): boolean {
  const isNamed = pod.spec.volumes?.some((one) => one.persistentVolumeClaim?.claimName === claim.metadata.name);
  return isNamed === true || isControlledBy(claim, pod);
}

/** Whether no container of the pod runs, and none will. */
function hasStopped(pod: Pod): boolean {
  const { initContainerStatuses = [], containerStatuses = [], ephemeralContainerStatuses = [] } = pod.status ?? {};
  const all = [...initContainerStatuses, ...containerStatuses, ...ephemeralContainerStatuses];
  return isFinished(pod) || (isTerminating(pod) && all.every(({ state }) => state?.terminated ?? state?.waiting));
}
