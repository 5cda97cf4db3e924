/**
 * Plans the next step of a StatefulSet. A pure function computes, from the existing pods and revisions, which pods to
 * create and delete.
 *
 * With `podManagementPolicy: OrderedReady`, there is one step at a time: a pod is created when all pods with lower
 * ordinals are available, and the highest ordinal is deleted first. With `Parallel`, pods do not wait for each other.
 * Scaling takes precedence over updating. A rolling update replaces pods from the highest ordinal down to the
 * partition, with at most `maxUnavailable` of them unavailable.
 *
 * Example with three replicas, a new template and `maxUnavailable: 1`: web-2 is deleted and then recreated. When it is
 * available, web-1 is deleted, and so on.
 */
import { type Pod, type StatefulSet, isFinished, scaledValue } from '@flotilla/api';
import { burstMax } from '../ownership/slow-start.ts';
import { firstOrdinal, ordinalOf, revisionOfPod } from './members.ts';

export interface PlanInput {
  readonly set: StatefulSet;
  readonly pods: readonly Pod[];
  readonly updateRevision: string;
  /**
   * Returns true if the pod is terminating, or if the controller has deleted it and the cache does not show that yet.
   */
  isLeaving(pod: Pod): boolean;
  isAvailable(pod: Pod): boolean;
}

export interface Plan {
  /** The ordinals of the pods to create, in order of creation. */
  readonly create: readonly number[];
  readonly remove: readonly Pod[];
}

export const nothing: Plan = { create: [], remove: [] };

interface Upkeep {
  /** The pods whose identity labels and claim owner references should be checked and corrected now. */
  readonly repair: readonly Pod[];
  /** The unavailable pod that an OrderedReady StatefulSet is waiting for. */
  readonly awaited: Pod | undefined;
}

/** Returns the pods to create, delete and correct in the next step. */
export function planNext(input: PlanInput): Plan & Upkeep {
  const { set, pods } = input;
  const start = firstOrdinal(set);
  const count = set.spec.replicas ?? 1;
  const byOrdinal = new Map(pods.map((pod) => [ordinalOf(set, pod), pod]));
  // `replicas` can be huge, so only the first `pods.length + burstMax` ordinals are considered. They include every
  // missing pod that one step can create.
  const members = Array.from({ length: Math.min(count, pods.length + burstMax) }, (_, i) => ({
    ordinal: start + i,
    pod: byOrdinal.get(start + i),
  }));
  const surplus = pods
    .filter((pod) => !isWithin(set, ordinalOf(set, pod)))
    .sort((a, b) => (ordinalOf(set, b) ?? 0) - (ordinalOf(set, a) ?? 0));
  const present = members.flatMap(({ pod }) => (pod ? [pod] : []));
  const isParallel = set.spec.podManagementPolicy === 'Parallel';
  const scaling = isParallel ? scaleAll(input, members, surplus) : scaleOne(input, members, surplus);
  const blocked = isParallel ? -1 : members.findIndex(({ pod }) => !pod || !isWell(input, pod));
  const repair = blocked === -1 ? [...present, ...surplus] : present.slice(0, blocked);
  return { ...(scaling ?? updateMembers(input, { present, count })), repair, awaited: members[blocked]?.pod };
}

function isWell({ isLeaving, isAvailable }: PlanInput, pod: Pod): boolean {
  return !isLeaving(pod) && isAvailable(pod);
}

export function isWithin(set: StatefulSet, ordinal: number | undefined): boolean {
  const start = firstOrdinal(set);
  return ordinal !== undefined && ordinal >= start && ordinal < start + (set.spec.replicas ?? 1);
}

interface Member {
  readonly ordinal: number;
  readonly pod: Pod | undefined;
}

/**
 * Plans one scaling step under the OrderedReady policy. Returns undefined if all desired pods are available and there
 * are no surplus pods.
 */
function scaleOne(input: PlanInput, members: readonly Member[], surplus: readonly Pod[]): Plan | undefined {
  const { isLeaving } = input;
  for (const { ordinal, pod } of members) {
    if (!pod) return { ...nothing, create: [ordinal] };
    if (isFinished(pod) && !isLeaving(pod)) return { ...nothing, remove: [pod] };
    if (!isWell(input, pod)) return nothing;
  }
  const [last] = surplus;
  if (!last) return undefined;
  // The surplus pod with the highest ordinal may be deleted if it is available, or if it is the only unavailable
  // surplus pod. Otherwise the scale-down waits for the other unavailable pod.
  const firstUnwell = surplus.findLast((pod) => !isWell(input, pod));
  const mayGo = !isLeaving(last) && (isWell(input, last) || last === firstUnwell);
  return mayGo ? { ...nothing, remove: [last] } : nothing;
}

function scaleAll({ isLeaving }: PlanInput, members: readonly Member[], surplus: readonly Pod[]): Plan | undefined {
  const create = members.filter(({ pod }) => !pod).map(({ ordinal }) => ordinal);
  const finished = members.flatMap(({ pod }) => (pod && isFinished(pod) ? [pod] : []));
  const remove = [...finished, ...surplus].filter((pod) => !isLeaving(pod));
  return create.length + remove.length > 0 ? { create, remove } : undefined;
}

function updateMembers(
  input: PlanInput,
  { present, count }: { readonly present: readonly Pod[]; readonly count: number },
): Plan {
  const { set, updateRevision, isLeaving, isAvailable } = input;
  const { type, rollingUpdate = {} } = set.spec.updateStrategy;
  if (type === 'OnDelete') return nothing;
  const { partition = 0, maxUnavailable = 1 } = rollingUpdate;
  const targets = present.filter((pod) => (ordinalOf(set, pod) ?? 0) - firstOrdinal(set) >= partition).reverse();
  const isOld = (pod: Pod): boolean => revisionOfPod(pod) !== updateRevision && !isLeaving(pod);
  // A percentage is rounded down, as in Kubernetes' controller, although the API reference says that it is rounded up.
  // 50 % of three pods must not allow two to be unavailable.
  const allowed = Math.max(1, scaledValue(maxUnavailable, { total: count, roundUp: false }));
  const away = count - present.filter((pod) => isWell(input, pod)).length;
  let budget = allowed - away;
  // A pod that is already unavailable may always be replaced, because replacing it uses none of the `maxUnavailable`
  // budget.
  return { ...nothing, remove: targets.filter(isOld).filter((pod) => !isAvailable(pod) || budget-- > 0) };
}
