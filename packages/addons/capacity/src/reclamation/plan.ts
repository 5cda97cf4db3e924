/**
 * Borg's resource reclamation on one node. Each ordinary pod has a reservation: it starts at the request, and then follows the usage
 * with a margin. What is not reserved is offered to batch pods.
 *
 * Evictions depend on the current usage, not on reservations. So a new leader, which starts from the requests again, offers less for a
 * while but evicts nobody.
 */
import { type Peak, nextPeak } from '../peak.ts';
import { type PerResource, type ResourceName, minuteMs, perResource, sumResources } from '../resources.ts';

export interface OrdinaryPod {
  readonly uid: string;
  readonly request: PerResource;
  /** Undefined if it was not measured. */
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
  /** Keyed by UID. */
  readonly reservations: ReadonlyMap<string, PerResource<Reservation>>;
  /** Since when batch pods have had less CPU than they requested. */
  readonly throttledSinceMs: number | undefined;
}

interface Reservation extends Peak {
  readonly request: number;
}

export interface NodePlan<Batch extends BatchPod> {
  readonly state: NodeState;
  /** The node's allocatable batch resources. */
  readonly offer: PerResource;
  readonly victims: readonly { readonly pod: Batch; readonly resource: ResourceName }[];
}

const pace = { waitMs: 5 * minuteMs, halfLifeMs: 30 * minuteMs };
const margin = 1.1;
/** The rest is left to the system, and to usage that rises between two samples. */
const offeredShare = 0.95;
/** The kernel throttles batch pods at once, by their CPU weight. They are evicted if that goes on. */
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
  // A pod has no claim to CPU beyond its request, but memory that it has taken is gone.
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
  // A pod that was resized upwards is expected to use more, like a new one.
  const peak = known && request <= known.request ? known : { value: request, heldUntilMs: atMs + pace.waitMs };
  if (usage === undefined) return { ...peak, request };
  return { ...nextPeak(peak, { usage: Math.min(usage * margin, Math.max(usage, request)), atMs }, pace), request };
}

/** The lowest priority goes first, and then the youngest, which loses the least work. */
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
