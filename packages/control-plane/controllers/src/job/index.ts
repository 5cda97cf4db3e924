/**
 * The Job controller. It runs pods until enough of them have succeeded or too many have failed. `count.ts` counts the
 * finished pods, `outcome.ts` decides whether the Job has finished, and `plan.ts` decides which pods to create and
 * delete.
 */
import {
  type Job,
  type JobCondition,
  type Pod,
  isControlledBy,
  isFinished,
  isReady,
  isTerminating,
  jobs,
  namespaces,
  pods,
  sameWhenStored,
  timestamp,
} from '@flotilla/api';
import { isNotFound, keyOf, unlessNotFound } from '@flotilla/api-client';
import type { Index } from '../caches/caches.ts';
import { patchCached } from '../caches/patch-cached.ts';
import type { ControllerContext, ControllerDefinition } from '../framework/controller.ts';
import { type OwnWrites, createOwnWrites } from '../ownership/own-writes.ts';
import { findDependents, findOwners, selectingOwner } from '../ownership/owner-kind.ts';
import { type PodWriter, createPodWriter } from '../ownership/pod-writer.ts';
import { isActive } from '../pod/state.ts';
import { type Count, countEnds } from './count.ts';
import { type Sync, countProgress, timedSync } from './metrics.ts';
import { type Outcome, findJobCondition, deadlineInMs, interimTypes, isOver, decideJobOutcome } from './outcome.ts';
import { isTracked, jobPod, trackingFinalizer } from './pod.ts';
import { awaitingReplacement, planPods } from './plan.ts';

const recheckMs = 1000;
const ownerKind = selectingOwner(jobs);

/**
 * Indexes pods by the `namespace/name` of their Job, which may no longer exist. Only pods that still have the tracking
 * finalizer are indexed.
 */
const byTrackingJob: Index<Pod> = {
  name: 'tracking job',
  valuesOf: (pod) => {
    const job = pod.metadata.ownerReferences?.find(({ kind }) => kind === 'Job');
    return isTracked(pod) ? [`${pod.metadata.namespace}/${job?.name ?? pod.metadata.labels?.['job-name'] ?? ''}`] : [];
  },
};

export const jobController: ControllerDefinition = {
  name: 'job-controller',
  serviceAccount: 'job-controller',
  workers: 5,
  reads: [jobs, pods, namespaces],
  register(context) {
    const { caches, clock, enqueueOn } = context;
    const writer = createPodWriter(context);
    const statuses = createOwnWrites();
    enqueueOn(jobs, (job) => [keyOf(job)]);
    enqueueOn(namespaces, ({ metadata: { name, deletionTimestamp } }) =>
      deletionTimestamp === undefined ? [] : caches.of(jobs).inNamespace(name).map(keyOf),
    );
    const concernedBy = findOwners(caches, ownerKind);
    enqueueOn(pods, (pod, change) => [...concernedBy(pod, change), ...byTrackingJob.valuesOf(pod)]);

    return async (key, signal) => {
      // Wait until the cache shows the last status write. A pod whose finalizer was removed is counted only in that
      // latest status, so with a stale status the controller would create an extra pod.
      if (!statuses.areSeen(key, caches.of(jobs).revision)) return { requeueAfterMs: recheckMs };
      const job = caches.of(jobs).get(key);
      const tracking = caches.of(pods).find(byTrackingJob, key);
      const { managedBy = 'kubernetes.io/job-controller' } = job?.spec ?? {};
      if (managedBy !== 'kubernetes.io/job-controller') return undefined;
      // The pods of a deleted or finished Job no longer need to be counted, so their tracking finalizers can be
      // removed.
      const orphans = tracking.filter((pod) => !job || isOver(job) || !isControlledBy(pod, job));
      await untrack(context, orphans, signal);
      if (!job || isOver(job)) return undefined;
      return timedSync(context, job, async (sync) => {
        if (!(await writer.settle(job, signal))) return { requeueAfterMs: recheckMs };
        const owned = await findDependents(context, { owner: job, ownerKind, type: pods }, signal);
        return await advance({ context, writer, statuses, job, owned, sync, nowMs: clock.wallMs() }, signal);
      });
    };
  },
};

