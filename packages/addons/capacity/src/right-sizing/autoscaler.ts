/**
 * Defines the VerticalPodAutoscaler type of `autoscaling.k8s.io/v1`, limited to the fields that Flotilla supports, and
 * the functions that match an autoscaler to its pods.
 */
import { type KubeObject, type Pod, type ResourceList, controllerOf, isBatchPod } from '@flotilla/api';
import type { ResourceType } from '@flotilla/api-client';
import type { ResourceName } from '../resources.ts';
import type { UsageHistory } from './estimator.ts';

export const updateModes = ['Off', 'Initial', 'Recreate', 'InPlaceOrRecreate', 'InPlace', 'Auto'] as const;

export interface VerticalPodAutoscaler extends KubeObject {
  readonly spec: {
    readonly targetRef: { readonly apiVersion?: string; readonly kind: string; readonly name: string };
    readonly updatePolicy?: { readonly updateMode?: (typeof updateModes)[number]; readonly minReplicas?: number };
    readonly resourcePolicy?: { readonly containerPolicies?: readonly ContainerPolicy[] };
    readonly recommenders?: readonly { readonly name: string }[];
  };
  readonly status?: AutoscalerStatus;
}

export interface ContainerPolicy {
  /** The name of the container that this policy applies to. `*` matches all containers that no other policy names. */
  readonly containerName: string;
  readonly mode?: 'Auto' | 'Off';
  readonly minAllowed?: ResourceList;
  readonly maxAllowed?: ResourceList;
  readonly controlledResources?: readonly ResourceName[];
  readonly controlledValues?: 'RequestsAndLimits' | 'RequestsOnly';
}

export interface AutoscalerStatus {
  readonly observedGeneration?: number | undefined;
  readonly recommendation?: { readonly containerRecommendations?: readonly Recommendation[] } | undefined;
  readonly conditions?: readonly Condition[];
  /**
   * A Flotilla extension: the recommender's complete usage history for each container. It replaces upstream's
   * VerticalPodAutoscalerCheckpoint objects.
   */
  readonly history?: readonly ContainerHistory[] | undefined;
  /** A Flotilla extension: the time of the controller's last attempt to evict or restart one of the pods. */
  readonly lastDisruptionTime?: string | undefined;
}

export interface Recommendation {
  readonly containerName: string;
  readonly target: ResourceList;
  readonly lowerBound?: ResourceList;
  readonly upperBound?: ResourceList;
  readonly uncappedTarget?: ResourceList;
}

export interface Condition {
  readonly type: string;
  readonly status: 'True' | 'False';
  readonly message?: string | undefined;
  readonly lastTransitionTime?: string | undefined;
}

export interface ContainerHistory {
  readonly containerName: string;
  readonly usage: UsageHistory;
  /** The time of the most recent OOM kill that is already included in `usage`, so that it is not counted twice. */
  readonly oomKilledAtMs?: number | undefined;
}

export const verticalPodAutoscalers: ResourceType<VerticalPodAutoscaler> & { readonly apiVersion: string } = {
  apiVersion: 'autoscaling.k8s.io/v1',
  group: 'autoscaling.k8s.io',
  version: 'v1',
  kind: 'VerticalPodAutoscaler',
  plural: 'verticalpodautoscalers',
  namespaced: true,
};

export function findContainerPolicy({ spec }: VerticalPodAutoscaler, containerName: string): ContainerPolicy {
  const named = (name: string) => spec.resourcePolicy?.containerPolicies?.find((one) => one.containerName === name);
  return named(containerName) ?? named('*') ?? { containerName };
}

export function findRecommendation({ status }: VerticalPodAutoscaler, name: string): Recommendation | undefined {
  return status?.recommendation?.containerRecommendations?.find(({ containerName }) => containerName === name);
}

export function autoscalerTargetKey({ metadata, spec: { targetRef } }: VerticalPodAutoscaler): string {
  return `${metadata.namespace}/${targetRef.kind}/${targetRef.name}`;
}

/**
 * Returns the `namespace/kind/name` keys of the workloads through which an autoscaler can target a pod: the pod's
 * controller and, judging by that controller's name, its parent Deployment or CronJob. `admission.ts` implements the
 * same rule in CEL.
 */
export function podTargetKeys(pod: Pod): readonly string[] {
  const owner = controllerOf(pod);
  if (!owner || pod.spec.resources || isBatchPod(pod)) return [];
  const { namespace, labels } = pod.metadata;
  const [, parent, suffix = ''] = /^(.+)-([^-]+)$/.exec(owner.name) ?? [];
  return [
    `${owner.kind}/${owner.name}`,
    ...(owner.kind === 'ReplicaSet' && suffix === labels?.['pod-template-hash'] ? [`Deployment/${parent}`] : []),
    ...(owner.kind === 'Job' && /^\d{8,}$/.test(suffix) ? [`CronJob/${parent}`] : []),
  ].map((target) => `${namespace}/${target}`);
}
