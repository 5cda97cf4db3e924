/**
 * Runs the real scheduling cycle and preemption on a separate, in-memory node table. Bindings and evictions take effect
 * immediately.
 */
import { type Pod, controllerOf, isMirrorPod } from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import type { Randomness } from '@flotilla/base';
import { nearestMiss } from '../framework/nearest-miss.ts';
import { describeLackOfPods, describeMiss } from '../explain/explain-group.ts';
import type { ClusterSnapshot } from '../explain/snapshot.ts';
import { GroupCycle, type GroupDemand } from '../framework/group-cycle.ts';
import { profileFor } from '../explain/profiles.ts';
import { Nominations, priorityOf } from '../framework/nominations.ts';
import { type Profile, gateOf } from '../framework/profile.ts';
import type { Diagnosis, PluginRejection } from '../framework/rejection.ts';
import { SchedulingCycles } from '../framework/scheduling-cycle.ts';
import { leanPod } from '../nodes/lean-pod.ts';
import type { NodeTable, Place } from '../nodes/node-table.ts';

export interface SchedulerSetup {
  /** The scheduler profiles. There must be one for each `schedulerName` that the pods use. */
  readonly profiles: readonly Profile[];
  readonly randomness: Randomness;
  /** The cluster, for its devices and PodGroups. */
  readonly snapshot?: ClusterSnapshot;
}

export type Outcome =
  | { readonly outcome: 'fits'; readonly node: string }
  | { readonly outcome: 'waits'; readonly why: string }
  /** The pod was evicted, and has no controller that would recreate it. */
  | { readonly outcome: 'gone' };

export interface Eviction {
  readonly victim: Place;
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

/** The outcome for pods that were scheduled together. */
export interface Step {
  readonly places: readonly Place[];
  readonly victims: readonly Place[];
  /** Why the other pods wait. */
  readonly why: string;
  readonly rejectedBy: ReadonlySet<string>;
}

const placed = (places: readonly Place[], victims: readonly Place[] = []): Step => ({
  places,
  victims,
  why: '',
  rejectedBy: new Set(),
});

export class SimulatedScheduler {
  readonly nodes: NodeTable;
  readonly #profiles: readonly (Profile & { readonly cycles: SchedulingCycles; readonly groupCycle: GroupCycle })[];

