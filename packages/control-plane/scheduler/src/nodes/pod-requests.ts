/**
 * Computes a pod's effective resource requests in the same way as Kubernetes. Regular containers run together, so their
 * requests are summed. Init containers run one at a time before them, so only the largest counts. A restartable init
 * container (sidecar) keeps running, so its requests are added to those of all later containers. The pod overhead is
 * added last. During an in-place resize, a container counts with the larger of its desired and its current requests.
 */
import {
  type Container,
  type ContainerStatus,
  type Pod,
  type PodSpec,
  type PodStatus,
  type ResourceList,
  quantityMillis,
  quantityUnits,
} from '@flotilla/api';
import { memoizedWeakly } from '@flotilla/base';
import { createSmallKeyCache } from './small-key-cache.ts';

/** Maps a resource name to an amount: millicores for CPU, and whole units (bytes, devices) for all other resources. */
export type Requests = ReadonlyMap<string, number>;

/**
 * The default requests that scoring assumes for a container that has no CPU or memory request. Filtering never uses
 * them.
 */
const assumedRequests: Requests = new Map([
  ['cpu', 100],
  ['memory', 200 * 1024 * 1024],
]);

export interface PodRequests {
  /** A cache key. Two pods have the same key if and only if their requests are equal. */
  readonly key: string;
  /** The pod's actual requests, which filtering uses to decide whether the pod fits. */
  readonly requests: Requests;
  /**
   * The pod's requests with defaults for containers that specify none. Scoring uses them to compare the utilization of
   * nodes.
   */
  readonly scoringRequests: Requests;
}

/**
 * Interns `PodRequests` objects so that pods with equal requests share one. A cluster has far more pods than distinct
 * requests.
 */
const shared = createSmallKeyCache<PodRequests>(4096);
/**
 * Caches the computed requests per pod object, for pods whose status affects their requests. This is safe because pod
 * objects are immutable.
 */
const ofPods = new WeakMap<Pod, PodRequests>();
/**
 * Caches the computed requests per `containers` array, for pods whose status does not affect their requests. Pods from
 * the same template share that array (see `lean-pod.ts`), even after they are bound.
 */
const ofTemplates = new WeakMap<readonly Container[], { readonly spec: PodSpec; readonly requests: PodRequests }>();

export function computePodRequests(pod: Pod): PodRequests {
  const { spec, status } = pod;
  if (status?.containerStatuses || status?.initContainerStatuses || status?.resources || !spec?.containers) {
    const requests = ofPods.get(pod) ?? sharedRequests(pod);
    ofPods.set(pod, requests);
    return requests;
  }
  const before = ofTemplates.get(spec.containers);
  if (before && addsTheSame(before.spec, spec)) return before.requests;
  const requests = sharedRequests(pod);
  ofTemplates.set(spec.containers, { spec, requests });
  return requests;
}

/**
 * Returns true if two specs share the identical `initContainers`, `resources` and `overhead` objects. Apart from
 * `containers`, only these fields affect a pod's requests.
 */
const addsTheSame = (a: PodSpec, b: PodSpec): boolean =>
  a.initContainers === b.initContainers && a.resources === b.resources && a.overhead === b.overhead;

function sharedRequests(pod: Pod): PodRequests {
  const written = writtenRequests(pod);
  const requests = shared.get(written) ?? counted(pod);
  shared.set(written, requests);
  return requests;
}

/**
 * Returns a cache key that contains every field that `count` reads from the pod. Building the key is much cheaper than
 * parsing the quantities.
 */
function writtenRequests(pod: Pod): string {
  const { spec } = pod;
  const of = (container: Container): unknown => [requestListsOf(container, pod), container.restartPolicy];
  return JSON.stringify([
    spec?.containers?.map(of),
    spec?.initContainers?.map(of),
    spec?.resources && duringResize(spec.resources.requests, pod.status, pod),
    spec?.overhead,
  ]);
}

function counted(pod: Pod): PodRequests {
  const requests = count(pod, new Map());
  const scoringRequests = count(pod, assumedRequests);
  return { key: JSON.stringify([[...requests], [...scoringRequests]]), requests, scoringRequests };
}

