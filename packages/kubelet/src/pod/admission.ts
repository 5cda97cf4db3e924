/**
 * The node's own check of a pod, as the last one before it runs: the scheduler may have decided on an old view, and a pod may name its
 * node itself. A refused pod fails; its controller makes another.
 */
import {
  nodes,
  parseQuantity,
  podResources,
  requiredNodeMatcher,
  tolerates,
  type ContainerPort,
  type Node,
  type Pod,
} from '@flotilla/api';
import { isNotFound, type ApiClient } from '@flotilla/api-client';
import { nodeOperatingSystem, type Capacity } from '../node/machine.ts';
import { isStatic } from './importance.ts';
import { sharedLimits } from './pod-limits.ts';
import type { PodFailure } from './surroundings.ts';

export interface AdmissionInput {
  readonly pod: Pod;
  /** All other pods that hold resources of the node. */
  readonly others: readonly Pod[];
  readonly allocatable: Capacity;
}

export interface NodeSources {
  readonly client: ApiClient;
  readonly nodeName: string;
  /** The labels that the kubelet itself gives its node. */
  readonly labels: Readonly<Record<string, string>>;
  /** The Node as it was last seen. */
  readonly known: Node | undefined;
  readonly signal: AbortSignal;
}

const measured = ['cpu', 'memory', 'ephemeral-storage'] as const;

/** A pod that runs already is not thrown out because the kubelet was restarted. */
function wasAdmitted({ status }: Pod): boolean {
  return status?.startTime !== undefined;
}

/**
 * Why the pod does not belong on this node. The scheduler may have seen a new label before the kubelet has, so a refusal rests on a Node
 * that was read just now. A static pod does not wait for the API server. Rejects with the client's errors.
 */
export async function placementRefusalOf(pod: Pod, sources: NodeSources): Promise<PodFailure | undefined> {
  const { client, nodeName: name, labels, known, signal } = sources;
  if (wasAdmitted(pod)) return undefined;
  const judge = (node: Node | undefined): PodFailure | undefined =>
    mismatchOf(pod, {
      apiVersion: 'v1',
      kind: 'Node',
      spec: node?.spec ?? {},
      metadata: { name, labels: { ...node?.metadata.labels, ...labels } },
    });
  if (isStatic(pod)) return judge(known);
  if (known && !judge(known)) return undefined;
  try {
    return judge(await client.resource(nodes).get({ name }, { signal }));
  } catch (error) {
    if (!isNotFound(error)) throw error;
    return judge(undefined);
  }
}

function mismatchOf(pod: Pod, node: Node): PodFailure | undefined {
  const { os, tolerations = [] } = pod.spec;
  if (os && os.name !== nodeOperatingSystem) {
    return { reason: 'PodOSNotSupported', message: "Failed to admit pod as the OS field doesn't match node OS" };
  }
  if (requiredNodeMatcher(pod.spec)?.(node) === false) {
    return {
      reason: 'NodeAffinity',
      message: "Predicate NodeAffinity failed: node(s) didn't match Pod's node affinity/selector",
    };
  }
  const taints = isStatic(pod) ? [] : (node.spec.taints ?? []);
  if (taints.every((taint) => taint.effect !== 'NoExecute' || tolerates(tolerations, taint))) return undefined;
  return {
    reason: 'TaintToleration',
    message: "Predicate TaintToleration failed: node(s) had taints that the pod didn't tolerate",
  };
}

/** Why the node has no room for the pod. */
export function refusalOf({ pod, others, allocatable }: AdmissionInput): PodFailure | undefined {
  if (wasAdmitted(pod)) return undefined;
  if (hostPortsOf(pod).some((port) => others.flatMap(hostPortsOf).some((taken) => clashes(port, taken)))) {
    return {
      reason: 'NodePorts',
      message: "Predicate NodePorts failed: node(s) didn't have free ports for the requested pod ports",
    };
  }
  if (others.length + 1 > Number(allocatable.pods)) {
    return outOf('pods', { requested: 1n, used: BigInt(others.length), capacity: BigInt(allocatable.pods) });
  }
  for (const resource of measured) {
    const requested = requestOf(pod, resource);
    if (requested === 0n) continue;
    const used = others.reduce((sum, other) => sum + requestOf(other, resource), 0n);
    const capacity = amountOf(resource, allocatable[resource]);
    if (used + requested > capacity) return outOf(resource, { requested, used, capacity });
  }
  return undefined;
}

/** Why a pod that runs can't have other resources: never on this node (`Infeasible`), or not now (`Deferred`). */
export function resizeRefusalOf({ pod, others, allocatable }: AdmissionInput): PodFailure | undefined {
  const [shared] = sharedLimits(pod);
  if (shared !== undefined)
    return { reason: 'Infeasible', message: `Containers can't share the pod's limit of ${shared}` };
  for (const resource of ['cpu', 'memory'] as const) {
    const requested = requestOf(pod, resource);
    const used = others.reduce((sum, other) => sum + requestOf(other, resource), 0n);
    const capacity = amountOf(resource, allocatable[resource]);
    const { message } = outOf(resource, { requested, used, capacity });
    if (requested > capacity) return { reason: 'Infeasible', message };
    if (used + requested > capacity) return { reason: 'Deferred', message };
  }
  return undefined;
}

function requestOf({ spec }: Pod, resource: string): bigint {
  return amountOf(resource, podResources(spec, 'requests')[resource] ?? '0');
}

/** Millicores or bytes, rounded up, as Kubernetes counts and prints them. */
function amountOf(resource: string, quantity: string): bigint {
  const unitNanos = resource === 'cpu' ? 1_000_000n : 1_000_000_000n;
  return (parseQuantity(quantity).nanos + unitNanos - 1n) / unitNanos;
}

function hostPortsOf({ spec }: Pod): readonly ContainerPort[] {
  const sidecars = (spec.initContainers ?? []).filter(({ restartPolicy }) => restartPolicy === 'Always');
  return [...sidecars, ...spec.containers].flatMap(({ ports = [] }) =>
    ports.filter(({ hostPort = 0 }) => hostPort > 0),
  );
}

function clashes(one: ContainerPort, other: ContainerPort): boolean {
  const hosts = [one, other].map(({ hostIP }) => hostIP || '0.0.0.0');
  const isSamePort = one.hostPort === other.hostPort && one.protocol === other.protocol;
  return isSamePort && (hosts[0] === hosts[1] || hosts.includes('0.0.0.0'));
}

interface Amounts {
  readonly requested: bigint;
  readonly used: bigint;
  readonly capacity: bigint;
}

function outOf(resource: string, { requested, used, capacity }: Amounts): PodFailure {
  const message = `Node didn't have enough resource: ${resource}, requested: ${requested}, used: ${used}, capacity: ${capacity}`;
  return { reason: `OutOf${resource}`, message };
}
