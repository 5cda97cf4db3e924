/** The DaemonSet controller, which runs one pod of each DaemonSet on every eligible node. */
import {
  type ControllerRevision,
  type DaemonSet,
  type DaemonSetStatus,
  type Pod,
  controllerRevisions,
  daemonSets,
  deepEqual,
  generatedName,
  isFinished,
  isReady,
  isTerminating,
  nodes,
  pods,
  sameWhenStored,
  scaledValue,
} from '@flotilla/api';
import { keyOf, unlessNotFound } from '@flotilla/api-client';
import type { ControllerContext, ControllerDefinition } from '../framework/controller.ts';
import { findDependents, findOwners, selectingOwner } from '../ownership/owner-kind.ts';
import { type PodWriter, createPodWriter } from '../ownership/pod-writer.ts';
import { availableInMs, gatheringMs, olderFirst } from '../pod/state.ts';
import {
  type RevisionHistory,
  revisionHistory,
  revisionLabel,
  truncateHistory,
} from '../revisions/revision-history.ts';
import { daemonPod, compileNodeEligibility, targetNodeNameOf } from './eligibility.ts';
import { type NodePods, planNext } from './plan.ts';
import { createRestartPause } from './restart-pause.ts';

const recheckMs = 1000;
const ownerKind = selectingOwner(daemonSets);
const labelsOf = (hash: string): Readonly<Record<string, string>> => ({ [revisionLabel]: hash });

export const daemonSetController: ControllerDefinition = {
  name: 'daemonset-controller',
  serviceAccount: 'daemon-set-controller',
  workers: 2,
  reads: [daemonSets, pods, nodes, controllerRevisions],
  register(context) {
    const { caches, clock, enqueueOn } = context;
    const writer = createPodWriter(context);
    const pause = createRestartPause(clock);
    enqueueOn(daemonSets, (set) => [keyOf(set)]);
    const delayMsOf = (key: string): number =>
      gatheringMs(caches.of(daemonSets).get(key)?.status?.desiredNumberScheduled ?? 0);
    enqueueOn(pods, findOwners(caches, ownerKind), { delayMsOf });
    enqueueOn(nodes, () => caches.of(daemonSets).list().map(keyOf), {
      // Node heartbeats are ignored, because only changes to labels and taints affect whether a node is eligible.
      matters: (old, { metadata, spec }) =>
        !deepEqual(old.metadata.labels, metadata.labels) || !deepEqual(old.spec.taints, spec.taints),
      delayMsOf,
    });

    return async (key, signal) => {
      const set = caches.of(daemonSets).get(key);
      if (!set) return undefined;
      if (!(await writer.settle(set, signal))) return { requeueAfterMs: recheckMs };
      const owned = await findDependents(context, { owner: set, ownerKind, type: pods }, signal);
      const history = await revisionHistory(context, { owner: set, ownerKind, labelsOf }, signal);
      const hash = history.newest.metadata.labels?.[revisionLabel] ?? '';
      const state = { context, writer, set, owned, history, hash, nowMs: clock.wallMs() };
      const places = placesOf(state);
      if (set.metadata.deletionTimestamp !== undefined) return await writeStatus(state, places, signal);

      const plan = planNext({
        places,
        ...boundsOf(set, places.filter(({ eligibility }) => eligibility.shouldRun).length),
        isRolling: set.spec.updateStrategy.type !== 'OnDelete',
        isUpdated: ({ metadata }) => metadata.labels?.[revisionLabel] === hash,
        isAvailable: (pod) => availableInMs(pod, set.spec.minReadySeconds ?? 0, state.nowMs) === 0,
      });
      const { remove, waitMs } = pause.restrain(set, plan.remove);
      tellEnded(state, remove);
      const draw = (node: string): Pod =>
        daemonPod(set, { node, hash, name: generatedName(`${set.metadata.name}-`, () => context.randomness.next()) });
      const removal = await writer.remove(set, remove, signal);
      const { failure: creation } = await writer.create(
        set,
        plan.create.map((node) => () => draw(node)),
        signal,
      );
      await writeStatus(state, places, signal);
      const live = new Set(owned.map(({ metadata }) => metadata.labels?.[revisionLabel]));
      const isLive = (revision: ControllerRevision): boolean =>
        revision === history.newest || live.has(revision.metadata.labels?.[revisionLabel]);
      await truncateHistory(context, { owner: set, all: history.all, isLive }, signal);
      const failure = removal ?? creation;
      if (failure) throw failure;
      if (plan.create.length + remove.length > 0) return { requeueAfterMs: recheckMs };
      const waits = owned.map((pod) => availableInMs(pod, set.spec.minReadySeconds ?? 0, state.nowMs) ?? 0);
      const nextMs = Math.min(waitMs, ...waits.filter((oneMs) => oneMs > 0));
      return nextMs === Infinity ? undefined : { requeueAfterMs: nextMs };
    };
  },
};

