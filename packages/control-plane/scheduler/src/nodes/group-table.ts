/** The part of the node table that knows PodGroups, and which of their pods are on nodes or have succeeded. */
import { type Pod, type PodGroup, controllerOf, isTerminating } from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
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

/** The type of the condition whose message has the UIDs of the Jobs that have lost a succeeded pod, one per line. */
export const lostSuccessesType = 'SucceededPodsDeleted';

export const jobsWithLostSuccesses = (group: PodGroup | undefined): readonly string[] =>
  group?.status?.conditions?.find(({ type }) => type === lostSuccessesType)?.message.split('\n') ?? [];

/** Returns a key that the pods of one controller in one group share, or undefined if the pod lacks either. */
function peersKeyOf(pod: Pod): string | undefined {
  const group = groupKeyOf(pod);
  const controller = group && controllerOf(pod);
  return controller ? `${group} ${controller.uid}` : undefined;
}

export class GroupTable {
  readonly byKey = new Map<string, PodGroup>();
  /** The value of the topology label that is being tried for a group that has no pod on a node yet. */
  triedDomain: string | undefined;
  readonly #placed = new Map<string, Set<Place>>();
  readonly #succeeded = new Map<string, Set<string>>();

  of(pod: Pod): PodGroup | undefined {
    const key = groupKeyOf(pod);
    return key === undefined ? undefined : this.byKey.get(key);
  }

  /** Returns the group's bound and assumed pods, without those that are terminating. */
  placed(key: string): ReadonlySet<Place> {
    return this.#placed.get(key) ?? noPlaces;
  }

  /**
   * Counts the succeeded pods that have the same group and the same controller as `pod`. Those of another controller may
   * be left from an earlier Job that used the PodGroup. Returns Infinity if some were deleted, so that any number may have.
   * @param except pods that don't count
   */
  succeededPeers(pod: Pod, except: readonly Pod[] = []): number {
    if (jobsWithLostSuccesses(this.of(pod)).includes(controllerOf(pod)?.uid ?? '')) return Infinity;
    const keys = this.#succeeded.get(peersKeyOf(pod) ?? '');
    return keys ? keys.size - except.filter((one) => keys.has(keyOf(one))).length : 0;
  }

  /** Notes whether the newest version of a pod has succeeded. A pod that exits because it was deleted has not. */
  noteOutcome(pod: Pod, { isDeleted = isTerminating(pod) } = {}): void {
    const key = peersKeyOf(pod);
    const hasSucceeded = pod.status?.phase === 'Succeeded' && !isDeleted;
    if (key !== undefined) countMember(this.#succeeded, key, keyOf(pod), hasSucceeded ? 1 : -1);
  }

  count(place: Place, sign: 1 | -1): void {
    const key = groupKeyOf(place.pod);
    if (key !== undefined && !isTerminating(place.pod)) countMember(this.#placed, key, place, sign);
  }
}

function countMember<T>(sets: Map<string, Set<T>>, key: string, member: T, sign: 1 | -1): void {
  const members = sets.get(key) ?? new Set<T>();
  if (sign === 1) members.add(member);
  else members.delete(member);
  if (members.size > 0) sets.set(key, members);
  else sets.delete(key);
}
