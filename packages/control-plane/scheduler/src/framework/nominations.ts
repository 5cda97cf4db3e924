/**
 * Pods that were promised a node on which room is being made. They hold nothing there yet, but a pod of lower priority must not
 * take the place in the meantime.
 */
import { type Pod } from '@flotilla/api';
import type { NodeTable, Place } from '../nodes/node-table.ts';
import { computePodRequests } from '../nodes/pod-requests.ts';

export const priorityOf = ({ spec }: Pod): number => spec?.priority ?? 0;

/** Whether `pod` must leave room for the nominated pod `promised`. */
export const goesBefore = (nominated: Pod, pod: Pod): boolean =>
  nominated.metadata.uid !== pod.metadata.uid && priorityOf(nominated) >= priorityOf(pod);

interface Nomination {
  readonly key: string;
  readonly pod: Pod;
  readonly node: string;
}

export class Nominations {
  readonly #byKey = new Map<string, Nomination>();
  readonly #byNode = new Map<string, Set<Nomination>>();

  /** @param key the pod's `namespace/name` */
  put(key: string, pod: Pod, node: string): void {
    this.remove(key);
    const nomination = { key, pod, node };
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

  /** A pod's nominated node. */
  nodeOf(key: string): string | undefined {
    return this.#byKey.get(key)?.node;
  }

  /** The keys of the pods nominated to a node. */
  keysOn(node: string): readonly string[] {
    return [...(this.#byNode.get(node) ?? [])].map(({ key }) => key);
  }

  podsOn(node: string): readonly Pod[] {
    return [...(this.#byNode.get(node) ?? [])].map(({ pod }) => pod);
  }

  /** The placements that nominated pods would take on a row. Only pods that rank ahead of `pod` count. */
  placesBefore(pod: Pod, nodes: NodeTable, row: number): readonly Place[] {
    if (this.#byNode.size === 0) return [];
    const places: Place[] = [];
    for (const { key, pod: other } of this.#byNode.get(nodes.nameOf(row)) ?? []) {
      if (goesBefore(other, pod)) places.push({ key, pod: other, row, requests: computePodRequests(other) });
    }
    return places;
  }
}
