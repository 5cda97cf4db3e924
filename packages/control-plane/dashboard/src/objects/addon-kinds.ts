/** Types for the custom resources of add-ons, with only the fields that the dashboard reads. */
import type { KubeObject, ResourceList } from '@flotilla/api';

export interface StackService extends KubeObject {
  readonly spec: { readonly task: { readonly image: string } };
  readonly status?: {
    readonly phase?: string;
    readonly message?: string;
    readonly replicas?: { readonly desired: number; readonly ready: number };
    readonly ports?: readonly { readonly target: number; readonly published?: number }[];
    readonly update?: { readonly state: string };
  };
}

export interface VerticalPodAutoscaler extends KubeObject {
  readonly spec: {
    readonly targetRef: { readonly apiVersion?: string; readonly kind: string; readonly name: string };
    readonly updatePolicy?: { readonly updateMode?: string };
  };
  readonly status?: {
    readonly recommendation?: {
      readonly containerRecommendations?: readonly { readonly containerName: string; readonly target: ResourceList }[];
    };
  };
}

export interface ManagedCluster extends KubeObject {
  readonly status?: {
    readonly k8sVersion?: string;
    readonly lastObservedTime?: string;
    readonly allocatable?: ResourceList;
    readonly nodeStatistics?: Partial<Record<'readyNodes' | 'notReadyNodes' | 'unknownNodes', number>>;
  };
}
