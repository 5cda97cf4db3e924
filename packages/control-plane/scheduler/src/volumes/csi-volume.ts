/**
 * Determines which CSI driver manages a volume. An in-tree volume is attributed to the CSI driver that replaced its
 * plugin, but only on nodes whose CSINode annotation lists the plugin as migrated.
 */
import type { CSINode, PersistentVolumeSource } from '@flotilla/api';

export interface CsiVolume {
  readonly driver: string;
  /** Identifies the volume. It is the same for all pods that use the volume. */
  readonly handle: string;
}

interface MigratedKind {
  /**
   * The name of the in-tree plugin, as used in the CSINode's `migrated-plugins` annotation and as a StorageClass
   * provisioner.
   */
  readonly plugin: string;
  readonly driver: string;
  readonly handleOf: (source: PersistentVolumeSource) => string | undefined;
}

const migratedKinds: readonly MigratedKind[] = [
  {
    plugin: 'kubernetes.io/aws-ebs',
    driver: 'ebs.csi.aws.com',
    handleOf: ({ awsElasticBlockStore }) => awsElasticBlockStore?.volumeID,
  },
  {
    plugin: 'kubernetes.io/gce-pd',
    driver: 'pd.csi.storage.gke.io',
    handleOf: ({ gcePersistentDisk }) => gcePersistentDisk?.pdName,
  },
  {
    plugin: 'kubernetes.io/azure-disk',
    driver: 'disk.csi.azure.com',
    handleOf: ({ azureDisk }) => azureDisk?.diskURI,
  },
  { plugin: 'kubernetes.io/cinder', driver: 'cinder.csi.openstack.org', handleOf: ({ cinder }) => cinder?.volumeID },
  {
    plugin: 'kubernetes.io/vsphere-volume',
    driver: 'csi.vsphere.vmware.com',
    handleOf: ({ vsphereVolume }) => vsphereVolume?.volumePath,
  },
];

function isMigrated(plugin: string, node: CSINode | undefined): boolean {
  const plugins = node?.metadata.annotations?.['storage.alpha.kubernetes.io/migrated-plugins'] ?? '';
  return plugins.split(',').includes(plugin);
}

/** Returns the CSI driver and handle of a volume, or undefined if no CSI driver manages the volume on this node. */
export function toCsiVolume(source: PersistentVolumeSource, node: CSINode | undefined): CsiVolume | undefined {
  if (source.csi) return { driver: source.csi.driver, handle: source.csi.volumeHandle };
  for (const { plugin, driver, handleOf } of migratedKinds) {
    const handle = handleOf(source);
    if (handle !== undefined) return isMigrated(plugin, node) ? { driver, handle } : undefined;
  }
  return undefined;
}

/**
 * Returns the CSI driver for a StorageClass provisioner, or undefined for an in-tree provisioner that is not migrated
 * on this node.
 */
export function findCsiDriver(provisioner: string, node: CSINode | undefined): string | undefined {
  const migrated = migratedKinds.find(({ plugin }) => plugin === provisioner);
  if (!migrated) return provisioner;
  return isMigrated(provisioner, node) ? migrated.driver : undefined;
}
