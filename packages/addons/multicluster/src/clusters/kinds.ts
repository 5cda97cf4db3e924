/** This file declares the kinds of `clusters.clusternet.io/v1beta1`, with only the fields that Flotilla supports. */
import type { KubeObject, ResourceList, Taint } from '@flotilla/api';
import { customType } from './schema.ts';

interface ClusterIdentity {
  /** The child cluster's unique ID, a UUID. */
  readonly clusterId: string;
  readonly clusterType?: 'EdgeCluster' | 'StandardCluster' | undefined;
  readonly syncMode?: 'Pull' | undefined;
}

/**
 * The parent's record of a child cluster's registration. Child clusters cannot read or write these objects, so they are
 * the authority on which child owns a cluster name.
 */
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

/**
 * Represents a child cluster in the parent. There is one in each child's dedicated namespace, and the child can write
 * only its status.
 */
export interface ManagedCluster extends KubeObject {
  readonly spec: ClusterIdentity & { readonly taints?: readonly Taint[] | undefined };
  readonly status?: ClusterReport & {
    readonly lastObservedTime?: string;
    readonly conditions?: readonly ClusterCondition[];
  };
}

/** The status fields that an agent reports about its child cluster. */
export interface ClusterReport {
  readonly heartbeatFrequencySeconds?: number;
  readonly k8sVersion?: string | undefined;
  readonly platform?: string | undefined;
  readonly capacity?: ResourceList;
  readonly allocatable?: ResourceList;
  readonly nodeStatistics?: Readonly<Record<'readyNodes' | 'notReadyNodes' | 'unknownNodes', number>>;
  /**
   * The labels that most of the child's nodes have, each as `KEY=VALUE`. The parent copies them to the ManagedCluster's
   * labels.
   */
  readonly nodeLabels?: readonly string[] | undefined;
}

/** The prefix of the node labels that are copied to the cluster's ManagedCluster. Other node labels are not copied. */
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

/**
 * The taint that marks a cluster as lost. The parent adds it to a ManagedCluster whose agent has stopped responding,
 * and removes it when the agent reconnects.
 */
export const lostTaint = { key: `${group}/unschedulable`, effect: 'NoSchedule' } as const;

export function isLost({ spec }: ManagedCluster): boolean {
  return spec.taints?.some(({ key }) => key === lostTaint.key) ?? false;
}

export function readyConditionOf({ status }: ManagedCluster): ClusterCondition | undefined {
  return status?.conditions?.[0];
}
