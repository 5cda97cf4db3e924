/** The part of the node table that knows PodGroups, and which of their pods are on nodes. */
import { type Pod, type PodGroup, isTerminating } from '@flotilla/api';
import type { Place } from './node-table.ts';

const noPlaces: ReadonlySet<Place> = new Set();

/** Returns the `namespace/name` of a pod's PodGroup, if it has one. */
export function groupKeyOf({ metadata, spec }: Pod): string | undefined {
  const name = spec?.schedulingGroup?.podGroupName;
  return name === undefined ? undefined : `${metadata.namespace}/${name}`;
}

/** Returns the number of pods that must be placed together. */
export const minCountOf = ({ spec }: PodGroup): number => spec.schedulingPolicy.gang?.minCount ?? 1;

/** Returns the node label whose value all of the group's nodes must share, if there is one. */
export const topologyKeyOf = ({ spec }: PodGroup): string | undefined => spec.schedulingConstraints?.topology?.[0]?.key;

export class GroupTable {
  readonly byKey = new Map<string, PodGroup>();
  /** The value of the topology label that is being tried for a group that has no pod on a node yet. */
  triedDomain: string | undefined;
  readonly #placed = new Map<string, Set<Place>>();

  of(pod: Pod): PodGroup | undefined {
    const key = groupKeyOf(pod);
    return key === undefined ? undefined : this.byKey.get(key);
  }

  /** Returns the group's bound and assumed pods, without those that are terminating. */
  placed(key: string): ReadonlySet<Place> {
    return this.#placed.get(key) ?? noPlaces;
  }

  count(place: Place, sign: 1 | -1): void {
    const key = groupKeyOf(place.pod);
    if (key === undefined || isTerminating(place.pod)) return;
    const places = this.#placed.get(key) ?? new Set<Place>();
    if (sign === 1) places.add(place);
    else places.delete(place);
    if (places.size > 0) this.#placed.set(key, places);
    else this.#placed.delete(key);
  }
}
