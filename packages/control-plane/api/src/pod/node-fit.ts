/**
 * The node admission check that decides whether a pod fits on a node together with the pods already there. Both
 * kubelets and simulated nodes use it.
 */
import type { Pod, PodSpec, ResourceList } from '../object.ts';
import { parseQuantity } from '../units/quantity.ts';
import { clashingHostPort } from '../scheduling/host-ports.ts';
import { podResources } from './total-requests.ts';

export interface FitCheck {
  readonly pod: Pod;
  /** All other pods that use resources on the node. */
  readonly others: readonly Pod[];
  /** The allocatable resources of the node. Resources that are not listed here are not checked. */
  readonly allocatable: ResourceList;
}

/** The reason and message in the status of a rejected pod, as in Kubernetes. */
export interface FitRejection {
  readonly reason: string;
  readonly message: string;
}

interface Shortage {
  readonly rejection: FitRejection;
  /** True if the pod would not fit even if the node had no other pods. */
  readonly isTooLarge: boolean;
}

/** Returns the reason why the pod does not fit on the node, or undefined if it fits. */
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

/**
 * Checks one resource of the node. Returns the shortage, or undefined if there is enough for both the pod and the other
 * pods.
 */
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

/**
 * Cache of the parsed resource requests of each pod spec. Admitting a pod sums the requests of all pods on the node,
 * which would otherwise be parsed every time.
 */
const knownRequests = new WeakMap<PodSpec, ReadonlyMap<string, bigint>>();

/** Returns true if a ResourceClaim provides one of the pod's extended resources, instead of the node's capacity. */
export function isBackedByClaim({ status }: Pod, resource: string): boolean {
  return status?.extendedResourceClaimStatus?.requestMappings.some((one) => one.resourceName === resource) === true;
}

function requestOf(pod: Pod, resource: string): bigint {
  if (resource === 'pods') return 1n;
  if (isBackedByClaim(pod, resource)) return 0n;
  const { spec } = pod;
  const requests = knownRequests.get(spec) ?? requestsIn(spec);
  knownRequests.set(spec, requests);
  return requests.get(resource) ?? 0n;
}

const requestsIn = (spec: PodSpec): ReadonlyMap<string, bigint> =>
  new Map(Object.entries(podResources(spec, 'requests')).map(([name, quantity]) => [name, amountOf(name, quantity)]));

/**
 * Converts a quantity to millicores (for CPU) or to whole units (for other resources), rounding up as Kubernetes does.
 */
function amountOf(resource: string, quantity: string): bigint {
  const unitNanos = resource === 'cpu' ? 1_000_000n : 1_000_000_000n;
  return (parseQuantity(quantity).nanos + unitNanos - 1n) / unitNanos;
}
