/**
 * The StatefulSet controller. It manages pods that have stable names, their own volumes and a defined order. `plan.ts`
 * decides the next step. Two pods never have the same name at the same time.
 */
import {
  type ControllerRevision,
  type Pod,
  type StatefulSet,
  controllerRevisions,
  isTerminating,
  persistentVolumeClaims,
  pods,
  sameWhenStored,
  statefulSets,
} from '@flotilla/api';
import { keyOf, unlessNotFound } from '@flotilla/api-client';
import type { ControllerContext, ControllerDefinition } from '../framework/controller.ts';
import { findDependents, findOwners, selectingOwner } from '../ownership/owner-kind.ts';
import { type PodEventTexts, type PodWriter, createPodWriter } from '../ownership/pod-writer.ts';
import { slowStart } from '../ownership/slow-start.ts';
import { availableInMs } from '../pod/state.ts';
import {
  type RevisionHistory,
  revisionHistory,
  revisionTemplate,
  truncateHistory,
} from '../revisions/revision-history.ts';
import { ensureClaims, settleOwners } from './claims.ts';
import { firstOrdinal, memberPod, ordinalOf, revisionOfPod, withIdentity } from './members.ts';
import { isWithin, planNext } from './plan.ts';
import { isRunningAndReady, computeStatefulSetStatus } from './status.ts';

const recheckMs = 1000;
const ownerKind = selectingOwner(statefulSets);

/** The messages of the Events that a StatefulSet gets when its pods are created or deleted. */
const texts: PodEventTexts = {
  created: ({ metadata }, name) => `create Pod ${name} in StatefulSet ${metadata.name} successful`,
  notCreated: ({ metadata }, pod, why) =>
    `create Pod ${pod.metadata.name} in StatefulSet ${metadata.name} failed error: ${why}`,
  deleted: ({ metadata }, name) => `delete Pod ${name} in StatefulSet ${metadata.name} successful`,
  notDeleted: ({ metadata }, name, why) => `delete Pod ${name} in StatefulSet ${metadata.name} failed error: ${why}`,
};

export const statefulSetController: ControllerDefinition = {
  name: 'statefulset-controller',
  serviceAccount: 'statefulset-controller',
  workers: 5,
  reads: [statefulSets, pods, controllerRevisions, persistentVolumeClaims],
  register(context) {
    const { caches, clock, enqueueOn } = context;
    const writer = createPodWriter(context, texts);
    enqueueOn(statefulSets, (set) => [keyOf(set)]);
    enqueueOn(pods, findOwners(caches, ownerKind));

    return async (key, signal) => {
      const set = caches.of(statefulSets).get(key);
      if (!set) return undefined;
      if (!(await writer.settle(set, signal))) return { requeueAfterMs: recheckMs };
      // Adopt only pods named `<set>-<ordinal>`, even if other pods match the selector, because an adopted pod is
      // deleted with the StatefulSet.
      const filter = (pod: Pod): boolean => ordinalOf(set, pod) !== undefined;
      const members = await findDependents(context, { owner: set, ownerKind, type: pods, filter }, signal);
      const history = await revisionHistory(context, { owner: set, ownerKind, labelsOf }, signal);
      const current =
        history.all.find(({ metadata }) => metadata.name === set.status?.currentRevision) ?? history.newest;
      const nowMs = clock.wallMs();
      const state = { context, writer, set, members, history, current, nowMs };
      const dying = set.metadata.deletionTimestamp !== undefined;
      const outcome = dying ? { changed: false, failure: undefined } : await advance(state, signal);
      await writeStatus(state, signal);
      const live = new Set([current.metadata.name, history.newest.metadata.name, ...members.map(revisionOfPod)]);
      const isLive = ({ metadata }: ControllerRevision): boolean => live.has(metadata.name);
      if (!dying) await truncateHistory(context, { owner: set, all: history.all, isLive }, signal);
      if (outcome.failure) throw outcome.failure;
      if (outcome.changed) return { requeueAfterMs: recheckMs };
      const waits = members.map((pod) => availableInMs(pod, set.spec.minReadySeconds ?? 0, nowMs) ?? 0);
      const nextMs = Math.min(...waits.filter((waitMs) => waitMs > 0));
      return nextMs === Infinity ? undefined : { requeueAfterMs: nextMs };
    };
  },
};

