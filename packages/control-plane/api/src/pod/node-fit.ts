/** Node admission: whether a pod fits beside the pods on a node. Kubelets and simulated nodes share it. */
import type { Pod, PodSpec, ResourceList } from '../object.ts';
import { parseQuantity } from '../units/quantity.ts';
import { clashingHostPort } from '../scheduling/host-ports.ts';
import { podResources } from './total-requests.ts';

export interface FitCheck {
  readonly pod: Pod;
  /** All other pods that use resources on the node. */
  readonly others: readonly Pod[];
  /** Resources that are not listed here are not checked. */
  readonly allocatable: ResourceList;
}

/** The reason and message in the status of a rejected pod, as in Kubernetes. */
export interface FitRejection {
  readonly reason: string;
  readonly message: string;
}

interface Shortage {
  readonly rejection: FitRejection;
  /** Whether the pod would be too large for the empty node too. */
  readonly isTooLarge: boolean;
}

/** Why the pod does not fit on the node; undefined if it fits. */
export function fitRejection(check: FitCheck): FitRejection | undefined {
  const { pod, others, allocatable } = check;
  if (others.some(({ spec }) => clashingHostPort(pod.spec, spec) !== undefined)) {
    return {
      reason: 'NodePorts',
      message: "Predicate NodePorts failed: node(s) didn't have free ports for the requested pod ports",
    };
  }
  const asked = Object.keys(allocatable).filter((resource) => requestOf(pod, resource) > 0n);
  for (const resource of new Set(['pods', ...asked])) {
    const shortage = findResourceShortage(resource, check);
    if (shortage) return shortage.rejection;
  }
  return undefined;
}

/** @returns undefined when the node has enough of the resource for the pod and the others */
export function findResourceShortage(resource: string, { pod, others, allocatable }: FitCheck): Shortage | undefined {
  const quantity = allocatable[resource];
  if (quantity === undefined) return undefined;
  const capacity = amountOf(resource, quantity);
  const requested = requestOf(pod, resource);
  const used = others.reduce((sum, other) => sum + requestOf(other, resource), 0n);
  if (used + requested <= capacity) return undefined;
  const message = `Node didn't have enough resource: ${resource}, requested: ${requested}, used: ${used}, capacity: ${capacity}`;
  return { rejection: { reason: `OutOf${resource}`, message }, isTooLarge: requested > capacity };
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
