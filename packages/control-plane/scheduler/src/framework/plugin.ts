/**
 * The extension points, in the order in which a pod passes them. A plugin implements those that it needs:
 *
 *   preEnqueue → queueSort → preFilter → filter → postFilter (nothing fits) → preScore → score → normalizeScore
 *   → reserve → permit → preBind → bind → postBind
 *
 * Up to `reserve` everything is synchronous and sees one unchanging node table: a scheduling cycle never awaits. From `permit`
 * on a pod's binding cycle runs beside other pods' scheduling.
 *
 * A plugin with a `signature` judges each node by itself, from that node and its pods alone. Its answers for a node are kept
 * until the node changes, and serve all pods with the same signature. A plugin without one is asked anew in every cycle, about
 * as many nodes as it takes to find a best one.
 */
import type { KubeObject, Pod, StringMap } from '@flotilla/api';
import type { ApiClient, EventRecorder, Indexer, ReadonlyIndexer, ResourceType } from '@flotilla/api-client';
import type { Clock, Logger, Randomness } from '@flotilla/base';
import type { NodeTable } from '../nodes/node-table.ts';
import type { EventsOfInterest } from './cluster-event.ts';
import type { Diagnosis, PluginRejection, Rejection } from './rejection.ts';

/** A pod as the queue holds it. */
export interface QueuedPod {
  readonly pod: Pod;
  /** The time when it was first queued, monotonic milliseconds. */
  readonly queuedMs: number;
  /** Number of scheduling attempts. */
  readonly attempts: number;
}

/** The result of preFilter: nothing to check, the state for `filter`, or that no node is feasible. */
export type PreFilterResult<S> =
  | { readonly outcome: 'skip' }
  /** `rows`: the only nodes that may fit, if the plugin knows them already. */
  | { readonly outcome: 'filter'; readonly state: S; readonly rows?: readonly number[] }
  | { readonly outcome: 'reject'; readonly rejection: Rejection };

export type PreScoreResult<S> = { readonly outcome: 'skip' } | { readonly outcome: 'score'; readonly state: S };

/** The input of postFilter: a pod that fits on no node. */
export interface UnschedulablePod {
  readonly pod: Pod;
  readonly nodes: NodeTable;
  readonly diagnosis: Diagnosis;
  /** The node that an earlier postFilter nominated for the pod. */
  readonly promisedNode: string | undefined;
  /** Runs all filters on one node, against the current table. @returns the rejection, undefined when the pod fits */
  check(row: number): PluginRejection | undefined;
}

export type PostFilterResult =
  /** The pod is nominated to a node. `freeCapacity` evicts the `victims` while other pods are scheduled. */
  | {
      readonly outcome: 'nominate';
      readonly node: string;
      readonly victims: readonly Pod[];
      freeCapacity(signal: AbortSignal): Promise<void>;
    }
  /**
   * The plugin can't help now. `message` is added to the pod's condition. `keepNomination` is true when an earlier
   * nomination stays valid.
   */
  | { readonly outcome: 'helpless'; readonly message: string; readonly keepNomination: boolean };

export type PermitAnswer = { readonly outcome: 'allow' } | { readonly outcome: 'deny'; readonly reason: string };
export type PermitResult =
  | PermitAnswer
  /** The pod keeps its reservation until the plugin decides, for at most `timeoutMs`. */
  | { readonly outcome: 'wait'; readonly timeoutMs: number; readonly answer: Promise<PermitAnswer> };

/** A pod and the node that was chosen for it. */
export interface Placement {
  readonly pod: Pod;
  readonly node: string;
}

/** @typeParam F state of preFilter and filter. @typeParam S state of preScore and score. */
export interface Plugin<F = undefined, S = undefined> {
  /** The plugin's name in Kubernetes, as configurations and messages use it. */
  readonly name: string;
  /** The events that may undo this plugin's rejections. Default: all events. */
  readonly events?: EventsOfInterest;

  /**
   * A string that covers everything `filter` and `score` read from the pod. Undefined for a pod whose results are not
   * worth caching, because preFilter narrows it to a few nodes.
   */
  signature?(pod: Pod, nodes: NodeTable): string | undefined;
  /** Keeps a pod out of the queue until the pod itself is updated. */
  preEnqueue?(pod: Pod): Rejection | undefined;
  /** Negative when `a` goes first. A profile has exactly one. */
  queueSort?(a: QueuedPod, b: QueuedPod): number;
  preFilter?(pod: Pod, nodes: NodeTable): PreFilterResult<F>;
  /** Whether the pod fits on one node. Must read the table it is given: preemption passes a modified one. */
  filter?(pod: Pod, nodes: NodeTable, row: number, state: F): Rejection | undefined;
  /** Runs when no node is feasible; may free capacity on one. */
  postFilter?(unschedulable: UnschedulablePod): PostFilterResult;
  /** @param fitting returns the feasible nodes; none for a plugin with a signature, which must not depend on them */
  preScore?(pod: Pod, nodes: NodeTable, fitting: () => Int32Array): PreScoreResult<S>;
  /** Scores one node with an integer; higher is better. 0 to 100, unless normalizeScore maps it to that range. */
  score?(pod: Pod, nodes: NodeTable, row: number, state: S): number;
  /** True only if no feasible node gets a higher normalized score than this one. A cycle may then skip scoring. */
  isUnbeaten?(row: number, state: S): boolean;
  /** Normalizes the scores of all feasible nodes to 0 to 100, in place. Equal scores stay equal. */
  normalizeScore?(scores: Float64Array): void;
  /** Reserves resources in the scheduler's memory. A rejection undoes all reserves so far. */
  reserve?(placement: Placement): Rejection | undefined;
  /** Undoes `reserve`. Idempotent; may be called without an earlier `reserve`. */
  unreserve?(placement: Placement): void;
  permit?(placement: Placement): PermitResult;
  preBind?(placement: Placement, signal: AbortSignal): Promise<void>;
  /** Writes the binding. The profile's first plugin that implements it is used. */
  bind?(placement: Placement, signal: AbortSignal): Promise<void>;
  /** Informs the plugin that the pod was bound. */
  postBind?(placement: Placement): void;
}

/** A plugin with any types of state. */
// A profile holds plugins of many states; only `any` is assignable both ways.
// oxlint-disable-next-line typescript/no-explicit-any
export type AnyPlugin = Plugin<any, any>;

/** The best score a node can get from one plugin. */
export const maxNodeScore = 100;

export interface Namespaces {
  names(): readonly string[];
  labelsOf(namespace: string): StringMap | undefined;
}

/** A plugin's access to the cluster beyond the node table: caches to read, and a client to write. */
export interface PluginContext {
  /** The client's writes carry the leader's fence. */
  readonly client: ApiClient;
  /** The cache of a kind that the scheduler watches. */
  cache<T extends KubeObject>(type: ResourceType<T>): ReadonlyIndexer<T> & Pick<Indexer<T>, 'addIndexers'>;
  readonly namespaces: Namespaces;
  readonly recorder: EventRecorder;
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly logger: Logger;
}
