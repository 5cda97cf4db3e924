/**
 * The DefaultPreemption plugin evicts lower-priority pods to free capacity for a pod that fits on no node. Among the
 * nodes where preemption would help, it picks the one where the evictions are least disruptive.
 */
import { type Pod, podDisruptionBudgets, pods, timestamp, userPriorityMax } from '@flotilla/api';
import { isConflict, isNotFound, keyOf } from '@flotilla/api-client';
import { countedReasons } from '../../framework/diagnosis.ts';
import { priorityOf } from '../../framework/nominations.ts';
import type { Placement, Plugin, PluginContext, PostFilterResult, UnschedulablePod } from '../../framework/plugin.ts';
import type { PluginRejection } from '../../framework/rejection.ts';
import { isPreempted, preemptedCondition } from '../../nodes/preempted.ts';
import { type Candidate, bestCandidate, candidateOn } from './candidate.ts';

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

const helpless = (message: string, keepNomination = false): PostFilterResult => ({
  outcome: 'helpless',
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

  /**
   * The victims, by UID, that the cache does not show as terminating or gone yet. The cache can lag behind the answer to
   * a deletion, and a preemptor that is retried meanwhile would give up its node and evict other pods.
   */
  const evicting = new Map<string | undefined, Pod>();
  const isEnding = (victim: Pod): boolean => isPreempted(victim) || evicting.has(victim.metadata.uid);
  const forgetSeenEvictions = (): void => {
    for (const [uid, victim] of evicting) {
      const cached = context.cache(pods).get(keyOf(victim));
      if (!cached || cached.metadata.uid !== uid || isPreempted(cached)) evicting.delete(uid);
    }
  };
  const end = async (victim: Pod, preemptor: Placement, signal: AbortSignal): Promise<void> => {
    evicting.set(victim.metadata.uid, victim);
    try {
      await evict(victim, preemptor, context, signal);
    } catch (error) {
      evicting.delete(victim.metadata.uid);
      throw error;
    }
    forgetSeenEvictions();
  };

  /**
   * Searches for candidate nodes, starting at a random node. Stops early once there are enough candidates and at least
   * one of them violates no PodDisruptionBudget.
   */
  const search = (unschedulable: UnschedulablePod, rows: readonly number[]) => {
    const budgets = context.cache(podDisruptionBudgets).list();
    const priority = priorityOf(unschedulable.pod);
    const below = priority > userPriorityMax ? priority : Math.min(priority, productionPriority);
    const candidates: Candidate[] = [];
    const rejections: PluginRejection[] = [];
    let hasHarmless = false;
    const start = Math.floor(context.randomness.next() * rows.length);
    for (let i = 0; i < rows.length; i++) {
      const found = candidateOn(rows[(start + i) % rows.length] ?? -1, unschedulable, { budgets, below });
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
    postFilter(unschedulable) {
      const { pod, nodes, diagnosis } = unschedulable;
      if (pod.spec.preemptionPolicy === 'Never') return helpless('not eligible due to preemptionPolicy=Never.');
      if (hasTerminatingVictims(unschedulable, isEnding)) {
        return helpless('not eligible due to a terminating pod on the nominated node.', true);
      }
      const rows = [...nodes.rows()].filter((row) => diagnosis.rejections[row]?.rejection.resolvable === true);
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
        async freeCapacity(signal) {
          await Promise.all(best.victims.map((victim) => end(victim.pod, { pod, node }, signal)));
        },
      };
    },
  };
}

/** Deletes a victim, and records the reason in a pod condition and an Event. */
async function evict(
  victim: Pod,
  { pod: preemptor, node }: Placement,
  { client, recorder, clock }: PluginContext,
  signal: AbortSignal,
): Promise<void> {
  const { namespace, name, uid } = victim.metadata;
  const resource = client.resource(pods);
  const condition = {
    ...preemptedCondition,
    message: `${preemptor.spec.schedulerName}: preempting to accommodate a higher priority pod`,
    lastTransitionTime: timestamp(clock.wallMs()),
  };
  const patch = {
    type: 'application/strategic-merge-patch+json',
    body: { metadata: { uid }, status: { conditions: [condition] } },
  } as const;
  try {
    await resource.patch({ namespace, name }, patch, { subresource: 'status', signal });
    await resource.delete({ namespace, name }, { preconditions: { uid } }, { signal });
  } catch (error) {
    // There is nothing to evict if the victim was already deleted, or was replaced by another pod with the same name.
    if (isNotFound(error) || isConflict(error)) return;
    throw error;
  }
  recorder.record(victim, {
    type: 'Normal',
    reason: 'Preempted',
    message: `Preempted by pod ${preemptor.metadata.uid} on node ${node}`,
  });
}
