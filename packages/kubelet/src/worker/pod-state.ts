/**
 * The states of a pod on a node. A pod only moves forward, and may skip a state:
 *
 *     new → running → ending → ended
 *
 * Whether the API server still has the pod is a separate question: an ended pod may stay there for days, for
 * inspection.
 */
import type { Pod } from '@flotilla/api';
import type { PodEnd } from './pod-termination.ts';
import type { PodFailure } from './surroundings.ts';

export type PodState =
  /** The node has not yet admitted or refused the pod. */
  | { readonly name: 'new' }
  /** Containers are started and restarted as the pod says. */
  | { readonly name: 'running' }
  /** Nothing is started any more, and what runs is stopped. `failure`: the kubelet itself gave the pod up. */
  | { readonly name: 'ending'; readonly failure: PodFailure | undefined; readonly end: PodEnd }
  /** Nothing runs, and the last status was reported. */
  | { readonly name: 'ended' };

/**
 * `run`: the pod should be on this node. `remove`: it should end, and the kubelet then deletes it. `forget`: the API
 * server no longer has it.
 */
export type PodWish = 'run' | 'remove' | 'forget';

export function wishOf({ metadata }: Pod): PodWish {
  return metadata.deletionTimestamp === undefined ? 'run' : 'remove';
}
