/**
 * Plans the next step of a StatefulSet: a pure function from members and revisions to the pods to create and to remove.
 *
 * With `podManagementPolicy: OrderedReady` there is one step at a time: a member is created when all members before it are available, and
 * the last one is removed first. With `Parallel`, members don't wait for each other. Scaling comes before updating. An update replaces
 * members from the last to the partition, with at most `maxUnavailable` of them missing. Without that field, a member waits only for
 * those after it.
 *
 * Example, three members, a new template, `maxUnavailable: 1`: web-2 is removed; web-2 is created; when it is available, web-1 is removed;
 * …
 */
import { type Pod, type StatefulSet, isFinished, scaledValue } from '@flotilla/api';
import { burstMax } from '../ownership/slow-start.ts';
import { firstOrdinal, ordinalOf, revisionOfPod } from './members.ts';

export interface PlanInput {
  readonly set: StatefulSet;
  readonly pods: readonly Pod[];
  readonly updateRevision: string;
  /** Whether a pod is being deleted, or this term has sent its delete. */
  isLeaving(pod: Pod): boolean;
  isAvailable(pod: Pod): boolean;
}

export interface Plan {
  /** Ordinals, in the order in which to make them. */
  readonly create: readonly number[];
  readonly remove: readonly Pod[];
}

export const nothing: Plan = { create: [], remove: [] };

/** @returns also the pods whose turn it is to get their labels and the owners of their claims corrected. */
export function planNext(input: PlanInput): Plan & { readonly repair: readonly Pod[] } {
  const { set, pods } = input;
  const start = firstOrdinal(set);
  const count = set.spec.replicas ?? 1;
  const byOrdinal = new Map(pods.map((pod) => [ordinalOf(set, pod), pod]));
  // This many ordinals include every gap that can be filled in this step.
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
  return { ...(scaling ?? updateMembers(input, { present, count })), repair };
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

/** @returns undefined when all members are there and available, and no other. */
function scaleOne(input: PlanInput, members: readonly Member[], surplus: readonly Pod[]): Plan | undefined {
  const { isLeaving } = input;
  for (const { ordinal, pod } of members) {
    if (!pod) return { ...nothing, create: [ordinal] };
    if (isFinished(pod) && !isLeaving(pod)) return { ...nothing, remove: [pod] };
    if (!isWell(input, pod)) return nothing;
  }
  const [last] = surplus;
  if (!last) return undefined;
  // The last pod may go if it is available, or if no other surplus pod is unavailable. Otherwise it waits for the other one.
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
  const { partition = 0, maxUnavailable } = rollingUpdate;
  const targets = present.filter((pod) => (ordinalOf(set, pod) ?? 0) - firstOrdinal(set) >= partition).reverse();
  const isOld = (pod: Pod): boolean => revisionOfPod(pod) !== updateRevision && !isLeaving(pod);
  if (maxUnavailable === undefined) {
    const next = targets.find((pod) => isOld(pod) || !isWell(input, pod));
    return next && isOld(next) ? { ...nothing, remove: [next] } : nothing;
  }
  // The controller of Kubernetes rounds down, although its API reference says up. Half of three members must not be two.
  const allowed = Math.max(1, scaledValue(maxUnavailable, { total: count, roundUp: false }));
  const away = count - present.filter((pod) => isWell(input, pod)).length;
  let budget = allowed - away;
  // An unavailable pod may always be replaced: it does not count against `maxUnavailable`.
  return { ...nothing, remove: targets.filter(isOld).filter((pod) => !isAvailable(pod) || budget-- > 0) };
}
