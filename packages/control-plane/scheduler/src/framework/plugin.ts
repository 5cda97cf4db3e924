/**
 * Defines the interface of scheduler plugins. A plugin implements only the extension points that it needs. A pod passes
 * through them in this order:
 *
 *   preEnqueue → queueSort → preFilter → filter → postFilter (nothing fits) → preScore → score → normalizeScore
 *   → reserve → permit → preBind → bind → postBind
 *
 * Everything up to `reserve` is the scheduling cycle, which is synchronous, so the node table does not change during
 * it. The binding cycle starts at `permit` and runs concurrently with the scheduling of other pods.
 *
 * A plugin that implements `signature` evaluates each node using only that node and the pods on it. Its results for a
 * node are cached until the node changes, and are reused for all pods with the same signature. A plugin without
 * `signature` is called again in every cycle, for as many nodes as are needed to find a best node.
 */
import type { KubeObject, Pod, StringMap } from '@flotilla/api';
import type { ApiClient, EventRecorder, Indexer, ReadonlyIndexer, ResourceType } from '@flotilla/api-client';
import type { Clock, Logger, Randomness } from '@flotilla/base';
import type { DevicePlan } from '../nodes/device-table.ts';
import type { NodeTable, Place } from '../nodes/node-table.ts';
import type { EventsOfInterest } from './cluster-event.ts';
import type { GroupCycle, GroupDemand } from './group-cycle.ts';
import type { Diagnosis, PluginRejection, Rejection } from './rejection.ts';

/** A pod's entry in the scheduling queue. */
export interface QueuedPod {
  readonly pod: Pod;
  /** The time at which the pod was first queued, in milliseconds on the monotonic clock. */
  readonly queuedMs: number;
  /** Number of scheduling attempts. */
  readonly attempts: number;
}

/**
 * The result of preFilter: skip this plugin's `filter`, run `filter` with the given state, or reject the pod for all
 * nodes.
 */
export type PreFilterResult<S> =
  | { readonly outcome: 'skip' }
  /**
   * Run `filter` with `state`. If the plugin already knows that only certain nodes can be feasible, it lists them in
   * `rows`.
   */
  | { readonly outcome: 'filter'; readonly state: S; readonly rows?: readonly number[] }
  | { readonly outcome: 'reject'; readonly rejection: Rejection };

export type PreScoreResult<S> = { readonly outcome: 'skip' } | { readonly outcome: 'score'; readonly state: S };

/** The input of postFilter: a pod that fits on no node. */
export interface UnschedulablePod {
  readonly pod: Pod;
  readonly nodes: NodeTable;
  readonly diagnosis: Diagnosis;
  /** The node that postFilter nominated for the pod in an earlier attempt, if any. */
  readonly promisedNode: string | undefined;
  /**
   * Runs all filters on one node, using the current state of the node table.
   * @returns the rejection, or undefined if the pod fits
   */
  check(row: number): PluginRejection | undefined;
  /**
   * Returns the result of `compute`, or an earlier answer to the same question if `check` has not changed for that row.
   * `compute` may depend only on the question, on `check` and on the node's pods.
   * @internal
   */
  remember<T>(row: number, question: string, compute: () => T): T;
}

export type PostFilterResult =
  /**
   * The plugin nominates the pod to `node`. `freeCapacity` evicts the `victims`, and runs concurrently with the
   * scheduling of other pods.
   */
  | {
      readonly outcome: 'nominate';
      readonly node: string;
      readonly victims: readonly Pod[];
      freeCapacity(signal: AbortSignal): Promise<void>;
    }
  /**
   * The plugin cannot make the pod schedulable at the moment. `message` is appended to the pod's PodScheduled
   * condition. `keepNomination` is true if the pod's earlier nomination remains valid.
   */
  | { readonly outcome: 'helpless'; readonly message: string; readonly keepNomination: boolean };

export type PermitAnswer = { readonly outcome: 'allow' } | { readonly outcome: 'deny'; readonly reason: string };
export type PermitResult =
  | PermitAnswer
  /** The pod keeps its reservation and waits for `answer`, for at most `timeoutMs`. */
  | { readonly outcome: 'wait'; readonly timeoutMs: number; readonly answer: Promise<PermitAnswer> };

/** A pod and the node that was chosen for it. */
export interface Placement {
  readonly pod: Pod;
  readonly node: string;
  /** @internal */
  readonly devices?: DevicePlan | undefined;
}

/** The input of podGroupPostFilter: a group of which too few pods fit. @internal */
export interface UnschedulableGroup {
  readonly demand: GroupDemand;
  readonly nodes: NodeTable;
  readonly cycle: GroupCycle;
  /** The nodes for which members are nominated. */
  readonly promisedNodes: ReadonlySet<string>;
}

/** @internal */
export type GroupPostFilterResult =
  | {
      readonly outcome: 'nominate';
      readonly places: readonly Place[];
      readonly victims: readonly Place[];
      readonly message: string;
      freeCapacity(signal: AbortSignal): Promise<void>;
    }
  | Extract<PostFilterResult, { readonly outcome: 'helpless' }>;

