/**
 * Looks up the VolumeAttachments of a CSI volume, and the pods that need the volume, in the caches. A volume is
 * identified by the name that it has in a node's status, `kubernetes.io/csi/DRIVER^HANDLE`. Several PersistentVolumes
 * may refer to the same volume.
 */
import { createHash } from 'node:crypto';
import {
  type Annotation,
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
/**
 * The annotation that records a VolumeAttachment's volume name, so that the attachment can still be found after its
 * PersistentVolume is deleted.
 */
const volumeAnnotation = 'flotilla.dev/volume' satisfies Annotation<{
  on: 'VolumeAttachment';
  value: 'text';
  writer: 'administrator';
  isPublic: false;
}>;

/**
 * One use of a volume: a pod that needs it, the pod's node, and the PersistentVolume through which the pod refers to
 * it.
 */
export interface Use {
  readonly pod: Pod;
  readonly nodeName: string;
  readonly source: PersistentVolume;
}

export const sourcesByVolume: Index<PersistentVolume> = {
  name: 'CSI volume',
  valuesOf: ({ spec: { csi } }) => (csi ? [`${prefix}${csi.driver}^${csi.volumeHandle}`] : []),
};

/** Indexes nodes by the CSI volumes that their status lists as attached. */
export const nodesByVolume: Index<Node> = {
  name: 'CSI volume',
  valuesOf: ({ status }) =>
    (status?.volumesAttached ?? []).map(({ name }) => name).filter((name) => name.startsWith(prefix)),
};

/**
 * Indexes VolumeAttachments by the volume name in their annotation, or by their PersistentVolume's name if they lack
 * the annotation.
 */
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

/**
 * Splits a volume name into the CSI driver name and the volume handle. It splits at the first `^`, because only the
 * handle can contain that character.
 */
function partsOf(volume: string): { readonly driver: string; readonly handle: string } {
  const [driver = '', ...rest] = volume.slice(prefix.length).split('^');
  return { driver, handle: rest.join('^') };
}

/**
 * Returns the name of the VolumeAttachment for a volume and a node. Kubelets look the attachment up by exactly this
 * name.
 */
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

/**
 * Returns the VolumeAttachments of a volume. An attachment that does not have the standard name belongs to another
 * program and is omitted.
 */
export function findVolumeAttachments(caches: Caches, volume: string): readonly VolumeAttachment[] {
  const sources = caches.of(persistentVolumes).find(sourcesByVolume, volume);
  return [volume, ...sources.map(keyOf)]
    .flatMap((value) => caches.of(volumeAttachments).find(attachmentsByVolume, value))
    .filter(({ metadata, spec }) => metadata.name === attachmentName(volume, spec.nodeName));
}

/**
 * Returns the scheduled pods that need the volume attached, oldest first. Returns an empty list if the volume's
 * CSIDriver sets `attachRequired` to false.
 */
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

/**
 * Returns true if the pod may use the PersistentVolumeClaim: the pod either names the claim directly or, for an
 * ephemeral volume, owns it.
 */
function mayUse(pod: Pod, claim: PersistentVolumeClaim): boolean {
  const isNamed = pod.spec.volumes?.some((one) => one.persistentVolumeClaim?.claimName === claim.metadata.name);
  return isNamed === true || isControlledBy(claim, pod);
}

/** Returns true if none of the pod's containers is running and none will start. */
function hasStopped(pod: Pod): boolean {
  const { initContainerStatuses = [], containerStatuses = [], ephemeralContainerStatuses = [] } = pod.status ?? {};
  const all = [...initContainerStatuses, ...containerStatuses, ...ephemeralContainerStatuses];
  return isFinished(pod) || (isTerminating(pod) && all.every(({ state }) => state?.terminated ?? state?.waiting));
}
