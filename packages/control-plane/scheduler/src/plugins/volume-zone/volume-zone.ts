/**
 * The VolumeZone plugin restricts a pod to the nodes that match the zone and region labels of its PersistentVolumes.
 */
import { type Pod, type StringMap, persistentVolumeClaims, persistentVolumes } from '@flotilla/api';
import { nameKey } from '@flotilla/api-client';
import type { Plugin, PluginContext } from '../../framework/plugin.ts';
import type { Rejection } from '../../framework/rejection.ts';
import { listPodClaims } from '../../volumes/pod-claims.ts';

const rejection: Rejection = {
  reasons: ['node(s) had no available volume zone'],
  resolvable: false,
  remedy: "it would have to be in the zone of the pod's volumes",
};

/**
 * Maps each topology label of a PersistentVolume to the equivalent node labels. The first of those labels that a node
 * has is used.
 */
const topologyLabels: Readonly<Record<string, readonly string[]>> = {
  'topology.kubernetes.io/zone': ['topology.kubernetes.io/zone'],
  'topology.kubernetes.io/region': ['topology.kubernetes.io/region'],
  'failure-domain.beta.kubernetes.io/zone': ['failure-domain.beta.kubernetes.io/zone', 'topology.kubernetes.io/zone'],
  'failure-domain.beta.kubernetes.io/region': [
    'failure-domain.beta.kubernetes.io/region',
    'topology.kubernetes.io/region',
  ],
};

interface Zones {
  readonly labels: readonly string[];
  readonly values: ReadonlySet<string>;
}

function zonesOf(labels: StringMap | undefined): readonly Zones[] {
  return Object.entries(topologyLabels).flatMap(([label, names]) => {
    const value = labels?.[label];
    // A disk that is replicated across zones lists all of them in one label value, separated by `__`.
    return value === undefined ? [] : [{ labels: names, values: new Set(value.split('__')) }];
  });
}

export function volumeZone({ cache }: Pick<PluginContext, 'cache'>): Plugin<readonly Zones[]> {
  const zonesOfPod = (pod: Pod): readonly Zones[] =>
    listPodClaims(pod).flatMap(({ name }) => {
      const claim = cache(persistentVolumeClaims).get(nameKey({ namespace: pod.metadata.namespace, name }));
      return zonesOf(cache(persistentVolumes).get(claim?.spec.volumeName ?? '')?.metadata.labels);
    });

  return {
    name: 'VolumeZone',
    events: { nodeAdded: () => true, nodeLabelsChanged: () => true, storageChanged: () => true },
    preFilter(pod) {
      const state = zonesOfPod(pod);
      return state.length === 0 ? { outcome: 'skip' } : { outcome: 'filter', state };
    },
    filter(_pod, nodes, row, zones) {
      const { labels = {} } = nodes.node(row).metadata;
      // A node without any zone or region label passes, because the cluster is assumed to have no zones.
      if (!Object.keys(topologyLabels).some((label) => label in labels)) return undefined;
      const isInside = ({ labels: names, values }: Zones): boolean => {
        const value = names.map((name) => labels[name]).find((one) => one !== undefined);
        return value !== undefined && values.has(value);
      };
      return zones.every(isInside) ? undefined : rejection;
    },
  };
}
