/**
 * Pods that no node took, in groups of those that the same plugins rejected: an event that none of a group's plugins asked for
 * costs nothing, however many pods wait.
 */
import type { ClusterEvent, EventsOfInterest, QueueingHint } from '../framework/cluster-event.ts';
import type { QueuedPod } from '../framework/plugin.ts';
import type { NodeTable } from '../nodes/node-table.ts';

/** A pod in the scheduling queue. */
export interface Waiting extends QueuedPod {
  readonly key: string;
  /** The time of the last try; the back-off counts from there. */
  readonly triedMs: number;
  /**
   * In backoff: the end of the back-off. In unschedulable: the time of the next try without any event. Monotonic
   * milliseconds.
   */
  readonly dueMs: number;
  /** The plugins that refused it last. */
  readonly rejectedBy: ReadonlySet<string>;
}

interface Group {
  readonly members: Map<string, Waiting>;
  /** The events of the plugins that rejected these pods. */
  readonly events: readonly EventsOfInterest[];
}

const groupKey = ({ pod, rejectedBy }: Waiting): string =>
  `${pod.spec.schedulerName} ${[...rejectedBy].sort().join(' ')}`;

export class UnschedulablePods {
  readonly #groups = new Map<string, Group>();
  readonly #groupOf = new Map<string, Group>();
  readonly #eventsOf: (waiting: Waiting) => readonly EventsOfInterest[];

  /** @param eventsOf the events that can help a pod, from the plugins that rejected it */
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

  /** Takes out the pods that the event may help. */
  takeHelpedBy(event: ClusterEvent, nodes: NodeTable): readonly Waiting[] {
    const helped: Waiting[] = [];
    for (const { members, events } of this.#groups.values()) {
      // The hint for an event's type accepts events of that type.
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
