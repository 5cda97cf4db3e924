/**
 * The CronJob controller, which creates one Job for each scheduled time. A Job's name is derived from its scheduled
 * time, so a retried create cannot produce a second Job.
 */
import {
  type CronJob,
  type CronJobStatus,
  type Job,
  controllerOf,
  controllerReference,
  cronJobs,
  isControlledBy,
  jobs,
  sameWhenStored,
  timestamp,
} from '@flotilla/api';
import { isAlreadyExists, isNamespaceTerminating, isNotFound, keyOf } from '@flotilla/api-client';
import { errorMessageOf } from '@flotilla/base';
import type { ControllerContext, ControllerDefinition } from '../framework/controller.ts';
import { isOver } from '../job/outcome.ts';
import { byController } from '../ownership/indexes.ts';
import { createOwnWrites } from '../ownership/own-writes.ts';
import { nothingSelected, findOwners } from '../ownership/owner-kind.ts';

import { expiredJobs, referenceTo, removeJob, scheduledAnnotation, statusFrom } from './history.ts';
import { type Schedule, dueSince, manyMissed, compileCronSchedule } from './schedule.ts';

/** Milliseconds added to the delay until the next scheduled time, so that the reconcile never runs too early. */
const slackMs = 100;
const recheckMs = 1000;

export const cronJobController: ControllerDefinition = {
  name: 'cronjob-controller',
  serviceAccount: 'cronjob-controller',
  workers: 5,
  reads: [cronJobs, jobs],
  register(context) {
    const { caches, clock, enqueueOn } = context;
    const [statuses, creations] = [createOwnWrites(), createOwnWrites()];
    enqueueOn(cronJobs, (cronJob) => [keyOf(cronJob)]);
    enqueueOn(jobs, findOwners(caches, nothingSelected(cronJobs)));

    return async (key, signal) => {
      // The reconcile waits until both caches show the controller's last writes. Otherwise a new Job would be reported
      // as unexpected, or a replaced Job as missing.
      const isSeen =
        statuses.areSeen(key, caches.of(cronJobs).revision) && creations.areSeen(key, caches.of(jobs).revision);
      if (!isSeen) return { requeueAfterMs: recheckMs };
      const cronJob = caches.of(cronJobs).get(key);
      if (!cronJob) return undefined;
      const children = await childrenOf(context, cronJob, signal);
      const state = { context, cronJob, children, nowMs: clock.wallMs() };
      const status = statusFrom(context, cronJob, children);
      for (const job of expiredJobs(cronJob, children)) await removeJob(context, { cronJob, job }, signal);
      const schedule = cronJob.metadata.deletionTimestamp === undefined ? readSchedule(state) : undefined;
      const started: Started = schedule
        ? await startDue(state, { schedule, status }, signal)
        : { status, nextMs: undefined };
      if (started.job) creations.wrote(key, started.job);
      const written = await writeStatus(state, started.status, signal);
      if (written) statuses.wrote(key, written);
      return started.nextMs === undefined ? undefined : { requeueAfterMs: started.nextMs - state.nowMs + slackMs };
    };
  },
};

/**
 * Returns the Jobs of a CronJob. A Job that the status lists but the cache lacks is read from the API server, because
 * otherwise a second Job could start despite `concurrencyPolicy: Forbid`.
 */
async function childrenOf(
  { caches, client }: ControllerContext,
  { metadata: { namespace, uid = '' }, status }: CronJob,
  signal: AbortSignal,
): Promise<readonly Job[]> {
  const children = [...caches.of(jobs).find(byController, uid)];
  for (const { name = '', uid: listed } of status?.active ?? []) {
    if (children.some(({ metadata }) => metadata.uid === listed)) continue;
    const job = await client.resource(jobs).get({ namespace, name }, { signal }).catch(undefinedIfGone);
    if (job && job.metadata.uid === listed && controllerOf(job)?.uid === uid) children.push(job);
  }
  return children;
}

interface State {
  readonly context: ControllerContext;
  readonly cronJob: CronJob;
  readonly children: readonly Job[];
  readonly nowMs: number;
}

/**
 * Parses a CronJob's schedule. Returns undefined if the CronJob is suspended, or if the schedule is invalid, which also
 * records a warning Event.
 */
function readSchedule({ context, cronJob }: State): Schedule | undefined {
  const { schedule, timeZone, suspend } = cronJob.spec;
  if (suspend === true) return undefined;
  try {
    return compileCronSchedule(schedule, timeZone);
  } catch (error) {
    const message = `unparseable schedule: ${JSON.stringify(schedule)} : ${errorMessageOf(error)}`;
    context.recorder.record(cronJob, { type: 'Warning', reason: 'UnparseableSchedule', message });
    return undefined;
  }
}

interface Started {
  readonly status: CronJobStatus;
  readonly nextMs: number | undefined;
  readonly job?: Job | undefined;
}

