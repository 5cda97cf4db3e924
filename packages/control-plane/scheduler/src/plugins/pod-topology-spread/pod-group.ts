/**
 * Determines which pods the default spread constraints count for a pod: those that match the selectors of all of the
 * pod's Services and of its controller.
 */
import {
  type LabelRequirements,
  type Pod,
  type Service,
  type StringMap,
  controllerOf,
  matchesLabels,
  replicaSets,
  replicationControllers,
  compileLabelSelector,
  requirementsOfMap,
  services,
  statefulSets,
} from '@flotilla/api';
import { nameKey } from '@flotilla/api-client';
import type { PluginContext } from '../../framework/plugin.ts';

function pairsOf(namespace: string | undefined, labels: StringMap = {}): readonly string[] {
  return Object.entries(labels).map(([key, value]) => `${namespace} ${key}=${value}`);
}

/**
 * Indexes each Service by one label from its selector. One label is enough, because every pod that the Service selects
 * has that label.
 */
const serviceIndexers = {
  selector: ({ metadata, spec }: Service) => pairsOf(metadata.namespace, spec?.selector).slice(-1),
};

/**
 * Creates a function that returns the combined selectors of a pod's Services and controller. The function returns
 * undefined if the pod has neither.
 */
export function createGroupSelector({ cache }: Pick<PluginContext, 'cache'>) {
  const ownSelector = (pod: Pod): LabelRequirements | undefined => {
    const owner = controllerOf(pod);
    if (!owner) return undefined;
    const key = nameKey({ namespace: pod.metadata.namespace, name: owner.name });
    switch (owner.kind) {
      case 'ReplicaSet': {
        const replicaSet = cache(replicaSets).get(key);
        return replicaSet && compileLabelSelector(replicaSet.spec.selector);
      }
      case 'StatefulSet': {
        const statefulSet = cache(statefulSets).get(key);
        return statefulSet && compileLabelSelector(statefulSet.spec.selector);
      }
      case 'ReplicationController': {
        const controller = cache(replicationControllers).get(key);
        return controller && requirementsOfMap(controller.spec.selector);
      }
      default:
        return undefined;
    }
  };
  return (pod: Pod): LabelRequirements | undefined => {
    const { namespace, labels } = pod.metadata;
    const requirements: LabelRequirements[] = [];
    const known = cache(services);
    known.addIndexers(serviceIndexers);
    for (const { spec } of pairsOf(namespace, labels).flatMap((pair) => known.byIndex('selector', pair))) {
      const selector = requirementsOfMap(spec.selector);
      if (matchesLabels(selector, labels)) requirements.push(selector);
    }
    const own = ownSelector(pod);
    if (own) requirements.push(own);
    return requirements.length === 0 ? undefined : requirements.flat();
  };
}