  constructor(nodes: NodeTable, { profiles, randomness }: SchedulerSetup, nominations = new Nominations()) {
    this.nodes = nodes;
    this.#profiles = profiles.map((profile) => {
      const cycles = new SchedulingCycles({ nodes, profile, nominations, randomness });
      return { ...profile, cycles, groupCycle: new GroupCycle({ nodes, profile, nominations, cycles }) };
    });
  }

  /** Returns a function that runs the filters for the pod on one node, given by its node table row. */
  checkFor(pod: Pod): (row: number) => PluginRejection | undefined {
    return profileFor(pod, this.#profiles).cycles.checkFor(pod);
  }

  /** Returns why the scheduler would not even attempt the pod, if it would not. */
  gateOf(pod: Pod): string | undefined {
    return gateOf(pod, profileFor(pod, this.#profiles));
  }

  /** Places the pod on a node where it fits. */
  put(pod: Pod, row: number): Place {
    this.nodes.removePod(keyOf(pod));
    const place = profileFor(pod, this.#profiles).cycles.placeOn(pod, row);
    this.nodes.add(place);
    return place;
  }

  /** Splits pods into those that are scheduled together: the pods of each PodGroup that lacks some, and single pods. */
  batches(pods: readonly Pod[]): readonly (readonly Pod[])[] {
    const batches = new Map<object, Pod[]>();
    for (const pod of pods) {
      const key = this.#demandFor([pod])?.group ?? pod;
      if (!batches.get(key)?.push(pod)) batches.set(key, [pod]);
    }
    return [...batches.values()];
  }

  /** Places one of the `batches` on the best nodes. With `preempts`, it evicts pods if that helps. */
  step(batch: readonly Pod[], { preempts }: { readonly preempts: boolean }): Step {
    const demand = this.#demandFor(batch);
    return demand ? this.#placeGroup(demand, preempts) : this.#placePod(batch[0] as Pod, preempts);
  }

  /**
   * Schedules pods in priority order, with preemption, until no more pods can be placed. The replacements for preempted
   * pods are scheduled too.
   * @param onPlaced called after each pod is placed
   */
  settle(pods: readonly Pod[], onPlaced?: (pod: Pod, node: string) => void): Settled {
    const outcomes = new Map<string, Outcome>();
    const evictions: Eviction[] = [];
    for (let queue = pods, hasChanged = true; hasChanged;) {
      const next: Pod[] = [];
      hasChanged = false;
      for (const batch of this.batches(queue.toSorted(byPriority))) {
        const { places, victims, why } = this.step(batch, { preempts: true });
        for (const pod of batch) outcomes.set(keyOf(pod), { outcome: 'waits', why });
        for (const { key, pod, row } of places) {
          outcomes.set(key, { outcome: 'fits', node: this.nodes.nameOf(row) });
          onPlaced?.(pod, this.nodes.nameOf(row));
          hasChanged = true;
        }
        for (const pod of batch) if (outcomes.get(keyOf(pod))?.outcome === 'waits') next.push(pod);
        for (const victim of victims) {
          evictions.push({ victim, node: this.nodes.nameOf(victim.row), preemptor: batch[0] as Pod });
          if (controllerOf(victim.pod)) next.push(buildReplacementPod(victim.pod));
          else outcomes.set(victim.key, { outcome: 'gone' });
        }
      }
      queue = next;
    }
    return { outcomes, evictions };
  }

  #demandFor(pods: readonly Pod[]): GroupDemand | undefined {
    const [first] = pods;
    const group = first && this.nodes.groups.of(first);
    if (!first || !group) return undefined;
    const { groupCycle } = profileFor(first, this.#profiles);
    const needed = groupCycle.isEnabled ? groupCycle.needed(group, first, pods.length) : 0;
    return needed > 0 ? { group, pods, needed } : undefined;
  }

  #placeGroup(demand: GroupDemand, preempts: boolean): Step {
    if (demand.pods.length < demand.needed) return { ...placed([]), why: describeLackOfPods(demand) };
    const { groupCycle } = profileFor(demand.pods[0] as Pod, this.#profiles);
    const result = groupCycle.place(demand);
    if (result.fits) {
      // The simulation accounts for volumes by itself.
      for (const place of result.places) groupCycle.reservations.unreserve(groupCycle.placementOf(place));
      return placed(result.places);
    }
    const mayEvict = preempts && demand.pods.every(({ spec }) => spec.preemptionPolicy !== 'Never');
    const preemption = mayEvict ? groupCycle.postFilter(demand, result) : undefined;
    if (preemption?.outcome === 'nominate') {
      for (const victim of preemption.victims) this.nodes.remove(victim);
      for (const place of preemption.places) this.nodes.add(place);
      return placed(preemption.places, preemption.victims);
    }
    const { message, hint = '' } = describeMiss(demand, result);
    return {
      ...placed([]),
      why: `${message} ${hint}`.trim(),
      rejectedBy: result.miss?.diagnosis.rejectedBy ?? new Set(),
    };
  }

  #placePod(pod: Pod, preempts: boolean): Step {
    const { nodes } = this;
    const result = profileFor(pod, this.#profiles).cycles.run(pod);
    if (result.outcome === 'fits') return placed([this.put(pod, nodes.rowOf(result.node) ?? -1)]);
    const { diagnosis } = result;
    const preemption = preempts ? this.#preempt(pod, diagnosis) : undefined;
    if (!preemption) {
      const hint = preempts ? nearestMiss(pod, nodes, diagnosis) : undefined;
      return { ...placed([]), why: `${diagnosis.message} ${hint ?? ''}`.trim(), rejectedBy: diagnosis.rejectedBy };
    }
    const victims = preemption.victims.flatMap((victim) => nodes.place(keyOf(victim)) ?? []);
    for (const victim of victims) nodes.remove(victim);
    return placed([this.put(pod, nodes.rowOf(preemption.node) ?? -1)], victims);
  }

  #preempt(pod: Pod, diagnosis: Diagnosis): { readonly node: string; readonly victims: readonly Pod[] } | undefined {
    const { cycles, plugins } = profileFor(pod, this.#profiles);
    const input = { ...cycles.unschedulable(pod, diagnosis), promisedNode: undefined };
    for (const { plugin } of plugins) {
      const result = plugin.postFilter?.(input);
      if (result?.outcome === 'nominate') return result;
    }
    return undefined;
  }
}
