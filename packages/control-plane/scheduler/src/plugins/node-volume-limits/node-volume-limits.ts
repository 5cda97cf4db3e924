/**
 * The NodeVolumeLimits plugin enforces each CSI driver's limit on the number of volumes attached to a node. A volume
 * that several pods use is counted once. It also keeps a pod off the nodes that lack its volume's driver, if the
 * CSIDriver asks for that.
 */
import {
  type CSINode,
  type Pod,
  csiDrivers,
  csiNodes,
  persistentVolumeClaims,
  persistentVolumes,
  storageClassNameOf,
  storageClasses,
} from '@flotilla/api';
import { nameKey } from '@flotilla/api-client';
import type { Plugin, PluginContext } from '../../framework/plugin.ts';
import type { Rejection } from '../../framework/rejection.ts';
import type { Place } from '../../nodes/node-table.ts';
import { type CsiVolume, findCsiDriver, toCsiVolume } from '../../volumes/csi-volume.ts';
import { listPodClaims } from '../../volumes/pod-claims.ts';

const rejection: Rejection = {
  reasons: ['node(s) exceed max volume count'],
  resolvable: true,
  remedy: 'another pod would have to release a volume on it',
};

/** The CSINode of a node without drivers, on which no in-tree volume is translated. */
const bareNode: CSINode = {
  apiVersion: 'storage.k8s.io/v1',
  kind: 'CSINode',
  metadata: { name: '' },
  spec: { drivers: [] },
};

/**
 * Returns true if no limit could be exceeded even in the worst case, where all volumes are distinct and use the same
 * driver. This fast check does not read any PVC.
 */
function isFarFromLimits({ spec }: CSINode, pod: Pod, places: Iterable<Place>): boolean {
  let volumes = pod.spec.volumes?.length ?? 0;
  for (const place of places) volumes += place.pod.spec.volumes?.length ?? 0;
  return spec.drivers.every(({ allocatable }) => volumes <= (allocatable?.count ?? Infinity));
}

export function nodeVolumeLimits({ cache }: Pick<PluginContext, 'cache'>): Plugin<readonly string[]> {
  /** Returns the CSI volume of a PVC. An unbound PVC counts as the volume that will be provisioned for it. */
  const volumeOfClaim = (namespace: string | undefined, name: string, node: CSINode): CsiVolume | undefined => {
    const claim = cache(persistentVolumeClaims).get(nameKey({ namespace, name }));
    if (!claim) return undefined;
    const volume = cache(persistentVolumes).get(claim.spec.volumeName ?? '');
    if (volume) return toCsiVolume(volume.spec, node);
    const provisioner = cache(storageClasses).get(storageClassNameOf(claim))?.provisioner;
    const driver = provisioner === undefined ? undefined : findCsiDriver(provisioner, node);
    return driver === undefined ? undefined : { driver, handle: `${namespace}/${name}` };
  };
  const volumesOf = (pod: Pod, node: CSINode): readonly CsiVolume[] => [
    ...listPodClaims(pod).flatMap(({ name }) => volumeOfClaim(pod.metadata.namespace, name, node) ?? []),
    ...(pod.spec.volumes ?? []).flatMap((volume) =>
      volume.csi ? [] : (toCsiVolume({ ...volume, csi: undefined }, node) ?? []),
    ),
  ];

  const isRequired = (driver: string): boolean =>
    cache(csiDrivers).get(driver)?.spec.preventPodSchedulingIfMissing === true;
  const requiredDrivers = (pod: Pod): readonly string[] =>
    volumesOf(pod, bareNode)
      .map(({ driver }) => driver)
      .filter(isRequired);

  return {
    name: 'NodeVolumeLimits',
    events: { nodeAdded: () => true, podRemoved: () => true, storageChanged: () => true },
    preFilter: (pod) =>
      (pod.spec.volumes ?? []).length === 0 ? { outcome: 'skip' } : { outcome: 'filter', state: requiredDrivers(pod) },
    filter(pod, nodes, row, required) {
      const node = cache(csiNodes).get(nodes.nameOf(row));
      const missing = required.find((driver) => !node?.spec.drivers.some(({ name }) => name === driver));
      if (missing) return { reasons: [`${missing} CSI driver is not installed on the node`], resolvable: true };
      if (!node) return undefined;
      if (isFarFromLimits(node, pod, nodes.podsOn(row))) return undefined;
      const wanted = volumesOf(pod, node);
      if (wanted.length === 0) return undefined;
      for (const { name, allocatable } of node.spec.drivers) {
        if (allocatable?.count === undefined || !wanted.some(({ driver }) => driver === name)) continue;
        const handles = new Set<string>();
        const count = (volumes: readonly CsiVolume[]): void => {
          for (const { driver, handle } of volumes) if (driver === name) handles.add(handle);
        };
        for (const place of nodes.podsOn(row)) count(volumesOf(place.pod, node));
        const attached = handles.size;
        count(wanted);
        if (handles.size > attached && handles.size > allocatable.count) return rejection;
      }
      return undefined;
    },
  };
}
