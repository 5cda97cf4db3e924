/**
 * Defines `Subject`, the input of all planning functions: one spec of one service, plus the few facts about the cluster
 * that affect the service's objects.
 */
import { type KubeObject, type NetworkMember, type Node, type StringMap, serviceLabel } from '@flotilla/api';
import type { StackServiceSpec, StackServiceStatus } from '../stack-service/stack-service.ts';

export interface Subject {
  readonly namespace: string | undefined;
  readonly name: string;
  readonly spec: StackServiceSpec;
  readonly cluster: ClusterFacts;
  /**
   * The image volumes and anonymous volume claims recorded in the service's status. Default: no anonymous volume has a
   * claim.
   */
  readonly volumes?: VolumeRecord;
}

export type VolumeRecord = Pick<
  StackServiceStatus,
  'imageVolumes' | 'anonymousVolumes' | 'inheritedVolumes' | 'slotRemovals'
>;

export interface ClusterFacts {
  readonly nodes: readonly Node[];
  /** True if any node has the control-plane role label, which corresponds to a Swarm manager. */
  readonly hasManagers: boolean;
  /** True if the Service proxies can forward all ports of a cluster IP, which a service's virtual IP requires. */
  readonly hasVirtualIps: boolean;
  /**
   * Returns the other namespaces (projects) that have joined the given network of the service. Default: there are none.
   */
  readonly membersOf?: (network: string) => readonly NetworkMember[];
  /** Set if the cluster is a local one, whose nodes all run on the user's machine. */
  readonly host?: LocalHost | undefined;
}

export interface LocalHost {
  /** The address on the user's machine at which published ports listen. */
  readonly address: string;
  /**
   * The source address that pods see for connections from the user's machine. Set only if pods have separate network
   * namespaces.
   */
  readonly gateway?: string | undefined;
  /**
   * The address at which pods reach the user's machine, if pods have separate network namespaces. Default: the address
   * of the pod's node.
   */
  readonly machine?: string | undefined;
  /** True if the nodes' Service proxies use nftables. In a multi-machine cluster they always do. */
  readonly hasNftables: boolean;
}

export function serviceSelector({ name }: Pick<Subject, 'name'>): StringMap {
  return { [serviceLabel]: name };
}

/** Returns the metadata for an object that belongs to the service. Its name is the service's name plus `suffix`. */
export function serviceObjectMetadata(subject: Subject, suffix = ''): KubeObject['metadata'] {
  return { namespace: subject.namespace, name: `${subject.name}${suffix}`, labels: serviceSelector(subject) };
}

export function isJob({ mode }: Pick<StackServiceSpec, 'mode'>): boolean {
  return mode === 'replicated-job' || mode === 'global-job';
}

export function isGlobal({ mode }: StackServiceSpec): boolean {
  return mode === 'global' || mode === 'global-job';
}

/**
 * Returns true if a replica can exit without being restarted: the service is a job, or its restart policy is
 * conditional or limited.
 */
export function canEndForGood(spec: StackServiceSpec): boolean {
  const { condition = 'any' } = spec.task.restart ?? {};
  return isJob(spec) || condition !== 'any' || findRestartLimit(spec) !== undefined;
}

/**
 * Returns the maximum number of restarts, for a service that restarts after any exit but only a limited number of
 * times. Returns undefined for all other services. The kubelet enforces this limit.
 */
export function findRestartLimit(spec: StackServiceSpec): number | undefined {
  const { condition = 'any', maxAttempts } = spec.task.restart ?? {};
  return !isJob(spec) && condition === 'any' ? maxAttempts || undefined : undefined;
}
