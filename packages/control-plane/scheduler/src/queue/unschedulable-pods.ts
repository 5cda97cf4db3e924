/**
 * Stores unschedulable pods, grouped by the set of plugins that rejected them. A cluster event skips a whole group if
 * none of its plugins registered for the event, regardless of how many pods are in the group.
 */
import type { ClusterEvent, EventsOfInterest, QueueingHint } from '../framework/cluster-event.ts';
import type { QueuedPod } from '../framework/plugin.ts';
import type { NodeTable } from '../nodes/node-table.ts';

/** A pod in the scheduling queue. */
export interface Waiting extends QueuedPod {
  readonly key: string;
  /** The time of the last scheduling attempt, in monotonic milliseconds. The backoff is measured from this time. */
  readonly triedMs: number;
  /**
   * The time at which the pod becomes active again, in monotonic milliseconds. This is when its backoff expires or, for
   * an unschedulable pod, when it is retried without a cluster event.
   */
  readonly dueMs: number;
  /** The names of the plugins that rejected the pod in its last attempt. */
  readonly rejectedBy: ReadonlySet<string>;
}

interface Group {
  readonly members: Map<string, Waiting>;
  /** The queueing hints of each plugin that rejected the pods in this group. */
  readonly events: readonly EventsOfInterest[];
}

const groupKey = ({ pod, rejectedBy }: Waiting): string =>
  `${pod.spec.schedulerName} ${[...rejectedBy].sort().join(' ')}`;

export class UnschedulablePods {
  readonly #groups = new Map<string, Group>();
  readonly #groupOf = new Map<string, Group>();
  readonly #eventsOf: (waiting: Waiting) => readonly EventsOfInterest[];

  /** @param eventsOf returns the queueing hints of the plugins that rejected a pod */
  constructor(eventsOf: (waiting: Waiting) => readonly EventsOfInterest[]) {
    this.#eventsOf = eventsOf;
  }

  get size(): number {
    return this.#groupOf.size;
  }

  get(key: string): Waiting | undefined {
    return this.#groupOf.get(key)?.members.get(key);
  }

  put(waiting: Waiting): void {
    this.take(waiting.key);
    const key = groupKey(waiting);
    const group = this.#groups.get(key) ?? { members: new Map<string, Waiting>(), events: this.#eventsOf(waiting) };
    group.members.set(waiting.key, waiting);
    this.#groups.set(key, group);
    this.#groupOf.set(waiting.key, group);
  }

  take(key: string): Waiting | undefined {
    const group = this.#groupOf.get(key);
    const waiting = group?.members.get(key);
    if (!group || !waiting) return undefined;
    group.members.delete(key);
    this.#groupOf.delete(key);
    if (group.members.size === 0) this.#groups.delete(groupKey(waiting));
    return waiting;
  }

  /** Removes and returns the pods that the event may have made schedulable. */
  takeHelpedBy(event: ClusterEvent, nodes: NodeTable): readonly Waiting[] {
    const helped: Waiting[] = [];
    for (const { members, events } of this.#groups.values()) {
      // The cast is safe because a hint that is registered for an event type accepts events of that type.
      const hints = events.flatMap((ofPlugin) => (ofPlugin[event.type] as QueueingHint<typeof event.type>) ?? []);
      if (hints.length === 0) continue;
      for (const waiting of members.values()) {
        if (hints.some((hint) => hint(waiting.pod, event as never, nodes))) helped.push(waiting);
      }
    }
    for (const { key } of helped) this.take(key);
    return helped;
  }
}