/** Pods that remain pending after an attempt. @internal */
export interface Setback {
  readonly pods: readonly Pod[];
  readonly nodes: NodeTable;
  /** Why they don't fit, or undefined if their binding failed. */
  readonly diagnosis: Diagnosis | undefined;
  /** True if they are a gang, which must not keep anything while it waits. */
  readonly isGang: boolean;
}

/**
 * A scheduler plugin.
 * @typeParam F the state that preFilter passes to filter
 * @typeParam S the state that preScore passes to score
 */
export interface Plugin<F = undefined, S = undefined> {
  /**
   * The plugin's name as it appears in scheduler configurations and messages. Built-in plugins use Kubernetes' names.
   */
  readonly name: string;
  /** The cluster events that may make a pod schedulable after this plugin rejected it. Default: all events. */
  readonly events?: EventsOfInterest;

  /**
   * Returns a cache key that covers everything that `filter` and `score` read from the pod. Returns undefined if the
   * pod's results are not worth caching because preFilter already limits the pod to a few nodes.
   */
  signature?(pod: Pod, nodes: NodeTable): string | undefined;
  /** Returns a rejection to keep a pod out of the active queue until the pod itself is updated. */
  preEnqueue?(pod: Pod): Rejection | undefined;
  /**
   * Orders the queue: returns a negative number if `a` should be scheduled before `b`. Exactly one plugin in a profile
   * implements it.
   */
  queueSort?(a: QueuedPod, b: QueuedPod): number;
  preFilter?(pod: Pod, nodes: NodeTable): PreFilterResult<F>;
  /**
   * Checks whether the pod fits on one node, and returns a rejection if it does not. The check must use the `nodes`
   * argument, because preemption passes a temporarily modified table.
   */
  filter?(pod: Pod, nodes: NodeTable, row: number, state: F): Rejection | undefined;
  /** Runs when no node is feasible. It may free capacity on a node, for example by preemption. */
  postFilter?(unschedulable: UnschedulablePod): PostFilterResult;
  /** Runs when too few pods of a group fit. It must leave the node table as it was. @internal */
  podGroupPostFilter?(unschedulable: UnschedulableGroup): GroupPostFilterResult;
  /** Finishes the work of an earlier leader. Called at the start of a term. @internal */
  resume?(nodes: NodeTable, signal: AbortSignal): Promise<void>;
  /** Gives up what earlier attempts have stored for pods that remain pending. @internal */
  release?(setback: Setback, signal: AbortSignal): Promise<void>;
  /**
   * Computes the state for `score`, or skips scoring for this pod.
   * @param fitting returns the node table rows of the feasible nodes. It returns no rows to a plugin that implements
   *   `signature`. The scores of such a plugin are cached, so they must not depend on which nodes are feasible.
   */
  preScore?(pod: Pod, nodes: NodeTable, fitting: () => Int32Array): PreScoreResult<S>;
  /**
   * Returns an integer score for one node; higher is better. The score must be from 0 to 100, unless `normalizeScore`
   * maps it to that range.
   */
  score?(pod: Pod, nodes: NodeTable, row: number, state: S): number;
  /**
   * Returns true only if this plugin gives no feasible node a higher normalized score than the node in `row`. The
   * scheduling cycle can then choose that node without scoring the rest.
   */
  isUnbeaten?(row: number, state: S): boolean;
  /** Normalizes the scores of all feasible nodes in place to the range 0 to 100. Equal scores must stay equal. */
  normalizeScore?(scores: Float64Array): void;
  /**
   * Reserves resources for the pod in the scheduler's memory. Returning a rejection undoes the reservations that all
   * plugins have made for the pod.
   */
  reserve?(placement: Placement): Rejection | undefined;
  /** Undoes `reserve`. Idempotent; may be called without an earlier `reserve`. */
  unreserve?(placement: Placement): void;
  permit?(placement: Placement): PermitResult;
  preBind?(placement: Placement, signal: AbortSignal): Promise<void>;
  /** Binds the pod to the node. Only the first plugin in the profile that implements `bind` is called. */
  bind?(placement: Placement, signal: AbortSignal): Promise<void>;
  /** Informs the plugin that the pod was bound. */
  postBind?(placement: Placement): void;
}

/** A plugin with arbitrary filter and score state types. */
// A profile mixes plugins with different state types. State is both returned and passed in, so only `any` fits all of
// them.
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
  /** The API client. Its writes are fenced: they fail if this scheduler is no longer the leader. */
  readonly client: ApiClient;
  /** Returns the informer cache for a kind that the scheduler watches. */
  cache<T extends KubeObject>(type: ResourceType<T>): ReadonlyIndexer<T> & Pick<Indexer<T>, 'addIndexers'>;
  readonly namespaces: Namespaces;
  readonly recorder: EventRecorder;
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly logger: Logger;
}
