/** A node's own check whether a pod has room beside the pods that are there. Kubelets and simulated nodes refuse by it. */
import type { ContainerPort, Pod, PodSpec, ResourceList } from '../object.ts';
import { parseQuantity } from '../units/quantity.ts';
import { podResources } from './total-requests.ts';

export interface RoomQuestion {
  readonly pod: Pod;
  /** All other pods that hold resources of the node. */
  readonly others: readonly Pod[];
  /** A resource that is not named here is not checked. */
  readonly allocatable: ResourceList;
}

/** The reason and message in the status of a refused pod, in Kubernetes' words. */
export interface RoomRefusal {
  readonly reason: string;
  readonly message: string;
}

interface Shortage {
  readonly refusal: RoomRefusal;
  /** Whether the pod would be too large for the empty node too. */
  readonly isTooLarge: boolean;
}

/** Why the node has no room for the pod; undefined when it has. */
export function roomRefusalOf(question: RoomQuestion): RoomRefusal | undefined {
  const { pod, others, allocatable } = question;
  if (hostPortsOf(pod).some((port) => others.flatMap(hostPortsOf).some((taken) => clashes(port, taken)))) {
    return {
      reason: 'NodePorts',
      message: "Predicate NodePorts failed: node(s) didn't have free ports for the requested pod ports",
    };
  }
  const asked = Object.keys(allocatable).filter((resource) => requestOf(pod, resource) > 0n);
  for (const resource of new Set(['pods', ...asked])) {
    const shortage = shortageOf(resource, question);
    if (shortage) return shortage.refusal;
  }
  return undefined;
}

/** @returns undefined when the node has enough of the resource for the pod and the others */
export function shortageOf(resource: string, { pod, others, allocatable }: RoomQuestion): Shortage | undefined {
  const quantity = allocatable[resource];
  if (quantity === undefined) return undefined;
  const capacity = amountOf(resource, quantity);
  const requested = requestOf(pod, resource);
  const used = others.reduce((sum, other) => sum + requestOf(other, resource), 0n);
  if (used + requested <= capacity) return undefined;
  const message = `Node didn't have enough resource: ${resource}, requested: ${requested}, used: ${used}, capacity: ${capacity}`;
  return { refusal: { reason: `OutOf${resource}`, message }, isTooLarge: requested > capacity };
}

/** Each pod of a node is read again for each new pod, so the quantities are parsed only once. */
const knownRequests = new WeakMap<PodSpec, ReadonlyMap<string, bigint>>();

function requestOf({ spec }: Pod, resource: string): bigint {
  if (resource === 'pods') return 1n;
  const requests = knownRequests.get(spec) ?? requestsIn(spec);
  knownRequests.set(spec, requests);
  return requests.get(resource) ?? 0n;
}

const requestsIn = (spec: PodSpec): ReadonlyMap<string, bigint> =>
  new Map(Object.entries(podResources(spec, 'requests')).map(([name, quantity]) => [name, amountOf(name, quantity)]));

/** Millicores or whole units, rounded up, as Kubernetes counts and prints them. */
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
