/** The scheduler's cycles and preemption on a node table of its own. A binding or an eviction takes effect at once. */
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
  /** One for each `schedulerName` of the pods. */
  readonly profiles: readonly Profile[];
  readonly randomness: Randomness;
}

export type Outcome =
  | { readonly outcome: 'fits'; readonly node: string }
  | { readonly outcome: 'waits'; readonly why: string }
  /** The pod has lost its node, and no controller replaces it. */
  | { readonly outcome: 'gone' };

export interface Eviction {
  readonly victim: Pod;
  readonly node: string;
  readonly preemptor: Pod;
}

export interface Settled {
  /** Key → the final outcome, for the given pods and for their victims. */
  readonly outcomes: ReadonlyMap<string, Outcome>;
  readonly evictions: readonly Eviction[];
}

/** True for the pods of a DaemonSet and for static pods, which come and go with their node. */
export const belongsToNode = (pod: Pod): boolean => controllerOf(pod)?.kind === 'DaemonSet' || isMirrorPod(pod);

export const byPriority = (a: Pod, b: Pod): number => priorityOf(b) - priorityOf(a);

/** True for the plugins whose rejection may end when further pods are placed. */
export const dependsOnNeighbors = (plugin: string): boolean =>
  plugin === 'InterPodAffinity' || plugin === 'PodTopologySpread';

/** The pod that a controller would create in place of this one. Its ephemeral volumes are new, so they tie it to no node. */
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

  /** Returns a function that runs the filters for the pod on one row. */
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
   * Places pods by priority, with preemption, until nothing changes. The replacements of victims are queued too.
   * @param placed is called after each placement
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
