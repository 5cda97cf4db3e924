/**
 * Plans the next step of a DaemonSet: a pure function from nodes and pods to the pods to create and to remove.
 *
 * First, each node that should have a pod gets one, and pods on other nodes are removed. Then pods of the old revision are replaced, as
 * many at a time as the strategy allows: with `maxSurge` the new pod starts before the old one is removed; otherwise up to `maxUnavailable`
 * nodes are without a pod for a while. An old pod that is not available can always be replaced. It counts as unavailable, but needs no room in the surge.
 */
import { type Pod, isFinished } from '@flotilla/api';
import type { Eligibility } from './eligibility.ts';

export interface NodePods {
  readonly node: string;
  readonly eligibility: Eligibility;
  /** The pods that are not being deleted, oldest first. */
  readonly pods: readonly Pod[];
  /** A pod that is being deleted still runs there, and may hold the node's ports and files. */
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
  /** Names of nodes. */
  readonly create: readonly string[];
  readonly remove: readonly Pod[];
}

export function planNext(input: PlanInput): Plan {
  const kept = input.places.map((place) => settle(place, input));
  const base = { create: kept.flatMap(({ create }) => create), remove: kept.flatMap(({ remove }) => remove) };
  // Pods are replaced only when there is nothing else to do.
  if (!input.isRolling || base.create.length + base.remove.length > 0) return base;
  const places = input.places.filter(({ eligibility }) => eligibility.shouldRun || eligibility.mayStay);
  return input.maxSurge > 0 ? surge(input, places) : replace(input, places);
}

/** Each node keeps at most one pod, or an old one and a new one during a surge. */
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
  // A node with a NoSchedule taint would never get the new pod. Its old pod goes when the nodes that should have a pod are served.
  const areServed = !places.filter(isWanted).some(isFree);
  const left = old.filter((place) => !isWanted(place) && (areServed || isFree(place)));
  return { create: create.map(({ node }) => node), remove: left.flatMap(({ pods }) => pods) };
}

function isWanted({ eligibility }: NodePods): boolean {
  return eligibility.shouldRun;
}
