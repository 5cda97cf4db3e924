/**
 * The steps of a pod on a node. A pod goes one way, and a step may be left out:
 *
 *     new → running → ending → ended
 *
 * The wish of the API server is another question: a pod that ended may be wanted for days, for people to look at.
 */
import type { Pod } from '@flotilla/api';
import type { PodEnd } from './pod-end.ts';
import type { PodFailure } from './surroundings.ts';

export type PodState =
  /** The node has not said yet whether it takes the pod. */
  | { readonly name: 'new' }
  /** Containers are started and restarted as the pod says. */
  | { readonly name: 'running' }
  /** Nothing is started any more, and what runs is stopped. `failure`: the kubelet itself gave the pod up. */
  | { readonly name: 'ending'; readonly failure: PodFailure | undefined; readonly end: PodEnd }
  /** Nothing runs, and the last status was reported. */
  | { readonly name: 'ended' };

/** `run`: the pod is to be here. `remove`: it is to end, and its kubelet deletes it then. `forget`: the API server has it no more. */
export type PodWish = 'run' | 'remove' | 'forget';

export function wishOf({ metadata }: Pod): PodWish {
  return metadata.deletionTimestamp === undefined ? 'run' : 'remove';
}
