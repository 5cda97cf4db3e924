/** Translates a pod's volume and its CSIDriver into the arguments of the driver's calls, by Kubernetes' rules. */
import type { CSIDriverSpec, Pod, SecretReference } from '@flotilla/api';
import { OperatingError } from '@flotilla/base';
import { csi } from '@flotilla/wire/csi';
import { podIdentityOf } from '../pod/pod-identity.ts';
import type { CsiVolume } from '../volume/csi-volumes.ts';
import { type VolumeId, sha256 } from './layout.ts';

/** A common representation of an inline CSI volume and a CSI PersistentVolume. */
export interface VolumeSpec extends VolumeId {
  readonly lifecycle: 'Persistent' | 'Ephemeral';
  /** The name of the PersistentVolume, or of the inline volume. */
  readonly name: string;
  readonly fsType: string;
  readonly readOnly: boolean;
  readonly accessModes: readonly string[];
  readonly mountOptions: readonly string[];
  readonly attributes: Readonly<Record<string, string>>;
  readonly stageSecret?: SecretReference | undefined;
  readonly publishSecret?: SecretReference | undefined;
  readonly expandSecret?: SecretReference | undefined;
}

/**
 * Builds the `VolumeSpec` of an inline CSI volume or a bound claim.
 * @throws OperatingError `VOLUME_UNSUPPORTED` if the PersistentVolume is not a CSI volume, or is a block volume
 */
export function buildVolumeSpec(pod: Pod, { volume, bound }: CsiVolume): VolumeSpec {
  const { uid, namespace } = podIdentityOf(pod);
  if (volume.csi) {
    const {
      driver,
      fsType = '',
      readOnly = false,
      volumeAttributes: attributes = {},
      nodePublishSecretRef: secret,
    } = volume.csi;
    const { name } = volume;
    const publishSecret = secret && { ...secret, namespace };
    const handle = `csi-${sha256(`${uid}${name}`)}`;
    return {
      lifecycle: 'Ephemeral',
      name,
      driver,
      handle,
      fsType,
      readOnly,
      accessModes: ['ReadWriteOnce'],
      mountOptions: [],
      attributes,
      publishSecret,
    };
  }
  const { metadata, spec } = bound?.persistentVolume ?? {};
  if (!metadata || !spec?.csi)
    throw new OperatingError('VOLUME_UNSUPPORTED', 'the PersistentVolume is no longer a CSI volume');
  if (spec.volumeMode === 'Block') throw new OperatingError('VOLUME_UNSUPPORTED', 'volumeMode Block is not supported');
  return {
    lifecycle: 'Persistent',
    name: metadata.name,
    driver: spec.csi.driver,
    handle: spec.csi.volumeHandle,
    fsType: spec.csi.fsType ?? '',
    // Use the pod's `readOnly` here. The PersistentVolume's own `readOnly` applies only to attaching.
    readOnly: volume.persistentVolumeClaim?.readOnly === true,
    accessModes: spec.accessModes ?? [],
    mountOptions: spec.mountOptions ?? [],
    attributes: spec.csi.volumeAttributes ?? {},
    stageSecret: spec.csi.nodeStageSecretRef,
    publishSecret: spec.csi.nodePublishSecretRef,
    expandSecret: spec.csi.nodeExpandSecretRef,
  };
}

/**
 * Checks that the driver supports the volume's lifecycle mode (Persistent or Ephemeral).
 * @param settings the spec of the CSIDriver object, or empty if there is none
 * @throws OperatingError `VOLUME_UNSUPPORTED` if the mode is not supported
 */
export function checkLifecycle({ driver, lifecycle }: VolumeSpec, settings: CSIDriverSpec): void {
  if ((settings.volumeLifecycleModes ?? ['Persistent']).includes(lifecycle)) return;
  const message = `volume mode "${lifecycle}" not supported by driver ${driver}: a CSIDriver must list it in volumeLifecycleModes`;
  throw new OperatingError('VOLUME_UNSUPPORTED', message);
}

export interface CapabilityOptions {
  /** True if the driver has the capability `SINGLE_NODE_MULTI_WRITER`. */
  readonly countsWriters: boolean;
  /** The `fsGroup` that the driver applies. */
  readonly group?: number | undefined;
}

/** Builds the CSI `VolumeCapability` of a volume. Only the first access mode is used. */
export function buildVolumeCapability(
  { fsType, mountOptions, accessModes }: VolumeSpec,
  { countsWriters, group }: CapabilityOptions,
) {
  const { Mode } = csi.v1.VolumeCapability.AccessMode;
  const modes: Readonly<Record<string, csi.v1.VolumeCapability.AccessMode.Mode>> = {
    ReadWriteOnce: countsWriters ? Mode.SINGLE_NODE_MULTI_WRITER : Mode.SINGLE_NODE_WRITER,
    ReadWriteOncePod: countsWriters ? Mode.SINGLE_NODE_SINGLE_WRITER : Mode.SINGLE_NODE_WRITER,
    ReadOnlyMany: Mode.MULTI_NODE_READER_ONLY,
    ReadWriteMany: Mode.MULTI_NODE_MULTI_WRITER,
  };
  return {
    mount: { fs_type: fsType, mount_flags: [...mountOptions], volume_mount_group: String(group ?? '') },
    access_mode: { mode: modes[accessModes[0] ?? 'ReadWriteOnce'] ?? Mode.UNKNOWN },
  };
}

/** Returns the volume context entries that describe the pod, for drivers with `podInfoOnMount`. */
export function podInfoVolumeContext(pod: Pod, { lifecycle }: VolumeSpec): Readonly<Record<string, string>> {
  const { name, namespace, uid } = podIdentityOf(pod);
  return {
    'csi.storage.k8s.io/pod.name': name,
    'csi.storage.k8s.io/pod.namespace': namespace,
    'csi.storage.k8s.io/pod.uid': uid,
    'csi.storage.k8s.io/serviceAccount.name': pod.spec.serviceAccountName ?? '',
    'csi.storage.k8s.io/ephemeral': String(lifecycle === 'Ephemeral'),
  };
}

/** True if the driver's `fsGroupPolicy` lets the kubelet change the group of the volume's files. */
export function takesGroup({ readOnly, fsType, accessModes }: VolumeSpec, { fsGroupPolicy }: CSIDriverSpec): boolean {
  if (readOnly || fsGroupPolicy === 'None') return false;
  return fsGroupPolicy === 'File' || (fsType !== '' && accessModes.some((mode) => mode.startsWith('ReadWriteOnce')));
}