async function startDue(
  { context, cronJob, children, nowMs }: State,
  { schedule, status }: { readonly schedule: Schedule; readonly status: CronJobStatus },
  signal: AbortSignal,
): Promise<Started> {
  const { recorder } = context;
  const { startingDeadlineSeconds, concurrencyPolicy } = cronJob.spec;
  const deadlineMs = Number(startingDeadlineSeconds ?? Infinity) * 1000;
  const lastMs = Date.parse(status.lastScheduleTime ?? cronJob.metadata.creationTimestamp ?? '');
  const { dueMs, nextMs, missed } = dueSince(schedule, { sinceMs: Math.max(lastMs, nowMs - deadlineMs), nowMs });
  if (missed > manyMissed) {
    const message = `too many missed start times: ${missed}. Set or decrease .spec.startingDeadlineSeconds or check clock skew`;
    recorder.record(cronJob, { type: 'Warning', reason: 'TooManyMissedTimes', message });
  }
  const unchanged = { status, nextMs };
  if (dueMs === undefined) return unchanged;
  if (dueMs + deadlineMs < nowMs) {
    const message = `Missed scheduled time to start a job: ${new Date(dueMs).toISOString()}`;
    recorder.record(cronJob, { type: 'Warning', reason: 'MissSchedule', message });
    return unchanged;
  }
  // The Job for this scheduled time may already exist if the status write failed after it was created. That Job is
  // excluded because it is not an earlier run.
  const running = children.filter((job) => !isOver(job) && job.metadata.name !== jobName(cronJob, dueMs));
  if (concurrencyPolicy === 'Forbid' && running.length > 0) {
    const message = 'Not starting job because prior execution is running and concurrency policy is Forbid';
    recorder.record(cronJob, { type: 'Normal', reason: 'JobAlreadyActive', message });
    return unchanged;
  }
  const replaced = concurrencyPolicy === 'Replace' ? running : [];
  for (const job of replaced) await removeJob(context, { cronJob, job }, signal);
  const job = await createJob(context, { cronJob, dueMs }, signal);
  const kept = (status.active ?? []).filter(({ uid }) => !replaced.some(({ metadata }) => metadata.uid === uid));
  const isListed = job && kept.some(({ uid }) => uid === job.metadata.uid);
  const active = job && !isListed ? [...kept, referenceTo(job)] : kept;
  return { status: { ...status, active, lastScheduleTime: timestamp(dueMs) }, nextMs, job };
}

function jobName({ metadata }: CronJob, dueMs: number): string {
  return `${metadata.name}-${Math.floor(dueMs / 60_000)}`;
}

/**
 * Creates the Job for a scheduled time, or returns that Job if it already exists. Returns undefined if the namespace is
 * terminating. It also returns undefined after a name conflict with a Job that has since been deleted or that this
 * CronJob does not control. Other errors are thrown.
 */
async function createJob(
  { client, recorder, metrics, clock }: ControllerContext,
  { cronJob, dueMs }: { readonly cronJob: CronJob; readonly dueMs: number },
  signal: AbortSignal,
): Promise<Job | undefined> {
  const { metadata, spec } = cronJob.spec.jobTemplate;
  const at = { namespace: cronJob.metadata.namespace, name: jobName(cronJob, dueMs) };
  const annotations = { ...metadata.annotations, [scheduledAnnotation]: timestamp(dueMs) };
  const ownerReferences = [controllerReference(cronJob)];
  const wanted: Job = {
    apiVersion: 'batch/v1',
    kind: 'Job',
    metadata: { ...at, labels: metadata.labels, annotations, ownerReferences },
    spec,
  };
  try {
    const job = await client.resource(jobs).create(wanted, { signal });
    metrics.cronJobSkew.with().observe((clock.wallMs() - dueMs) / 1000);
    recorder.record(cronJob, { type: 'Normal', reason: 'SuccessfulCreate', message: `Created job ${at.name}` });
    return job;
  } catch (error) {
    if (isNamespaceTerminating(error)) return undefined;
    if (isAlreadyExists(error)) {
      // An earlier reconcile may have created the Job without recording it in the status, so the existing Job is used
      // if this CronJob controls it.
      const found = await client.resource(jobs).get(at, { signal }).catch(undefinedIfGone);
      return found && isControlledBy(found, cronJob) ? found : undefined;
    }
    const message = `Error creating job: ${errorMessageOf(error)}`;
    recorder.record(cronJob, { type: 'Warning', reason: 'FailedCreate', message });
    throw error;
  }
}

function undefinedIfGone(error: unknown): undefined {
  if (!isNotFound(error)) throw error;
}

/**
 * Writes the CronJob's status and returns the updated CronJob. Returns undefined if the status is unchanged or the
 * CronJob was deleted.
 */
async function writeStatus(
  { context, cronJob }: State,
  status: CronJobStatus,
  signal: AbortSignal,
): Promise<CronJob | undefined> {
  const reported = { ...cronJob, status };
  if (sameWhenStored(cronJobs, reported, cronJob)) return undefined;
  return await context.client.resource(cronJobs).updateStatus(reported, { signal }).catch(undefinedIfGone);
}