interface State {
  readonly context: ControllerContext;
  readonly writer: PodWriter;
  readonly statuses: OwnWrites;
  readonly job: Job;
  readonly owned: readonly Pod[];
  readonly sync: Sync;
  readonly nowMs: number;
}

async function advance(state: State, signal: AbortSignal): Promise<{ readonly requeueAfterMs: number } | undefined> {
  const { context, writer, job, owned, nowMs } = state;
  const strays = writer.alive(job, owned).filter((pod) => isActive(pod) && !isTracked(pod));
  if (strays.length > 0) {
    // Add the tracking finalizer to active pods that lack it, because otherwise they would not be counted when they
    // finish. Either such a pod was adopted, or a previous leader removed its finalizer and crashed before it deleted
    // the pod.
    await track(context, strays, signal);
    return { requeueAfterMs: recheckMs };
  }
  const count = countEnds(job, owned);
  const outcome = decideJobOutcome(job, owned, count, nowMs);
  const alive = writer.alive(job, owned);
  const plan = outcome
    ? { create: [], remove: alive.filter(isActive), waitMs: Infinity }
    : planPods(job, { pods: owned, alive, count, nowMs });
  // Also check whether the namespace is terminating. It then rejects new pods, but the Job itself is deleted only after
  // its pods.
  const namespace = context.caches.of(namespaces).get(job.metadata.namespace ?? '');
  const dying = (job.metadata.deletionTimestamp ?? namespace?.metadata.deletionTimestamp) !== undefined;
  // Remove the finalizer from surplus pods before deleting them, so that they are not counted as failures. They do
  // count as failures if the Job itself has failed.
  if (outcome?.type !== 'Failed') await untrack(context, plan.remove, signal);
  const removal = await writer.remove(job, plan.remove, signal);
  const made = dying ? [] : plan.create.map((wanted) => () => jobPod(writer, job, wanted));
  state.sync.action = plan.remove.length > 0 ? 'pods_deleted' : made.length > 0 ? 'pods_created' : 'tracking';
  const { failure: creation } = await writer.create(job, made, signal);

  const kept = outcome || dying ? new Set() : awaitingReplacement(job, owned, count);
  const released = count.noted.filter((pod) => !kept.has(pod));

  const current = await writeStatus(state, { count, outcome }, signal);
  // The status that was just written records these pods, so their tracking finalizers can now be removed.
  await untrack(context, released, signal);
  const failure = removal ?? creation;
  if (failure) throw failure;
  const isMoving = made.length + plan.remove.length + released.length > 0;
  const deadlineMs = current ? (deadlineInMs(current, nowMs) ?? Infinity) : Infinity;
  const nextMs = Math.min(isMoving ? recheckMs : Infinity, plan.waitMs, Math.max(50, deadlineMs));
  return nextMs === Infinity ? undefined : { requeueAfterMs: nextMs };
}

async function track(context: ControllerContext, strays: readonly Pod[], signal: AbortSignal): Promise<void> {
  await withFinalizers(context, strays, (finalizers) => [...finalizers, trackingFinalizer], signal);
}

async function untrack(context: ControllerContext, tracked: readonly Pod[], signal: AbortSignal): Promise<void> {
  await withFinalizers(context, tracked, (all) => all.filter((one) => one !== trackingFinalizer), signal);
}

async function withFinalizers(
  { client }: ControllerContext,
  changed: readonly Pod[],
  change: (finalizers: readonly string[]) => readonly string[],
  signal: AbortSignal,
): Promise<void> {
  const update = async (pod: Pod): Promise<void> => {
    const finalizers = change(pod.metadata.finalizers ?? []);
    await unlessNotFound(patchCached(client.resource(pods), pod, { metadata: { finalizers } }, { signal }));
  };
  const outcomes = await Promise.allSettled(changed.map(update));
  const failed = outcomes.find((outcome) => outcome.status === 'rejected');
  if (failed) throw failed.reason;
}

