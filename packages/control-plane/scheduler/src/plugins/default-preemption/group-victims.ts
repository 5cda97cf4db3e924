/**
 * Finds the pods to evict for a PodGroup. It takes pods of lower priority out of the node table, with their devices,
 * until the group fits. It then returns them one unit at a time, most important first, and a unit becomes a victim only
 * if the group's pods can't keep their nodes beside it.
 */
import type { Pod, PodDisruptionBudget } from '@flotilla/api';
import { priorityOf } from '../../framework/nominations.ts';
import type { UnschedulableGroup } from '../../framework/plugin.ts';
import type { Place } from '../../nodes/node-table.ts';
import { type Unit, splitByBudget, unitsAmong } from './victims.ts';

export interface GroupVictims {
  /** The places of the group's pods. */
  readonly places: readonly Place[];
  readonly victims: readonly Place[];
}

interface Rules {
  readonly budgets: readonly PodDisruptionBudget[];
  /** Only pods of a lower priority can be victims. */
  readonly below: number;
  /** Returns true for a pod that will end anyway. */
  readonly isLeaving: (pod: Pod) => boolean;
}

/** The number of the lowest priorities that are tried one by one, before all others are tried together. */
const levelsMax = 3;

const priorityOfUnit = ([{ pod }]: Unit): number => priorityOf(pod);

class Search {
  readonly #input: UnschedulableGroup;
  /** The places that are out of the node table. */
  readonly #out = new Set<Place>();
  /** The places of the group's pods, by the pod's key, in the order in which they were placed. */
  readonly #members = new Map<string, Place>();

  constructor(input: UnschedulableGroup) {
    this.#input = input;
  }

  run({ budgets, below, isLeaving }: Rules): GroupVictims | undefined {
    const { nodes, cycle, demand, promisedNodes } = this.#input;
    const lower = [...nodes.placed()].filter(({ pod }) => priorityOf(pod) < below);
    this.#takeOut(lower.filter(({ pod }) => isLeaving(pod)));
    const units = unitsAmong(
      lower.filter((place) => !this.#out.has(place)),
      nodes,
      below,
    );
    const priorities = [...new Set(units.map(priorityOfUnit))].sort((a, b) => a - b);
    // The first level evicts nobody. It succeeds while earlier victims, or their claims, are still going away.
    const free = this.#out.size > 0 || promisedNodes.size > 0 ? [-Infinity] : [];
    for (const level of new Set([...free, ...priorities.slice(0, levelsMax), ...priorities.slice(-1)])) {
      const removed = units.filter((unit) => priorityOfUnit(unit) <= level);
      this.#takeOut(removed.flat());
      const { fits, places } = cycle.place(demand);
      if (!fits) continue;
      for (const place of places) this.#members.set(place.key, place);
      const { violating, allowed } = splitByBudget(removed, budgets);
      this.#reprieve([...violating, ...allowed]);
      return { places: [...this.#members.values()], victims: removed.flat().filter((place) => this.#out.has(place)) };
    }
    return undefined;
  }

  /** Leaves the node table as it was. */
  close(): void {
    this.#input.cycle.drop([...this.#members.values()]);
    this.#putBack([...this.#out]);
  }

  #reprieve(units: readonly Unit[]): void {
    const keysByRow = new Map<number, string[]>();
    for (const { key, row } of this.#members.values()) if (!keysByRow.get(row)?.push(key)) keysByRow.set(row, [key]);
    // Checking only the members on a unit's own nodes finds nearly all victims, in time that grows with their number.
    const spared = units.filter((unit) =>
      this.#tolerates(unit, [...new Set(unit.flatMap(({ row }) => keysByRow.get(row) ?? []))]),
    );
    // A unit may also obstruct members on other nodes, such as by anti-affinity within a zone. Bisection finds those.
    this.#takeOut(spared.flat());
    const bisect = (part: readonly Unit[]): void => {
      if (this.#tolerates(part.flat(), [...this.#members.keys()]) || part.length <= 1) return;
      bisect(part.slice(0, part.length >> 1));
      bisect(part.slice(part.length >> 1));
    };
    bisect(spared);
  }

  /** Puts places back if the members in `keys` still fit on their nodes, possibly with other devices. */
  #tolerates(places: readonly Place[], keys: readonly string[]): boolean {
    const { cycle } = this.#input;
    const before = keys.flatMap((key) => this.#members.get(key) ?? []);
    cycle.drop(before);
    this.#putBack(places);
    const after: Place[] = [];
    for (const { pod, row } of before) {
      const place = cycle.take(pod, row);
      if (!place) break;
      after.push(place);
    }
    if (after.length === before.length) {
      for (const place of after) this.#members.set(place.key, place);
      return true;
    }
    cycle.drop(after);
    this.#takeOut(places);
    for (const place of before) if (cycle.restore(place) !== undefined) this.#input.nodes.add(place);
    return false;
  }

  #takeOut(places: readonly Place[]): void {
    for (const place of places) if (this.#out.size < this.#out.add(place).size) this.#input.nodes.remove(place);
  }

  #putBack(places: readonly Place[]): void {
    for (const place of places) if (this.#out.delete(place)) this.#input.nodes.add(place);
  }
}

/** Returns undefined if the group would not fit even without all pods of lower priority. */
export function findGroupVictims(input: UnschedulableGroup, rules: Rules): GroupVictims | undefined {
  const { ledger } = input.nodes.devices;
  const search = new Search(input);
  const followedPods = ledger.followPods(true);
  try {
    return search.run(rules);
  } finally {
    search.close();
    ledger.followPods(followedPods);
  }
}
