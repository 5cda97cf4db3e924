/**
 * The scheduling queue holds the pods that are waiting for a node. It has three sub-queues:
 *
 * - active: pods that are ready for a scheduling attempt, in the order given by the queueSort plugin.
 * - backoff: pods that failed an attempt and should be retried. A pod is retried when its backoff (1 s, doubling up to
 *   10 s) expires, or earlier if the active queue is empty (see `BackoffPods`). A pod whose binding or preemption
 *   failed always waits for its full backoff.
 * - unschedulable: rejected pods. A pod stays here for five minutes, or until a cluster event occurs that could change
 *   the decision of a plugin that rejected it.
 *
 * A pod that a preEnqueue plugin gates is in none of the sub-queues and is not affected by cluster events. Only `put`
 * can enqueue it, after a change of the pod or of one of its ResourceClaims.
 *
 * Invariant: a pod's key is in at most one sub-queue. No cluster event can be missed between a pod's rejection and its
 * return to the queue, because a scheduling cycle is synchronous. A pod whose binding failed always goes to backoff.
 */
import { type Pod, deepEqual } from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import type { Clock, Timer } from '@flotilla/base';
import {
  type ClusterEvent,
  type ClusterEventType,
  type EventsOfInterest,
  everyEvent,
} from '../framework/cluster-event.ts';
import type { Nominations } from '../framework/nominations.ts';
import type { AnyPlugin, QueuedPod } from '../framework/plugin.ts';
import type { Profile } from '../framework/profile.ts';
import { groupKeyOf } from '../nodes/group-table.ts';
import type { NodeTable } from '../nodes/node-table.ts';
import { BackoffPods } from './backoff-pods.ts';
import { createHeap } from './heap.ts';
import { UnschedulablePods, type Waiting } from './unschedulable-pods.ts';

/** An unschedulable pod is retried after this time even if no relevant cluster event occurred. */
const unschedulableMaxMs = 300_000;

interface SchedulingQueueOptions {
  /**
   * The scheduler's profiles. Only pods that belong to one of them are queued. The first profile's queueSort plugin
   * orders the queue.
   */
  readonly profiles: readonly Profile[];
  readonly nodes: NodeTable;
  readonly nominations?: Nominations;
  readonly clock: Clock;
  readonly backoffInitialMs?: number;
  readonly backoffMaxMs?: number;
  /** Called for each pod that enters a sub-queue. */
  readonly onIncoming?: ((place: keyof QueueSizes, cause: MoveCause) => void) | undefined;
}

/** The reason why a pod enters a sub-queue. */
export type MoveCause =
  | ClusterEventType
  | 'podAdded'
  | 'podChanged'
  | 'podGroupChanged'
  | 'attemptFailed'
  | 'backoffOver'
  | 'waitedLongest';

export interface QueueSizes {
  readonly active: number;
  readonly backoff: number;
  readonly unschedulable: number;
  readonly gated: number;
}

export interface SchedulingQueue {
  /** Number of pods in each sub-queue. */
  readonly sizes: QueueSizes;
  /** A counter that increases with every cluster event, and with every change of a queued pod or of a PodGroup. */
  readonly version: number;
  /**
   * Adds a pod, or updates a queued one. A spec or label change triggers an immediate retry; a status change does not.
   */
  put(pod: Pod): void;
  remove(key: string): void;
  /** Removes and returns the next pod to schedule, or returns undefined if no pod is ready. */
  pop(): QueuedPod | undefined;
  /** Moves a pod that fit on no node to the unschedulable sub-queue. */
  rejected(queued: QueuedPod, rejectedBy: ReadonlySet<string>): void;
  /** Requeues a pod whose binding failed. */
  retry(queued: QueuedPod): void;
  /** Requeues a pod that was not attempted. It becomes active at `dueMs`, on the monotonic clock. */
  postpone(queued: QueuedPod, dueMs: number): void;
  /** Returns the number of queued pods of a PodGroup, without the gated ones. */
  groupSize(group: string): number;
  /** Removes and returns the queued pods of a PodGroup, without the gated ones. */
  popGroup(group: string): readonly QueuedPod[];
  /** Makes the unschedulable pods of a PodGroup active. */
  reconsiderGroup(group: string): void;
  /**
   * Retries an unschedulable pod after its backoff, without waiting for a cluster event. Does nothing if the pod is not
   * in the unschedulable sub-queue.
   */
  reconsider(key: string): void;
  /** Moves the unschedulable pods that the event may have made schedulable to the backoff or active sub-queue. */
  notify(event: ClusterEvent): void;
  /** Registers the callback that is called whenever a pod may have become ready for `pop`. */
  onReady(callback: () => void): void;
  close(): void;
}