function count(pod: Pod, assumed: Requests): Requests {
  const { spec } = pod;
  const ofContainer = (container: Container): Requests => largestRequests(requestListsOf(container, pod), assumed);
  const { running, peak } = initRequests(spec?.initContainers ?? [], ofContainer);
  for (const container of spec?.containers ?? []) addTo(running, ofContainer(container));
  for (const [resource, amount] of peak) raiseTo(running, resource, amount);
  // A pod-level request for a resource overrides the sum of the containers' requests.
  const own = spec?.resources?.requests;
  for (const [resource, amount] of own ? largestRequests(duringResize(own, pod.status, pod), new Map()) : [])
    if (own?.[resource] !== undefined) running.set(resource, amount);
  addTo(running, amountsOf(spec?.overhead));
  return running;
}

/**
 * Sums the requests of a pod's init containers. `running` is the total of the sidecars, which keep running. `peak` is
 * the largest request of any regular init container plus the sidecars that started before it.
 */
function initRequests(
  containers: readonly Container[],
  ofContainer: (container: Container) => Requests,
): { readonly running: Map<string, number>; readonly peak: Map<string, number> } {
  const running = new Map<string, number>();
  const peak = new Map<string, number>();
  for (const container of containers) {
    const own = ofContainer(container);
    if (container.restartPolicy === 'Always') {
      addTo(running, own);
      continue;
    }
    for (const [resource, amount] of own) raiseTo(peak, resource, amount + (running.get(resource) ?? 0));
  }
  return { running, peak };
}

type RequestLists = readonly (ResourceList | undefined)[];

function requestListsOf({ name, resources }: Container, pod: Pod): RequestLists {
  return duringResize(resources?.requests, pod.status && statusesByName(pod.status).get(name), pod);
}

/** The size that the kubelet reports for a container, or for a whole pod. */
export type ReportedSize = Pick<ContainerStatus, 'resources' | 'allocatedResources'>;

/** Returns the requests of a spec and, during an in-place resize, the actual and allocated ones of its status. */
function duringResize(wanted: ResourceList | undefined, size: ReportedSize | undefined, { status }: Pod): RequestLists {
  if (!size?.resources) return [wanted];
  const held = [size.resources.requests, size.allocatedResources];
  // Ignore the requests in the spec if the resize is infeasible, because the node will never grant them.
  return status?.conditions?.some(isInfeasibleResize) === true ? held : [wanted, ...held];
}

const statusesByName = memoizedWeakly(
  ({ containerStatuses = [], initContainerStatuses = [] }: PodStatus): ReadonlyMap<string, ContainerStatus> =>
    new Map([...initContainerStatuses, ...containerStatuses].map((one) => [one.name, one])),
);

export const isInfeasibleResize = ({
  type,
  reason,
}: {
  readonly type: string;
  readonly reason?: string | undefined;
}): boolean => type === 'PodResizePending' && reason === 'Infeasible';

function largestRequests(lists: RequestLists, assumed: Requests): Requests {
  const requests = new Map<string, number>();
  for (const list of lists) for (const [resource, amount] of amountsOf(list)) raiseTo(requests, resource, amount);
  for (const [resource, amount] of assumed) if (!requests.has(resource)) requests.set(resource, amount);
  return requests;
}

function amountsOf(list: ResourceList | undefined): Map<string, number> {
  return new Map(
    Object.entries(list ?? {}).map(([resource, quantity]) => [resource, toColumnAmount(resource, quantity)]),
  );
}

function addTo(sums: Map<string, number>, amounts: Requests): void {
  for (const [resource, amount] of amounts) sums.set(resource, (sums.get(resource) ?? 0) + amount);
}

function raiseTo(sums: Map<string, number>, resource: string, amount: number): void {
  sums.set(resource, Math.max(sums.get(resource) ?? 0, amount));
}

/**
 * Converts a quantity to the unit that the node table uses: millicores for CPU, and whole units (bytes, devices) for
 * all other resources.
 */
export function toColumnAmount(resource: string, quantity: string): number {
  return resource === 'cpu' ? quantityMillis(quantity) : quantityUnits(quantity);
}
