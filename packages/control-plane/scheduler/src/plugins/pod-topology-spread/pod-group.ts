/** The group that a pod is spread with: what its services and its owner select, all of it at once. */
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

/** Services by one label of their selector: every pod that a service selects has that label. */
const serviceIndexers = {
  selector: ({ metadata, spec }: Service) => pairsOf(metadata.namespace, spec?.selector).slice(-1),
};

/** Requirements that select the pod's group; undefined when no service and no owner selects the pod. */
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
