/** The input of all plans: one spec of one service, and the few facts of the cluster that shape its objects. */
import type { KubeObject, NetworkMember, Node, StringMap } from '@flotilla/api';
import { serviceLabel } from '../stack-service/names.ts';
import type { RestartPolicy, StackServiceSpec, StackServiceStatus } from '../stack-service/stack-service.ts';

export interface Subject {
  readonly namespace: string | undefined;
  readonly name: string;
  readonly spec: StackServiceSpec;
  readonly cluster: ClusterFacts;
  /** Default: no anonymous volume has a claim. */
  readonly volumes?: VolumeRecord;
}

export type VolumeRecord = Pick<StackServiceStatus, 'imageVolumes' | 'anonymousVolumes'>;

export interface ClusterFacts {
  readonly nodes: readonly Node[];
  /** Whether any node is a server. */
  readonly hasManagers: boolean;
  /** Whether the proxies can forward all ports of an address. */
  readonly hasVirtualIps: boolean;
  /** Returns the other namespaces on one of the service's networks. Default: there are none. */
  readonly membersOf?: (network: string) => readonly NetworkMember[];
  /** Set for a cluster on the user's machine. */
  readonly host?: LocalHost | undefined;
}

export interface LocalHost {
  /** The address at which published ports answer. */
  readonly address: string;
  /** The address from which pods see its connections come, if they have a network of their own. */
  readonly gateway?: string | undefined;
  /** The address at which pods reach the machine, if they have a network of their own. Default: that of their node. */
  readonly machine?: string | undefined;
  /** Whether the nodes' proxies use nftables, as those of machines always do. */
  readonly hasNftables: boolean;
}

export function serviceSelector({ name }: Pick<Subject, 'name'>): StringMap {
  return { [serviceLabel]: name };
}

/** The metadata of one of the service's objects. */
export function serviceObjectMetadata(subject: Subject, suffix = ''): KubeObject['metadata'] {
  return { namespace: subject.namespace, name: `${subject.name}${suffix}`, labels: serviceSelector(subject) };
}

export function isJob({ mode }: Pick<StackServiceSpec, 'mode'>): boolean {
  return mode === 'replicated-job' || mode === 'global-job';
}

export function isGlobal({ mode }: StackServiceSpec): boolean {
  return mode === 'global' || mode === 'global-job';
}

/** Whether a replica can end for good. */
export function canEndForGood(spec: StackServiceSpec): boolean {
  const { condition = 'any' } = spec.task.restart ?? {};
  return isJob(spec) || condition !== 'any' || findRestartLimit(spec) !== undefined;
}

/** For a service that restarts after any exit, but only so often: that number. The kubelet counts these restarts. */
export function findRestartLimit(spec: StackServiceSpec): number | undefined {
  const { condition = 'any', maxRestarts } = spec.task.restart ?? {};
  return !isJob(spec) && condition === 'any' ? maxRestarts || undefined : undefined;
}

/** Returns the policy for Docker's condition and `max_attempts`. */
export function buildRestartPolicy(
  mode: StackServiceSpec['mode'],
  condition: RestartPolicy['condition'],
  limit: number | undefined,
): RestartPolicy {
  const restartsAfterAnyExit = !isJob({ mode }) && (condition ?? 'any') === 'any';
  return { condition, ...(restartsAfterAnyExit ? { maxRestarts: limit } : { maxAttempts: limit }) };
}
