/**
 * Tracks nominated pods: pending pods for which preemption is freeing capacity on a node. A nominated pod uses no
 * resources on that node yet, but pods of lower priority must not take the freed capacity in the meantime.
 */
import { type Pod } from '@flotilla/api';
import type { DevicePlan } from '../nodes/device-table.ts';
import type { NodeTable, Place } from '../nodes/node-table.ts';
import { computePodRequests } from '../nodes/pod-requests.ts';

export const priorityOf = ({ spec }: Pod): number => spec?.priority ?? 0;

/**
 * Returns true if `pod` must leave capacity for `nominated`, which is the case when `nominated` is a different pod of
 * equal or higher priority.
 */
export const goesBefore = (nominated: Pod, pod: Pod): boolean =>
  nominated.metadata.uid !== pod.metadata.uid && priorityOf(nominated) >= priorityOf(pod);

interface Nomination {
  readonly key: string;
  readonly pod: Pod;
  readonly node: string;
  readonly devices: DevicePlan | undefined;
}

export class Nominations {
  readonly #byKey = new Map<string, Nomination>();
  readonly #byNode = new Map<string, Set<Nomination>>();

  /**
   * Records that a pod is nominated to a node, replacing any earlier nomination of the pod.
   * @param key the pod's `namespace/name`
   * @param devices the devices that the pod will take, although they may still be in use
   */
  put(key: string, pod: Pod, node: string, devices?: DevicePlan): void {
    this.remove(key);
    const nomination = { key, pod, node, devices };
    this.#byKey.set(key, nomination);
    const there = this.#byNode.get(node) ?? new Set<Nomination>();
    this.#byNode.set(node, there.add(nomination));
  }

  remove(key: string): void {
    const nomination = this.#byKey.get(key);
    if (!nomination) return;
    this.#byKey.delete(key);
    const there = this.#byNode.get(nomination.node);
    there?.delete(nomination);
    if (there?.size === 0) this.#byNode.delete(nomination.node);
  }

  /** Calls `run` while the pods are not nominated, so that the members of a group don't stand in each other's way. */
  without<T>(keys: readonly string[], run: () => T): T {
    const own = keys.flatMap((key) => this.#byKey.get(key) ?? []);
    for (const { key } of own) this.remove(key);
    try {
      return run();
    } finally {
      for (const { key, pod, node, devices } of own) this.put(key, pod, node, devices);
    }
  }

  /** Returns the name of the node that a pod is nominated to, if any. */
  nodeOf(key: string): string | undefined {
    return this.#byKey.get(key)?.node;
  }

  /** Returns the keys of the pods that are nominated to a node. */
  keysOn(node: string): readonly string[] {
    return [...(this.#byNode.get(node) ?? [])].map(({ key }) => key);
  }

  hasAnyOn(node: string): boolean {
    return this.#byNode.has(node);
  }

  podsOn(node: string): readonly Pod[] {
    return [...(this.#byNode.get(node) ?? [])].map(({ pod }) => pod);
  }

  /**
   * Returns the placements of the pods that are nominated to the node in `row` and whose priority is at least that of
   * `pod`. `pod` itself is excluded.
   */
  placesBefore(pod: Pod, nodes: NodeTable, row: number): readonly Place[] {
    if (this.#byNode.size === 0) return [];
    const places: Place[] = [];
    for (const { key, pod: other, devices } of this.#byNode.get(nodes.nameOf(row)) ?? []) {
      if (goesBefore(other, pod)) places.push({ key, pod: other, row, requests: computePodRequests(other), devices });
    }
    return places;
  }
}