function labelsOf(hash: string): Readonly<Record<string, string>> {
  return { 'controller.kubernetes.io/hash': hash };
}

interface State {
  readonly context: ControllerContext;
  readonly writer: PodWriter;
  readonly set: StatefulSet;
  readonly members: readonly Pod[];
  readonly history: RevisionHistory;
  readonly current: ControllerRevision;
  readonly nowMs: number;
}

async function advance(
  { context, writer, set, members, history, current, nowMs }: State,
  signal: AbortSignal,
): Promise<{ readonly changed: boolean; readonly failure: Error | undefined }> {
  for (const pod of members) {
    if (pod.status?.phase === 'Pending' && !isTerminating(pod))
      await ensureClaims(context, { set, ordinal: ordinalOf(set, pod) ?? 0 }, signal);
  }
  const alive = new Set(writer.alive(set, members));
  const { create, remove, repair, awaited } = planNext({
    set,
    pods: members,
    updateRevision: history.newest.metadata.name,
    isLeaving: (pod) => !alive.has(pod),
    isAvailable: (pod) => isRunningAndReady(pod) && availableInMs(pod, set.spec.minReadySeconds ?? 0, nowMs) === 0,
  });
  for (const pod of repair) await repairMember(context, { set, pod }, signal);
  // As in Kubernetes, a pending pod's claims follow the retention policy at once, because the pod may never start.
  if (awaited?.status?.phase === 'Pending') await settleOwners(context, { set, pod: awaited }, signal);
  const { type, rollingUpdate } = set.spec.updateStrategy;
  // Pods below the partition are recreated from the old revision. If no partition is set, the same applies to the pods
  // that the rolling update has not reached yet.
  const unreached = [...alive].filter((pod) => revisionOfPod(pod) === current.metadata.name).length;
  const partition = type === 'OnDelete' ? 0 : (rollingUpdate?.partition ?? unreached);
  const creation = await slowStart(create, async (ordinal) => {
    if (!(await ensureClaims(context, { set, ordinal }, signal))) return;
    const revision = ordinal - firstOrdinal(set) < partition ? current : history.newest;
    const pod = memberPod(set, ordinal, { template: revisionTemplate(revision), revision: revision.metadata.name });
    const { failure } = await writer.create(set, [pod], signal);
    if (failure) throw failure;
  });
  // If a pod could not be created, do not scale down: pods outside the desired ordinal range are kept for now.
  const removable = creation ? remove.filter((pod) => isWithin(set, ordinalOf(set, pod))) : remove;
  const removal = await writer.remove(set, removable, signal);
  return { changed: create.length + remove.length > 0, failure: removal ?? creation };
}

async function repairMember(
  context: ControllerContext,
  { set, pod }: { readonly set: StatefulSet; readonly pod: Pod },
  signal: AbortSignal,
): Promise<void> {
  const hasNewOwners = await settleOwners(context, { set, pod }, signal);
  if (!isWithin(set, ordinalOf(set, pod))) return;
  const relabeled = withIdentity(set, pod);
  if (relabeled) await context.client.resource(pods).update(relabeled, { signal });
  // Kubernetes records no Event for the claims of a pending pod.
  if (!relabeled && (!hasNewOwners || pod.status?.phase === 'Pending')) return;
  const message = `update Pod ${pod.metadata.name} in StatefulSet ${set.metadata.name} successful`;
  context.recorder.record(set, { type: 'Normal', reason: 'SuccessfulUpdate', message });
}

async function writeStatus(
  { context, set, members, history, current, nowMs }: State,
  signal: AbortSignal,
): Promise<void> {
  const status = computeStatefulSetStatus({
    set,
    pods: members,
    history,
    currentRevision: current.metadata.name,
    nowMs,
  });
  const reported = { ...set, status };
  if (sameWhenStored(statefulSets, reported, set)) return;
  await unlessNotFound(context.client.resource(statefulSets).updateStatus(reported, { signal }));
}