interface Told {
  readonly count: Count;
  readonly outcome: Outcome | undefined;
}

async function writeStatus(
  { context, statuses, job, owned, nowMs }: State,
  told: Told,
  signal: AbortSignal,
): Promise<Job | undefined> {
  const now = timestamp(nowMs);
  const { count, outcome } = told;
  const wasSuspended = findJobCondition(job, 'Suspended') !== undefined;
  const suspended = job.spec.suspend === true && (wasSuspended || !outcome);
  const active = owned.filter(isActive);
  const terminating = owned.filter((pod) => isTerminating(pod) && !isFinished(pod));
  // The terminal condition (Complete or Failed) is written only after all pods have stopped and have been counted.
  const isEnd = outcome !== undefined && active.length + terminating.length === 0 && count.isSettled;
  const conditions = withConditions(job, { outcome, isEnd, now });
  const status = {
    ...count.status,
    active: active.length,
    ready: active.filter(isReady).length,
    terminating: terminating.length,
    startTime: startTimeOf(job, { outcome, now }),
    ...(isEnd && outcome.type === 'Complete' && { completionTime: now }),
    ...(conditions.length > 0 && { conditions }),
  };
  const reported = { ...job, status };
  if (sameWhenStored(jobs, reported, job)) return job;
  try {
    const written = await context.client.resource(jobs).updateStatus(reported, { signal });
    statuses.wrote(keyOf(job), written);
    countProgress(context, { old: job, written });
    if (suspended !== wasSuspended) {
      const [reason, message] = suspended ? ['Suspended', 'Job suspended'] : ['Resumed', 'Job resumed'];
      context.recorder.record(job, { type: 'Normal', reason, message });
    }
    if (isEnd && outcome.type === 'Complete') {
      context.recorder.record(job, { type: 'Normal', reason: 'Completed', message: 'Job completed' });
    } else if (isEnd) {
      context.recorder.record(job, { type: 'Warning', reason: outcome.reason, message: outcome.message });
    }
    return written;
  } catch (error) {
    if (!isNotFound(error)) throw error;
    return undefined;
  }
}

/**
 * Returns the value for `status.startTime`. It is cleared while the Job is suspended, and reset when the Job resumes. A
 * suspended Job that finishes still gets a start time, because the API server requires one on a finished Job unless
 * `completions` is 0.
 */
function startTimeOf(
  job: Job,
  { outcome, now }: { readonly outcome: Outcome | undefined; readonly now: string },
): string | undefined {
  const { startTime = now } = job.status ?? {};
  if (job.spec.suspend === true) return outcome && job.spec.completions !== 0 ? startTime : undefined;
  return findJobCondition(job, 'Suspended') ? now : startTime;
}

function withConditions(
  job: Job,
  { outcome, isEnd, now }: { readonly outcome: Outcome | undefined; readonly isEnd: boolean; readonly now: string },
): readonly JobCondition[] {
  const known = job.status?.conditions ?? [];
  const put = (conditions: readonly JobCondition[], condition: JobCondition): readonly JobCondition[] => {
    const old = conditions.find(({ type }) => type === condition.type);
    if (old?.status === condition.status) return conditions;
    return [...conditions.filter((one) => one !== old), { ...condition, lastProbeTime: now, lastTransitionTime: now }];
  };
  let conditions = known;
  const suspended = job.spec.suspend === true;
  if (suspended && !outcome)
    conditions = put(conditions, {
      type: 'Suspended',
      status: 'True',
      reason: 'JobSuspended',
      message: 'Job suspended',
    });
  if (!suspended && known.some(({ type }) => type === 'Suspended')) {
    conditions = put(conditions, { type: 'Suspended', status: 'False', reason: 'JobResumed', message: 'Job resumed' });
  }
  if (!outcome) return conditions;
  const { type, reason, message } = outcome;
  conditions = put(conditions, { type: interimTypes[type], status: 'True', reason, message });
  return isEnd ? put(conditions, { type, status: 'True', reason, message }) : conditions;
}
