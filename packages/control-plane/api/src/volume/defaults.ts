/** Defaulting of PersistentVolumeClaim specs and volume sources, for every kind that contains them. */
import { withRoundedLists } from '../amounts.ts';
import type { PersistentVolumeClaimSpec, PersistentVolumeSpec, Volume } from '../object.ts';

/** Applies defaults to the volume sources that pods and PersistentVolumes have in common. */
export function defaultSources<T extends Volume | PersistentVolumeSpec>(sources: T): T {
  const { hostPath, iscsi, rbd, azureDisk, scaleIO } = sources;
  return {
    ...sources,
    ...(hostPath && { hostPath: { type: '', ...hostPath } }),
    ...(iscsi && { iscsi: { iscsiInterface: 'default', ...iscsi } }),
    ...(rbd && { rbd: { pool: 'rbd', user: 'admin', keyring: '/etc/ceph/keyring', ...rbd } }),
    ...(azureDisk && {
      azureDisk: { cachingMode: 'ReadWrite', kind: 'Shared', fsType: 'ext4', readOnly: false, ...azureDisk },
    }),
    ...(scaleIO && { scaleIO: { storageMode: 'ThinProvisioned', fsType: 'xfs', ...scaleIO } }),
  };
}

export function defaultClaimSpec(spec: PersistentVolumeClaimSpec): PersistentVolumeClaimSpec {
  const { resources, volumeMode = 'Filesystem' } = spec;
  return { ...spec, volumeMode, ...(resources && { resources: withRoundedLists(resources, 'limits', 'requests') }) };
}