/** The pods that become active at their `dueMs`. */
type Delayed = Pick<BackoffPods, 'put'>;

const noPlugins: ReadonlySet<string> = new Set();
/** The events that requeue a pod that no plugin rejected, which happens when the cluster has no nodes. */
const firstNode: EventsOfInterest = { nodeAdded: () => true };

// oxlint-disable-next-line max-lines-per-function -- one queue, whose methods share its invariants
export function createSchedulingQueue(options: SchedulingQueueOptions): SchedulingQueue {
  const { profiles, nodes, nominations, clock, onIncoming } = options;
  const { backoffInitialMs = 1000, backoffMaxMs = 10_000 } = options;
  const pluginsByScheduler = new Map(
    profiles.map(({ schedulerName, plugins }) => [schedulerName, plugins.map(({ plugin }) => plugin)]),
  );
  const pluginsOf = ({ spec }: Pod): readonly AnyPlugin[] => pluginsByScheduler.get(spec.schedulerName ?? '') ?? [];
  const sorter = profiles[0]?.plugins.find(({ plugin }) => plugin.queueSort)?.plugin;
  const byKey = ({ key }: Waiting): string => key;
  const byDue = (a: Waiting, b: Waiting): number => a.dueMs - b.dueMs;
  const compare = (a: Waiting, b: Waiting): number => sorter?.queueSort?.(a, b) ?? 0;

  const active = createHeap<Waiting>(byKey, compare);
  const backoff = new BackoffPods({ compare, isNominated: (key) => nominations?.nodeOf(key) !== undefined });
  const failed = createHeap<Waiting>(byKey, byDue);
  const leftovers = createHeap<Waiting>(byKey, byDue);
  const gated = new Set<string>();
  const unschedulable = new UnschedulablePods(({ pod, rejectedBy }) =>
    rejectedBy.size === 0
      ? [firstNode]
      : pluginsOf(pod).flatMap(({ name, events }) => (rejectedBy.has(name) ? [events ?? everyEvent] : [])),
  );
  /** The keys of each PodGroup's pods in the sub-queues. */
  const groups = new Map<string, Set<string>>();
  let ready: () => void = () => undefined;
  let timer: Timer | undefined;
  let timerDueMs = Infinity;
  let version = 0;

  const enter = ({ pod, key }: Waiting): void => {
    const group = groupKeyOf(pod);
    if (group !== undefined) groups.set(group, (groups.get(group) ?? new Set<string>()).add(key));
  };
  const leave = (waiting: Waiting | undefined): Waiting | undefined => {
    const group = waiting && groupKeyOf(waiting.pod);
    const keys = group === undefined ? undefined : groups.get(group);
    if (waiting && keys?.delete(waiting.key) && keys.size === 0) groups.delete(group ?? '');
    return waiting;
  };
  const activate = (waiting: Waiting, cause: MoveCause): void => {
    enter(waiting);
    active.put(waiting);
    onIncoming?.('active', cause);
    ready();
  };
  const backOff = (waiting: Waiting, heap: Delayed, cause: MoveCause): void => {
    const delayMs = Math.min(backoffMaxMs, backoffInitialMs * 2 ** (waiting.attempts - 1));
    delay({ ...waiting, dueMs: waiting.triedMs + delayMs }, heap, cause);
  };
  const delay = (waiting: Waiting, heap: Delayed, cause: MoveCause): void => {
    if (waiting.dueMs <= clock.monotonicMs()) return activate(waiting, cause);
    enter(waiting);
    heap.put(waiting);
    onIncoming?.('backoff', cause);
    arm();
    if (heap === backoff) ready();
  };
  /** Ends what only an unschedulable pod has: its timeout, and its hold on similar pods. */
  const stopWaiting = (key: string): void => {
    leftovers.remove(key);
    if (backoff.release(key)) ready();
  };
  const take = (key: string): Waiting | undefined => {
    gated.delete(key);
    stopWaiting(key);
    return leave(active.remove(key) ?? backoff.remove(key) ?? failed.remove(key) ?? unschedulable.take(key));
  };
  /** Resets the queue's single timer to fire when the next backoff or unschedulable timeout expires. */
  const arm = (): void => {
    const dueMs = Math.min(...[backoff, failed, leftovers].map((heap) => heap.peek()?.dueMs ?? Infinity));
    if (dueMs === timerDueMs) return;
    timer?.cancel();
    timerDueMs = dueMs;
    if (dueMs === Infinity) return;
    timer = clock.after(Math.max(0, dueMs - clock.monotonicMs()), flush);
  };
  const flush = (): void => {
    const nowMs = clock.monotonicMs();
    timerDueMs = Infinity;
    for (const heap of [backoff, failed, leftovers]) {
      for (let due = heap.peek(); due && due.dueMs <= nowMs; due = heap.peek()) {
        take(due.key);
        activate(due, heap === leftovers ? 'waitedLongest' : 'backoffOver');
      }
    }
    arm();
  };
  const waitingOf = ({ pod, queuedMs, attempts }: QueuedPod): Waiting => ({
    pod,
    queuedMs,
    attempts,
    key: keyOf(pod),
    triedMs: clock.monotonicMs(),
    dueMs: 0,
    rejectedBy: noPlugins,
  });

  /**
   * Updates a queued pod in place if the new version does not differ in any field that affects scheduling. Returns true
   * if it did so.
   */
  const replaceUnchanged = (key: string, pod: Pod): boolean => {
    const place = [active, backoff, failed].find((heap) => heap.get(key));
    const old = place?.get(key) ?? unschedulable.get(key);
    if (!old || !schedulesAlike(old.pod, pod)) return false;
    (place ?? unschedulable).put({ ...old, pod });
    return true;
  };

  return {
    get sizes() {
      return {
        active: active.size,
        backoff: backoff.size + failed.size,
        unschedulable: unschedulable.size,
        gated: gated.size,
      };
    },
    get version() {
      return version;
    },
    put(pod) {
      const key = keyOf(pod);
      if (replaceUnchanged(key, pod)) return;
      version++;
      const wasGated = gated.has(key);
      const old = take(key);
      const cause = old || wasGated ? 'podChanged' : 'podAdded';
      if (pluginsOf(pod).some((plugin) => plugin.preEnqueue?.(pod) !== undefined)) {
        gated.add(key);
        if (!wasGated) onIncoming?.('gated', cause);
        return;
      }
      const { queuedMs = clock.monotonicMs(), attempts = 0 } = old ?? {};
      activate(waitingOf({ pod, queuedMs, attempts }), cause);
    },
    remove: (key) => void take(key),
    pop() {
      const next = leave(active.pop() ?? backoff.pop());
      return next && nextAttempt(next);
    },
    groupSize: (group) => groups.get(group)?.size ?? 0,
    popGroup: (group) => [...(groups.get(group) ?? [])].flatMap((key) => take(key) ?? []).map(nextAttempt),
    reconsiderGroup(group) {
      version++;
      const keys = [...(groups.get(group) ?? [])].filter((key) => unschedulable.get(key));
      for (const waiting of keys.flatMap((key) => take(key) ?? [])) activate(waiting, 'podGroupChanged');
    },
    postpone: (queued, dueMs) => delay({ ...waitingOf(queued), dueMs }, failed, 'attemptFailed'),
    rejected(queued, rejectedBy) {
      const dueMs = clock.monotonicMs() + unschedulableMaxMs;
      const waiting = { ...waitingOf(queued), dueMs, rejectedBy };
      enter(waiting);
      unschedulable.put(waiting);
      leftovers.put(waiting);
      backoff.hold(waiting);
      onIncoming?.('unschedulable', 'attemptFailed');
      arm();
    },
    retry: (queued) => backOff(waitingOf(queued), failed, 'attemptFailed'),
    reconsider(key) {
      const waiting = unschedulable.take(key);
      if (!waiting) return;
      stopWaiting(key);
      backOff(waiting, failed, 'attemptFailed');
    },
    notify(event) {
      version++;
      for (const waiting of unschedulable.takeHelpedBy(event, nodes)) {
        stopWaiting(waiting.key);
        backOff(waiting, backoff, event.type);
      }
    },
    onReady(callback) {
      ready = callback;
    },
    close: () => timer?.cancel(),
  };
}

const nextAttempt = ({ pod, queuedMs, attempts }: Waiting): QueuedPod => ({ pod, queuedMs, attempts: attempts + 1 });

function schedulesAlike(a: Pod, b: Pod): boolean {
  return (
    a.metadata.uid === b.metadata.uid &&
    deepEqual(a.spec, b.spec) &&
    deepEqual(a.status?.resourceClaimStatuses, b.status?.resourceClaimStatuses) &&
    deepEqual(a.metadata.labels, b.metadata.labels) &&
    deepEqual(a.metadata.annotations, b.metadata.annotations)
  );
}
