/**
 * The DefaultPreemption plugin evicts lower-priority pods to free capacity for a pod that fits on no node. Among the
 * nodes where preemption would help, it picks the one where the evictions are least disruptive. For a PodGroup, it
 * evicts pods only if the whole group then fits.
 */
import { type Pod, isTerminating, podDisruptionBudgets, userPriorityMax } from '@flotilla/api';
import { countedReasons } from '../../framework/diagnosis.ts';
import { priorityOf } from '../../framework/nominations.ts';
import type {
  GroupPostFilterResult,
  Plugin,
  PluginContext,
  UnschedulableGroup,
  UnschedulablePod,
} from '../../framework/plugin.ts';
import type { PluginRejection } from '../../framework/rejection.ts';
import type { NodeTable, Place } from '../../nodes/node-table.ts';
import { Evictions } from './evictions.ts';
import { findGroupVictims } from './group-victims.ts';
import { type Candidate, bestCandidate, candidateFinder } from './candidate.ts';

export interface DefaultPreemptionArgs {
  /**
   * The number of candidate nodes after which the search may stop, as a percentage of the nodes searched. Default: 10.
   */
  readonly minCandidateNodesPercentage?: number | undefined;
  /** The minimum number of candidate nodes to find before the search may stop. Default: 100. */
  readonly minCandidateNodesAbsolute?: number | undefined;
  /**
   * The priority at or above which a pod can be preempted only by system-critical pods. Google's Borg protects its
   * production workloads in a similar way. kube-scheduler does not have this option. Default: no such protection.
   */
  readonly productionPriority?: number | undefined;
}

const notHelpful: PluginRejection = {
  plugin: 'DefaultPreemption',
  rejection: { reasons: ['Preemption is not helpful for scheduling'], resolvable: false },
};

const waitingForVictims = 'waiting for pods of lower priority to end.';

const helpless = (message: string, keepNomination = false) => ({
  outcome: 'helpless' as const,
  message: `preemption: ${message}`,
  keepNomination,
});

/**
 * Returns true if earlier victims are still terminating on the pod's nominated node. The pod does not preempt more pods
 * until they have been deleted.
 */
function hasTerminatingVictims(
  { pod, nodes, diagnosis, promisedNode }: UnschedulablePod,
  isEnding: (victim: Pod) => boolean,
): boolean {
  const row = nodes.rowOf(promisedNode ?? '');
  if (row === undefined || diagnosis.rejections[row]?.rejection.resolvable === false) return false;
  return [...nodes.podsOn(row)].some((place) => isEnding(place.pod) && priorityOf(place.pod) < priorityOf(pod));
}

/** Returns the function that evicts the victims. It names their nodes now, because the node table changes. */
function evictionOf(evictions: Evictions, victims: readonly Place[], preemptor: Pod, nodes: NodeTable) {
  const all = victims.map(({ pod, row }) => ({
    pod,
    message: `Preempted by pod ${preemptor.metadata.uid} on node ${nodes.nameOf(row)}`,
  }));
  return (signal: AbortSignal) => evictions.evict(all, preemptor.spec.schedulerName, signal);
}

export function defaultPreemption(
  context: PluginContext,
  {
    minCandidateNodesPercentage = 10,
    minCandidateNodesAbsolute = 100,
    productionPriority = Infinity,
  }: DefaultPreemptionArgs = {},
): Plugin {
  const wantedCandidates = (nodes: number): number =>
    Math.max(Math.trunc((nodes * minCandidateNodesPercentage) / 100), minCandidateNodesAbsolute);

  const evictions = new Evictions(context);
  const isEnding = (pod: Pod): boolean => evictions.isEnding(pod);
  const victimsBelow = (priority: number): number =>
    priority > userPriorityMax ? priority : Math.min(priority, productionPriority);

  const preemptForGroup = (unschedulable: UnschedulableGroup): GroupPostFilterResult => {
    const { demand, nodes, promisedNodes } = unschedulable;
    const { priority = 0 } = demand.group.spec;
    const evicts = demand.pods.every(({ spec }) => spec.preemptionPolicy !== 'Never');
    if (!evicts && !demand.group.spec.schedulingPolicy.gang)
      return helpless('not eligible due to preemptionPolicy=Never.');
    const near = [...promisedNodes].flatMap((node) => nodes.rowOf(node) ?? []).flatMap((row) => [...nodes.podsOn(row)]);
    if (near.some(({ pod }) => isEnding(pod) && priorityOf(pod) < priority)) return helpless(waitingForVictims, true);
    const budgets = context.cache(podDisruptionBudgets).list();
    const isLeaving = (pod: Pod): boolean => isEnding(pod) || isTerminating(pod);
    const found = findGroupVictims(unschedulable, {
      budgets,
      below: evicts ? victimsBelow(priority) : priority,
      isLeaving,
    });
    if (!found) return helpless('the group would not fit without the pods of lower priority.');
    // A gang that must not evict is nominated all the same. Otherwise small pods would take each bit of capacity that
    // becomes free, and the gang would never fit.
    const victims = evicts ? found.victims : [];
    return {
      outcome: 'nominate',
      places: found.places,
      victims,
      message: `preemption: ${waitingForVictims}`,
      freeCapacity: evictionOf(evictions, victims, demand.pods[0] as Pod, nodes),
    };
  };

  /**
   * Searches for candidate nodes, starting at a random node. Stops early once there are enough candidates and at least
   * one of them violates no PodDisruptionBudget.
   */
  const search = (unschedulable: UnschedulablePod, rows: readonly number[]) => {
    const budgets = context.cache(podDisruptionBudgets).list();
    const below = victimsBelow(priorityOf(unschedulable.pod));
    const findOn = candidateFinder(unschedulable, { budgets, below });
    const candidates: Candidate[] = [];
    const rejections: PluginRejection[] = [];
    let hasHarmless = false;
    const start = Math.floor(context.randomness.next() * rows.length);
    for (let i = 0; i < rows.length; i++) {
      const found = findOn(rows[(start + i) % rows.length] ?? -1);
      if (!('victims' in found)) {
        rejections.push(found);
        continue;
      }
      candidates.push(found);
      hasHarmless ||= found.violations === 0;
      if (hasHarmless && candidates.length >= wantedCandidates(rows.length)) break;
    }
    return { candidates, rejections };
  };

  return {
    name: 'DefaultPreemption',
    resume: (nodes, signal) => evictions.resume(nodes, signal),
    podGroupPostFilter: preemptForGroup,
    postFilter(unschedulable) {
      const { pod, nodes, diagnosis } = unschedulable;
      if (pod.spec.preemptionPolicy === 'Never') return helpless('not eligible due to preemptionPolicy=Never.');
      if (hasTerminatingVictims(unschedulable, isEnding)) {
        return helpless('not eligible due to a terminating pod on the nominated node.', true);
      }
      const rows: number[] = [];
      diagnosis.rejections.forEach((one, row) => one?.rejection.resolvable === true && rows.push(row));
      const { candidates, rejections } = search(unschedulable, rows);
      const best = bestCandidate(candidates);
      if (!best) {
        const others = Array.from({ length: nodes.nodeCount - rows.length }, () => notHelpful);
        return helpless(countedReasons(nodes.nodeCount, [...rejections, ...others]));
      }
      const node = nodes.nameOf(best.row);
      return {
        outcome: 'nominate',
        node,
        victims: best.victims.map((victim) => victim.pod),
        freeCapacity: evictionOf(evictions, best.victims, pod, nodes),
      };
    },
  };
}
