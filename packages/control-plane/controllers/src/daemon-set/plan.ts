/**
 * Plans the next step for a DaemonSet. The plan is a pure function of the nodes and pods, and lists the pods to create
 * and to delete.
 *
 * First, every node that should have a pod gets one, and pods on other nodes are deleted. Then pods of an old revision
 * are replaced, as many at a time as the update strategy allows. With `maxSurge`, the new pod starts before the old pod
 * is deleted. Otherwise, up to `maxUnavailable` nodes are temporarily without a pod. An old pod that is unavailable can
 * always be replaced: it counts against `maxUnavailable`, but not against `maxSurge`.
 */
import { type Pod, isFinished } from '@flotilla/api';
import type { Eligibility } from './eligibility.ts';

export interface NodePods {
  readonly node: string;
  readonly eligibility: Eligibility;
  /** The DaemonSet's pods on this node that are not terminating, oldest first. */
  readonly pods: readonly Pod[];
  /**
   * True if a terminating pod of the DaemonSet is still running on the node, where it may hold host ports and files.
   */
  readonly isVacating?: boolean;
}

export interface PlanInput {
  readonly places: readonly NodePods[];
  readonly maxSurge: number;
  readonly maxUnavailable: number;
  readonly isRolling: boolean;
  isUpdated(pod: Pod): boolean;
  isAvailable(pod: Pod): boolean;
}

export interface Plan {
  /** The names of the nodes on which to create a pod. */
  readonly create: readonly string[];
  readonly remove: readonly Pod[];
}

export function planNext(input: PlanInput): Plan {
  const kept = input.places.map((place) => settle(place, input));
  const base = { create: kept.flatMap(({ create }) => create), remove: kept.flatMap(({ remove }) => remove) };
  // The rolling update proceeds only when no pod is missing and none is surplus.
  if (!input.isRolling || base.create.length + base.remove.length > 0) return base;
  const places = input.places.filter(({ eligibility }) => eligibility.shouldRun || eligibility.mayStay);
  return input.maxSurge > 0 ? surge(input, places) : replace(input, places);
}

/**
 * Plans the creations and deletions that leave a node with at most one pod, or with one old and one new pod during a
 * surge update.
 */
function settle(
  { node, eligibility, pods, isVacating = false }: NodePods,
  { isUpdated, isAvailable, maxSurge, isRolling }: PlanInput,
): Plan {
  if (!eligibility.mayStay) return { create: [], remove: pods };
  const ended = pods.filter(isFinished);
  const running = pods.filter((pod) => !isFinished(pod));
  if (ended.length > 0) return { create: [], remove: ended };
  const maySurge = isRolling && maxSurge > 0;
  const hasRoom = maySurge || !isVacating;
  if (running.length === 0) return { create: eligibility.shouldRun && hasRoom ? [node] : [], remove: [] };
  if (!maySurge) return { create: [], remove: running.slice(1) };
  const [oldest, ...olds] = running.filter((pod) => !isUpdated(pod));
  const [newest, ...news] = running.filter(isUpdated);
  const isReplaced = oldest !== undefined && newest !== undefined && isAvailable(newest);
  return { create: [], remove: [...(isReplaced ? [oldest] : []), ...olds, ...news] };
}

function replace({ isUpdated, isAvailable, maxUnavailable }: PlanInput, places: readonly NodePods[]): Plan {
  const running = places.flatMap(({ pods }) => pods.slice(0, 1));
  const absent = places.filter(({ pods, eligibility }) => pods.length === 0 && eligibility.shouldRun).length;
  let budget = maxUnavailable - absent - running.filter((pod) => !isAvailable(pod)).length;
  const old = running.filter((pod) => !isUpdated(pod));
  const free = old.filter((pod) => !isAvailable(pod));
  return { create: [], remove: [...free, ...old.filter((pod) => isAvailable(pod) && budget-- > 0)] };
}

function surge({ isUpdated, isAvailable, maxSurge }: PlanInput, places: readonly NodePods[]): Plan {
  const underWay = places.filter(({ pods }) => pods.length > 1).length;
  const old = places.filter(({ pods }) => pods.length === 1 && pods.every((pod) => !isUpdated(pod)));
  const isFree = ({ pods }: NodePods): boolean => pods.every((pod) => !isAvailable(pod));
  let budget = maxSurge - underWay;
  const create = old.filter(isWanted).filter((place) => isFree(place) || budget-- > 0);
  // A node with a NoSchedule taint never gets a new pod. Its old pod is deleted once every node that should run a pod
  // has an available pod, or earlier if the old pod is itself unavailable.
  const areServed = !places.filter(isWanted).some(isFree);
  const left = old.filter((place) => !isWanted(place) && (areServed || isFree(place)));
  return { create: create.map(({ node }) => node), remove: left.flatMap(({ pods }) => pods) };
}

function isWanted({ eligibility }: NodePods): boolean {
  return eligibility.shouldRun;
}
