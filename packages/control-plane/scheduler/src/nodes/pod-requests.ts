/**
 * The amounts that a pod asks of a node, as Kubernetes counts them: the containers run together, so their requests add up; init
 * containers run one after the other before them, so the largest counts; a restartable init container (sidecar) runs on beside
 * all that follow it. The overhead comes on top. While a pod is resized, a container counts with the larger of what it asks and
 * what it has.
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

/** Resource name → amount: cpu in thousandths, everything else in whole units (bytes, devices). */
export type Requests = ReadonlyMap<string, number>;

/** The amounts that a container without requests counts as when nodes are compared (never when they are filtered). */
const assumedRequests: Requests = new Map([
  ['cpu', 100],
  ['memory', 200 * 1024 * 1024],
]);

export interface PodRequests {
  /** A key that is equal exactly for equal requests. */
  readonly key: string;
  /** The true amounts: they decide whether a pod fits. */
  readonly requests: Requests;
  /** With assumed amounts for containers that name none: they decide which node is emptier. */
  readonly scoringRequests: Requests;
}

/** Pods of one template share one object: a cluster has far more pods than different requests. */
const shared = createSmallKeyCache<PodRequests>(4096);
/** The answers by pod, for pods whose status affects their requests. Pod objects never change. */
const ofPods = new WeakMap<Pod, PodRequests>();
/** The answers for all other pods. The pods of one template share their containers (`lean-pod.ts`), also once they are bound. */
const ofTemplates = new WeakMap<readonly Container[], { readonly spec: PodSpec; readonly requests: PodRequests }>();

export function computePodRequests(pod: Pod): PodRequests {
  const { spec, status } = pod;
  if (status?.containerStatuses || status?.initContainerStatuses || !spec?.containers) {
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

/** Whether two specs have the very same fields that count beside their containers. */
const addsTheSame = (a: PodSpec, b: PodSpec): boolean =>
  a.initContainers === b.initContainers && a.resources === b.resources && a.overhead === b.overhead;

function sharedRequests(pod: Pod): PodRequests {
  const written = writtenRequests(pod);
  const requests = shared.get(written) ?? counted(pod);
  shared.set(written, requests);
  return requests;
}

/**
 * A text with everything that `count` reads from a pod. Building the text costs much less than parsing the quantities.
 */
function writtenRequests(pod: Pod): string {
  const { spec } = pod;
  const of = (container: Container): unknown => [requestListsOf(container, pod), container.restartPolicy];
  return JSON.stringify([
    spec?.containers?.map(of),
    spec?.initContainers?.map(of),
    spec?.resources?.requests,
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
  const ofContainer = (container: Container): Requests => containerRequests(requestListsOf(container, pod), assumed);
  const { running, peak } = initRequests(spec?.initContainers ?? [], ofContainer);
  for (const container of spec?.containers ?? []) addTo(running, ofContainer(container));
  for (const [resource, amount] of peak) raiseTo(running, resource, amount);
  // A request of the pod as a whole replaces the requests of its containers.
  for (const [resource, amount] of amountsOf(spec?.resources?.requests)) running.set(resource, amount);
  addTo(running, amountsOf(spec?.overhead));
  return running;
}

/** Returns the requests that sidecars hold for good, and the most that any init container needs beside those started before it. */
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

/** The requests that a container may hold: those of its spec, and those that its status shows. */
function requestListsOf({ name, resources }: Container, { status }: Pod): RequestLists {
  const own = status && statusesByName(status).get(name);
  if (!own?.resources) return [resources?.requests];
  const held = [own.resources.requests, own.allocatedResources];
  // The node will never grant an infeasible resize.
  return status?.conditions?.some(isInfeasibleResize) === true ? held : [resources?.requests, ...held];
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

function containerRequests(lists: RequestLists, assumed: Requests): Requests {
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

/** A quantity in the unit in which columns hold it: cpu in thousandths, everything else in whole units (bytes, devices). */
export function toColumnAmount(resource: string, quantity: string): number {
  return resource === 'cpu' ? quantityMillis(quantity) : quantityUnits(quantity);
}