interface State {
  readonly context: ControllerContext;
  readonly writer: PodWriter;
  readonly set: DaemonSet;
  readonly owned: readonly Pod[];
  readonly history: RevisionHistory;
  readonly hash: string;
  readonly nowMs: number;
}

/**
 * Groups a DaemonSet's pods by node. The result has an entry for every existing node, and for every deleted node that
 * unscheduled pods still target.
 */
function placesOf({ context, writer, set, owned }: State): readonly NodePods[] {
  const byNode = new Map<string, Pod[]>();
  const alive = new Set(writer.alive(set, owned));
  const vacating = new Set(owned.filter((pod) => !alive.has(pod) && !isFinished(pod)).map(targetNodeNameOf));
  const byAge = [...alive].sort(olderFirst);
  for (const pod of byAge) {
    const node = targetNodeNameOf(pod) ?? '';
    byNode.set(node, [...(byNode.get(node) ?? []), pod]);
  }
  const eligibilityOn = compileNodeEligibility(set);
  const known = context.caches
    .of(nodes)
    .list()
    .map((node) => {
      const { name } = node.metadata;
      const place = {
        node: name,
        eligibility: eligibilityOn(node),
        pods: byNode.get(name) ?? [],
        isVacating: vacating.has(name),
      };
      byNode.delete(name);
      return place;
    });
  const nowhere = { shouldRun: false, mayStay: false };
  // Of the pods meant for a deleted node, remove only the unbound ones. The pod garbage collector deletes those that
  // are bound to it.
  const waiting = [...byNode].map(([node, all]) => ({
    node,
    eligibility: nowhere,
    pods: all.filter(({ spec }) => (spec.nodeName ?? '') === ''),
  }));
  return [...known, ...waiting.filter((place) => place.pods.length > 0)];
}

function boundsOf({ spec }: DaemonSet, total: number): { readonly maxSurge: number; readonly maxUnavailable: number } {
  const { maxSurge = 0, maxUnavailable = 1 } = spec.updateStrategy.rollingUpdate ?? {};
  const surge = scaledValue(maxSurge, { total, roundUp: true });
  const unavailable = scaledValue(maxUnavailable, { total, roundUp: true });
  return { maxSurge: surge, maxUnavailable: surge === 0 ? Math.max(1, unavailable) : unavailable };
}

function tellEnded({ context, set }: State, removed: readonly Pod[]): void {
  for (const pod of removed.filter(isFinished)) {
    const failed = pod.status?.phase === 'Failed';
    const reason = failed ? 'FailedDaemonPod' : 'SucceededDaemonPod';
    const message = `Found ${failed ? 'failed' : 'succeeded'} daemon pod ${keyOf(pod)} on node ${pod.spec.nodeName}, will try to ${failed ? 'kill' : 'delete'} it`;
    context.recorder.record(set, { type: failed ? 'Warning' : 'Normal', reason, message });
  }
}

async function writeStatus(
  { context, set, owned, history, hash, nowMs }: State,
  places: readonly NodePods[],
  signal: AbortSignal,
): Promise<undefined> {
  const wanted = places.filter(({ eligibility }) => eligibility.shouldRun);
  // Only the oldest pod on each node counts toward the status, even while it is terminating. Otherwise
  // `kubectl rollout status` would finish before a surge update is complete.
  const present = owned.filter((pod) => !(isTerminating(pod) && isFinished(pod)));
  const newestFirst = present.sort((a, b) => olderFirst(b, a));
  const oldest = new Map(newestFirst.map((pod) => [targetNodeNameOf(pod), pod]));
  const scheduled = wanted.flatMap(({ node }) => oldest.get(node) ?? []);
  const ready = scheduled.filter(isReady);
  const available = ready.filter((pod) => availableInMs(pod, set.spec.minReadySeconds ?? 0, nowMs) === 0);
  const updated = scheduled.filter(({ metadata }) => metadata.labels?.[revisionLabel] === hash);
  const status: DaemonSetStatus = {
    observedGeneration: set.metadata.generation,
    desiredNumberScheduled: wanted.length,
    currentNumberScheduled: scheduled.length,
    numberMisscheduled: places.filter(({ eligibility, node }) => !eligibility.shouldRun && oldest.has(node)).length,
    numberReady: ready.length,
    updatedNumberScheduled: updated.length,
    numberAvailable: available.length,
    numberUnavailable: wanted.length - available.length,
    collisionCount: history.collisionCount || set.status?.collisionCount,
    ...(set.status?.conditions && { conditions: set.status.conditions }),
  };
  const reported = { ...set, status };
  if (sameWhenStored(daemonSets, reported, set)) return undefined;
  await unlessNotFound(context.client.resource(daemonSets).updateStatus(reported, { signal }));
  return undefined;
}
