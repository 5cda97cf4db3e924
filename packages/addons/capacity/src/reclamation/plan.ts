/**
 * Plans resource reclamation on one node, as Borg does. Each ordinary (non-batch) pod has a reservation, which starts
 * at its request and then follows its usage plus a margin. The unreserved capacity is offered to batch pods.
 *
 * Evictions depend on current usage, not on reservations. So a new leader, whose reservations start from the requests
 * again, offers less for a while but does not evict any pods because of that.
 */
import { type Peak, nextPeak } from '../peak.ts';
import { type PerResource, type ResourceName, minuteMs, perResource, sumResources } from '../resources.ts';

export interface OrdinaryPod {
  readonly uid: string;
  readonly request: PerResource;
  /** The pod's current usage. Undefined if the metrics API has no sample for the pod. */
  readonly usage: PerResource | undefined;
}

export interface BatchPod {
  readonly request: PerResource;
  readonly priority: number;
  readonly createdMs: number;
}

export interface NodeLoad<Batch extends BatchPod> {
  readonly allocatable: PerResource;
  readonly ordinary: readonly OrdinaryPod[];
  readonly batch: readonly Batch[];
  readonly atMs: number;
}

export interface NodeState {
  /** The CPU and memory reservations of each ordinary pod, keyed by pod UID. */
  readonly reservations: ReadonlyMap<string, PerResource<Reservation>>;
  /**
   * The time since which the node has continuously had too little CPU for the requests of its batch pods. Undefined if
   * it has enough.
   */
  readonly throttledSinceMs: number | undefined;
}

interface Reservation extends Peak {
  readonly request: number;
}

export interface NodePlan<Batch extends BatchPod> {
  readonly state: NodeState;
  /** The amounts to publish as the node's allocatable batch resources. */
  readonly offer: PerResource;
  readonly victims: readonly { readonly pod: Batch; readonly resource: ResourceName }[];
}

const pace = { waitMs: 5 * minuteMs, halfLifeMs: 30 * minuteMs };
const margin = 1.1;
/**
 * The fraction of a node's allocatable resources that can be reserved or offered to batch pods. The rest is headroom
 * for the system and for usage that rises between two samples.
 */
const offeredShare = 0.95;
/**
 * How long a CPU shortage may last before batch pods are evicted. Until then, the kernel protects other pods by
 * throttling the batch pods through their low CPU weight.
 */
const throttledMaxMs = 5 * minuteMs;

export function planNode<Batch extends BatchPod>(load: NodeLoad<Batch>, last: NodeState | undefined): NodePlan<Batch> {
  const { allocatable, ordinary, batch, atMs } = load;
  const reservations = new Map<string, PerResource<Reservation>>();
  const reserved = sumResources(
    ordinary.map(({ uid, request, usage }) => {
      const known = last?.reservations.get(uid);
      const next = perResource((name) =>
        nextReservation(known?.[name], { request: request[name], usage: usage?.[name], atMs }),
      );
      reservations.set(uid, next);
      return perResource((name) => Math.max(next[name].value, usage ? 0 : request[name]));
    }),
  );
  // Count an ordinary pod's CPU usage only up to its request, since it is not entitled to more. Count its memory usage
  // in full, because memory in use cannot be given to batch pods.
  const needed = sumResources(
    ordinary.flatMap(({ request, usage }) => (usage ? [{ ...usage, cpu: Math.min(usage.cpu, request.cpu) }] : [])),
  );
  const lent = sumResources(batch.map(({ request }) => request));
  const shortage = perResource((name) => needed[name] + lent[name] - allocatable[name]);
  const throttledSinceMs = shortage.cpu > 0 ? (last?.throttledSinceMs ?? atMs) : undefined;
  const isStarved = atMs - (throttledSinceMs ?? atMs) >= throttledMaxMs;
  return {
    state: { reservations, throttledSinceMs },
    offer: perResource((name) => Math.max(0, allocatable[name] * offeredShare - reserved[name])),
    victims: victimsFor(batch, { ...shortage, cpu: isStarved ? shortage.cpu : 0 }),
  };
}

function nextReservation(
  known: Reservation | undefined,
  { request, usage, atMs }: { readonly request: number; readonly usage: number | undefined; readonly atMs: number },
): Reservation {
  // Reset the reservation to the request if the pod is new or its request was increased, because its usage is then
  // expected to grow.
  const peak = known && request <= known.request ? known : { value: request, heldUntilMs: atMs + pace.waitMs };
  if (usage === undefined) return { ...peak, request };
  return { ...nextPeak(peak, { usage: Math.min(usage * margin, Math.max(usage, request)), atMs }, pace), request };
}

/**
 * Selects batch pods to evict until the shortage is covered. Pods with the lowest priority are chosen first, and among
 * those the youngest, because evicting them loses the least work.
 */
function victimsFor<Batch extends BatchPod>(
  batch: readonly Batch[],
  shortage: PerResource,
): NodePlan<Batch>['victims'] {
  let left = shortage;
  return batch
    .toSorted((a, b) => a.priority - b.priority || b.createdMs - a.createdMs)
    .flatMap((pod) => {
      const resource = (['memory', 'cpu'] as const).find((name) => left[name] > 0 && pod.request[name] > 0);
      if (!resource) return [];
      left = perResource((name) => left[name] - pod.request[name]);
      return [{ pod, resource }];
    });
}
