/** The kinds of `clusters.clusternet.io/v1beta1`, with the fields that are honored. */
import type { KubeObject, ResourceList, Taint } from '@flotilla/api';
import { customType } from './schema.ts';

interface ClusterIdentity {
  /** A UUID. */
  readonly clusterId: string;
  readonly clusterType?: 'EdgeCluster' | 'StandardCluster' | undefined;
  readonly syncMode?: 'Pull' | undefined;
}

/** The parent's record of a child. No child can read or write one, so it decides who owns a name. */
export interface ClusterRegistrationRequest extends KubeObject {
  readonly spec: ClusterIdentity & {
    readonly clusterName: string;
    readonly clusterNamespace?: string | undefined;
    readonly clusterLabels?: Readonly<Record<string, string>> | undefined;
  };
  readonly status?: {
    readonly result?: 'Approved' | 'Denied';
    readonly errorMessage?: string;
    readonly dedicatedNamespace?: string;
    readonly managedClusterName?: string;
  };
}

/** One in each child's namespace. The child can write only its status. */
export interface ManagedCluster extends KubeObject {
  readonly spec: ClusterIdentity & { readonly taints?: readonly Taint[] | undefined };
  readonly status?: ClusterReport & {
    readonly lastObservedTime?: string;
    readonly conditions?: readonly ClusterCondition[];
  };
}

/** An agent's report on its cluster. */
export interface ClusterReport {
  readonly heartbeatFrequencySeconds?: number;
  readonly k8sVersion?: string | undefined;
  readonly platform?: string | undefined;
  readonly capacity?: ResourceList;
  readonly allocatable?: ResourceList;
  readonly nodeStatistics?: Readonly<Record<'readyNodes' | 'notReadyNodes' | 'unknownNodes', number>>;
  /** The labels that most nodes have, as `KEY=VALUE`. The parent copies them to the ManagedCluster. */
  readonly nodeLabels?: readonly string[] | undefined;
}

/** Only node labels with this prefix are lifted to their cluster. */
export const nodeLabelPrefix = 'node.clusternet.io/';
export const maxNodeLabels = 256;

export interface ClusterCondition {
  readonly type: 'Ready';
  readonly status: 'True' | 'Unknown';
  readonly reason: string;
  readonly message: string;
  readonly lastTransitionTime?: string;
}

const group = 'clusters.clusternet.io';

export const registrationRequests = customType<ClusterRegistrationRequest>(`${group}/v1beta1`, {
  kind: 'ClusterRegistrationRequest',
  plural: 'clusterregistrationrequests',
  namespaced: false,
});

export const managedClusters = customType<ManagedCluster>(`${group}/v1beta1`, {
  kind: 'ManagedCluster',
  plural: 'managedclusters',
  namespaced: true,
});

export const clusterLabels = {
  id: `${group}/cluster-id`,
  name: `${group}/cluster-name`,
  registeredBy: `${group}/registered-by`,
};

/** The parent sets it on a child that is silent, and removes it when the child is back. */
export const lostTaint = { key: `${group}/unschedulable`, effect: 'NoSchedule' } as const;

export function isLost({ spec }: ManagedCluster): boolean {
  return spec.taints?.some(({ key }) => key === lostTaint.key) ?? false;
}

export function readyConditionOf({ status }: ManagedCluster): ClusterCondition | undefined {
  return status?.conditions?.[0];
}
