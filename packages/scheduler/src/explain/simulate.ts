/**
 * Answers "would these pods fit, and how many more?" by placing the pods in a node table that only the simulation uses.
 */
import type { PersistentVolumeClaim, Pod } from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import { type Randomness, assert } from '@flotilla/base';
import type { Profile } from '../framework/profile.ts';
import { SchedulingCycles } from '../framework/scheduling-cycle.ts';
import { nearestMiss } from './nearest-miss.ts';
import { SimulatedVolumes } from './simulated-volumes.ts';
import { type ClusterSnapshot, nominationsOf, tableOf } from './snapshot.ts';

export type SimulatedPod =
  | { readonly pod: string; readonly outcome: 'fits'; readonly node: string }
  | { readonly pod: string; readonly outcome: 'waits'; readonly why: string };

export interface Simulation {
  readonly pods: readonly SimulatedPod[];
  /** How many more pods fit after all of these; at most `most`. */
  readonly more: number;
}

/** A pod, and the claims that are created with it. */
export interface ComingPod {
  readonly pod: Pod;
  readonly claims: readonly PersistentVolumeClaim[];
}

export interface SimulationInput {
  /** The cluster that the profile's plugins read. The simulation adds claims and volumes to it. */
  readonly snapshot: ClusterSnapshot;
  /** Claims that are created before the pods. */
  readonly claims: readonly PersistentVolumeClaim[];
  readonly pods: readonly ComingPod[];
  /** Creates the additional pods to count, numbered from 0; undefined to count none. */
  readonly further: ((index: number) => ComingPod) | undefined;
  /** One for each `schedulerName` of the pods. */
  readonly profiles: readonly Profile[];
  readonly randomness: Randomness;
  /** The upper limit of the count. */
  readonly most: number;
}

export function simulate({ snapshot, claims, pods, further, profiles, randomness, most }: SimulationInput): Simulation {
  const nodes = tableOf(snapshot);
  const volumes = new SimulatedVolumes(snapshot);
  const nominations = nominationsOf(snapshot);
  const cyclesOf = new Map(
    profiles.map((profile) => [
      profile.schedulerName,
      new SchedulingCycles({ nodes, profile, nominations, randomness }),
    ]),
  );
  const place = ({ pod, claims: own }: ComingPod): SimulatedPod => {
    const key = keyOf(pod);
    // The pod takes the place of one with the same name.
    nodes.removePod(key);
    nominations.remove(key);
    for (const claim of own) volumes.addClaim(claim);
    const result = cyclesOf.get(pod.spec.schedulerName ?? '')?.run(pod);
    assert(result !== undefined, 'a simulation has a profile for each of its pods');
    if (result.outcome === 'fits') {
      nodes.putPod(key, pod, result.node);
      volumes.placed(pod, nodes.node(nodes.rowOf(result.node) ?? -1));
      return { pod: key, outcome: 'fits', node: result.node };
    }
    const hint = nearestMiss(pod, nodes, result.diagnosis) ?? '';
    return { pod: key, outcome: 'waits', why: `${result.diagnosis.message} ${hint}`.trim() };
  };
  for (const claim of claims) volumes.addClaim(claim);
  const placed = pods.map(place);
  let more = 0;
  while (more < most && further && place(further(more)).outcome === 'fits') more++;
  return { pods: placed, more };
}
