/**
 * VolumeRestrictions: only one pod in the cluster may use a claim with the access mode ReadWriteOncePod. Only one pod
 * on a node may use a disk that allows a single writer.
 */
import { type Pod, type Volume, persistentVolumeClaims } from '@flotilla/api';
import { nameKey } from '@flotilla/api-client';
import type { Plugin, PluginContext } from '../../framework/plugin.ts';
import type { Rejection } from '../../framework/rejection.ts';
import { claimsOf } from '../../volumes/pod-claims.ts';

const diskTaken: Rejection = {
  reasons: ['node(s) had no available disk'],
  resolvable: true,
  remedy: 'the pod that uses the same disk there would have to terminate',
};
const claimTaken: Rejection = {
  reasons: [
    'node(s) unavailable due to PersistentVolumeClaim with ReadWriteOncePod access mode already in-use by another pod',
  ],
  resolvable: true,
  remedy: 'the pod that uses the ReadWriteOncePod claim would have to terminate',
};

/** Whether two volumes of pods are one disk that they can't share. */
function clashes(a: Volume, b: Volume): boolean {
  const gce = a.gcePersistentDisk && b.gcePersistentDisk?.pdName === a.gcePersistentDisk.pdName;
  if (gce) return !(a.gcePersistentDisk?.readOnly && b.gcePersistentDisk?.readOnly);
  if (a.awsElasticBlockStore) return b.awsElasticBlockStore?.volumeID === a.awsElasticBlockStore.volumeID;
  if (a.iscsi && b.iscsi?.iqn === a.iscsi.iqn) return !(a.iscsi.readOnly && b.iscsi?.readOnly);
  if (!a.rbd || !b.rbd || (a.rbd.readOnly && b.rbd.readOnly)) return false;
  const { monitors, image, pool = 'rbd' } = a.rbd;
  return b.rbd.image === image && (b.rbd.pool ?? 'rbd') === pool && b.rbd.monitors.some((m) => monitors.includes(m));
}

const disksOf = ({ spec }: Pod): readonly Volume[] =>
  (spec.volumes ?? []).filter(
    ({ gcePersistentDisk, awsElasticBlockStore, iscsi, rbd }) =>
      gcePersistentDisk ?? awsElasticBlockStore ?? iscsi ?? rbd,
  );

interface State {
  readonly disks: readonly Volume[];
  /** Whether another pod uses one of this pod's ReadWriteOncePod claims. */
  readonly isClaimTaken: boolean;
}

export function volumeRestrictions({ cache }: Pick<PluginContext, 'cache'>): Plugin<State> {
  /** The keys of the pod's claims that only one pod may have. */
  const soleClaims = (pod: Pod): readonly string[] =>
    claimsOf(pod)
      .map(({ name }) => nameKey({ namespace: pod.metadata.namespace, name }))
      .filter((key) => cache(persistentVolumeClaims).get(key)?.spec.accessModes?.includes('ReadWriteOncePod'));

  return {
    name: 'VolumeRestrictions',
    events: { nodeAdded: () => true, podRemoved: () => true, storageChanged: () => true },
    preFilter(pod, nodes) {
      const disks = disksOf(pod);
      const claims = soleClaims(pod);
      if (disks.length + claims.length === 0) return { outcome: 'skip' };
      return { outcome: 'filter', state: { disks, isClaimTaken: claims.some((key) => nodes.claims.isUsed(key)) } };
    },
    filter(_pod, nodes, row, { disks, isClaimTaken }) {
      if (disks.length > 0) {
        for (const place of nodes.podsOn(row)) {
          if (disksOf(place.pod).some((taken) => disks.some((disk) => clashes(disk, taken)))) return diskTaken;
        }
      }
      return isClaimTaken ? claimTaken : undefined;
    },
  };
}
