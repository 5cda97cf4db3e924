/**
 * The VolumeRestrictions plugin enforces exclusive access to volumes. A PVC with the access mode ReadWriteOncePod may
 * be used by only one pod in the cluster. A disk that allows only a single writer cannot be shared by pods on the same
 * node.
 */
import { type Pod, type Volume, persistentVolumeClaims } from '@flotilla/api';
import { nameKey } from '@flotilla/api-client';
import type { Plugin, PluginContext } from '../../framework/plugin.ts';
import type { Rejection } from '../../framework/rejection.ts';
import { oncePerSpec } from '../../nodes/lean-pod.ts';
import { listPodClaims } from '../../volumes/pod-claims.ts';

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

/**
 * The disks that a pod uses. Maps a disk ID to its endpoints (the RBD monitors, or `''` for other disk types), and each
 * endpoint to whether the pod needs exclusive access.
 */
type Disks = ReadonlyMap<string, ReadonlyMap<string, boolean>>;

interface DiskUse {
  readonly id: string;
  /** The monitors of an RBD image. Two volumes refer to the same image only if they share at least one monitor. */
  readonly places?: readonly string[];
  readonly readOnly?: boolean | undefined;
}

function diskUseOf({ gcePersistentDisk: gce, awsElasticBlockStore: aws, iscsi, rbd }: Volume): DiskUse | undefined {
  if (gce) return { id: `gce ${gce.pdName}`, readOnly: gce.readOnly };
  // `readOnly` is ignored for an EBS volume, because pods cannot share it even when they only read.
  if (aws) return { id: `aws ${aws.volumeID}` };
  if (iscsi) return { id: `iscsi ${iscsi.iqn}`, readOnly: iscsi.readOnly };
  return rbd && { id: JSON.stringify([rbd.pool ?? 'rbd', rbd.image]), places: rbd.monitors, readOnly: rbd.readOnly };
}

const disksOf = oncePerSpec(({ volumes = [] }): Disks => {
  const disks = new Map<string, Map<string, boolean>>();
  for (const { id, places = [''], readOnly = false } of volumes.flatMap((volume) => diskUseOf(volume) ?? [])) {
    const known = disks.get(id) ?? new Map<string, boolean>();
    disks.set(id, known);
    for (const place of places) known.set(place, known.get(place) === true || !readOnly);
  }
  return disks;
});

/** Returns true if two pods use the same disk and at least one of them needs exclusive access. */
function clash(wanted: Disks, taken: Disks): boolean {
  for (const [id, places] of taken) {
    for (const [place, isExclusive] of places) {
      const wantsExclusively = wanted.get(id)?.get(place);
      if (wantsExclusively !== undefined && (isExclusive || wantsExclusively)) return true;
    }
  }
  return false;
}

interface State {
  readonly disks: Disks;
  /** Whether another pod uses one of this pod's ReadWriteOncePod claims. */
  readonly isClaimTaken: boolean;
}

export function volumeRestrictions({ cache }: Pick<PluginContext, 'cache'>): Plugin<State> {
  /** Returns the `namespace/name` keys of the pod's PVCs that have the access mode ReadWriteOncePod. */
  const soleClaims = (pod: Pod): readonly string[] =>
    listPodClaims(pod)
      .map(({ name }) => nameKey({ namespace: pod.metadata.namespace, name }))
      .filter((key) => cache(persistentVolumeClaims).get(key)?.spec.accessModes?.includes('ReadWriteOncePod'));

  return {
    name: 'VolumeRestrictions',
    events: { nodeAdded: () => true, podRemoved: () => true, storageChanged: () => true },
    preFilter(pod, nodes) {
      const disks = disksOf(pod);
      const claims = soleClaims(pod);
      if (disks.size + claims.length === 0) return { outcome: 'skip' };
      return { outcome: 'filter', state: { disks, isClaimTaken: claims.some((key) => nodes.claims.isUsed(key)) } };
    },
    filter(_pod, nodes, row, { disks, isClaimTaken }) {
      if (disks.size > 0) {
        for (const place of nodes.podsOn(row)) {
          if (clash(disks, disksOf(place.pod))) return diskTaken;
        }
      }
      return isClaimTaken ? claimTaken : undefined;
    },
  };
}
