/**
 * Runs the real scheduling cycle and preemption on a separate, in-memory node table. Bindings and evictions take effect
 * immediately.
 */
import { type Pod, controllerOf, isMirrorPod } from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import type { Randomness } from '@flotilla/base';
import { nearestMiss } from '../explain/nearest-miss.ts';
import { profileFor } from '../explain/profiles.ts';
import { Nominations, priorityOf } from '../framework/nominations.ts';
import type { Profile } from '../framework/profile.ts';
import type { Diagnosis, PluginRejection } from '../framework/rejection.ts';
import { type CycleResult, SchedulingCycles } from '../framework/scheduling-cycle.ts';
import { leanPod } from '../nodes/lean-pod.ts';
import type { NodeTable } from '../nodes/node-table.ts';

export interface SchedulerSetup {
  /** The scheduler profiles. There must be one for each `schedulerName` that the pods use. */
  readonly profiles: readonly Profile[];
  readonly randomness: Randomness;
}

export type Outcome =
  | { readonly outcome: 'fits'; readonly node: string }
  | { readonly outcome: 'waits'; readonly why: string }
  /** The pod was evicted, and has no controller that would recreate it. */
  | { readonly outcome: 'gone' };

export interface Eviction {
  readonly victim: Pod;
  readonly node: string;
  readonly preemptor: Pod;
}

export interface Settled {
  /** The final outcome of each given pod and of each preemption victim, keyed by `namespace/name`. */
  readonly outcomes: ReadonlyMap<string, Outcome>;
  readonly evictions: readonly Eviction[];
}

/**
 * Returns true for DaemonSet pods and static pods, which are tied to their node and are never rescheduled elsewhere.
 */
export const belongsToNode = (pod: Pod): boolean => controllerOf(pod)?.kind === 'DaemonSet' || isMirrorPod(pod);

export const byPriority = (a: Pod, b: Pod): number => priorityOf(b) - priorityOf(a);

/** Returns true if a pod that this plugin rejected may become schedulable when other pods are placed. */
export const dependsOnNeighbors = (plugin: string): boolean =>
  plugin === 'InterPodAffinity' || plugin === 'PodTopologySpread';

/**
 * Builds the pod that a controller would create to replace `pod`. Its ephemeral volumes are dropped, because the
 * replacement would get new ones that are not tied to any node.
 */
export function buildReplacementPod(pod: Pod): Pod {
  const { nodeName: _node, volumes = [], ...spec } = pod.spec;
  return leanPod({ ...pod, spec: { ...spec, volumes: volumes.filter(({ ephemeral }) => !ephemeral) } });
}

export class SimulatedScheduler {
  readonly nodes: NodeTable;
  readonly #profiles: readonly (Profile & { readonly cycles: SchedulingCycles })[];

  constructor(nodes: NodeTable, { profiles, randomness }: SchedulerSetup, nominations = new Nominations()) {
    this.nodes = nodes;
    this.#profiles = profiles.map((profile) => ({
      ...profile,
      cycles: new SchedulingCycles({ nodes, profile, nominations, randomness }),
    }));
  }

  /** Returns a function that runs the filters for the pod on one node, given by its node table row. */
  checkFor(pod: Pod): (row: number) => PluginRejection | undefined {
    return profileFor(pod, this.#profiles).cycles.checkFor(pod);
  }

  /** Places the pod on the best node, without preemption. */
  place(pod: Pod): CycleResult {
    const result = profileFor(pod, this.#profiles).cycles.run(pod);
    if (result.outcome === 'fits') this.nodes.putPod(keyOf(pod), pod, result.node);
    return result;
  }

  /**
   * Schedules pods in priority order, with preemption, until no more pods can be placed. The replacements for preempted
   * pods are scheduled too.
   * @param placed called after each pod is placed
   */
  settle(pods: readonly Pod[], placed?: (pod: Pod, node: string) => void): Settled {
    const outcomes = new Map<string, Outcome>();
    const evictions: Eviction[] = [];
    for (let queue = pods, hasChanged = true; hasChanged;) {
      const next: Pod[] = [];
      hasChanged = false;
      for (const pod of queue.toSorted(byPriority)) {
        const { outcome, victims } = this.#placeOrPreempt(pod);
        outcomes.set(keyOf(pod), outcome);
        if (outcome.outcome !== 'fits') {
          next.push(pod);
          continue;
        }
        hasChanged = true;
        placed?.(pod, outcome.node);
        for (const victim of victims) {
          evictions.push({ victim, node: outcome.node, preemptor: pod });
          if (controllerOf(victim)) next.push(buildReplacementPod(victim));
          else outcomes.set(keyOf(victim), { outcome: 'gone' });
        }
      }
      queue = next;
    }
    return { outcomes, evictions };
  }

  #placeOrPreempt(pod: Pod): { readonly outcome: Outcome; readonly victims: readonly Pod[] } {
    const result = this.place(pod);
    if (result.outcome === 'fits') return { outcome: result, victims: [] };
    const { diagnosis } = result;
    const preemption = this.#preempt(pod, diagnosis);
    if (!preemption) {
      const why = `${diagnosis.message} ${nearestMiss(pod, this.nodes, diagnosis) ?? ''}`.trim();
      return { outcome: { outcome: 'waits', why }, victims: [] };
    }
    const { node, victims } = preemption;
    for (const victim of victims) this.nodes.removePod(keyOf(victim));
    this.nodes.putPod(keyOf(pod), pod, node);
    return { outcome: { outcome: 'fits', node }, victims };
  }

  #preempt(pod: Pod, diagnosis: Diagnosis): { readonly node: string; readonly victims: readonly Pod[] } | undefined {
    const input = { pod, nodes: this.nodes, diagnosis, promisedNode: undefined, check: this.checkFor(pod) };
    for (const { plugin } of profileFor(pod, this.#profiles).plugins) {
      const result = plugin.postFilter?.(input);
      if (result?.outcome === 'nominate') return result;
    }
    return undefined;
  }
}
