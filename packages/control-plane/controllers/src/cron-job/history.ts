/**
 * Tracks the Jobs of a CronJob: computes the CronJob's status from them, and finds and deletes finished Jobs beyond the
 * history limits.
 */
import { type CronJob, type CronJobStatus, type Job, type ObjectReference, jobs } from '@flotilla/api';
import { isNotFound } from '@flotilla/api-client';
import type { ControllerContext } from '../framework/controller.ts';
import { findJobCondition, isOver } from '../job/outcome.ts';

export const scheduledAnnotation = 'batch.kubernetes.io/cronjob-scheduled-timestamp';

/**
 * Computes a CronJob's status from its Jobs: the active Jobs and the last successful time. It also records Events for
 * finished, missing and unexpected Jobs.
 */
export function statusFrom({ recorder }: ControllerContext, cronJob: CronJob, children: readonly Job[]): CronJobStatus {
  const { status = {} } = cronJob;
  const listed = new Set((status.active ?? []).map(({ uid }) => uid));
  const expired = expiredJobs(cronJob, children);
  let lastSuccessful = status.lastSuccessfulTime;
  const active: ObjectReference[] = [];
  for (const child of children) {
    const { uid, name } = child.metadata;
    const succeeded = findJobCondition(child, 'Complete') && child.status?.completionTime;
    if (succeeded && !(lastSuccessful && Date.parse(lastSuccessful) >= Date.parse(succeeded)))
      lastSuccessful = succeeded;
    if (!isOver(child)) {
      active.push(referenceTo(child));
      if (!listed.has(uid) && !isUnrecordedRun(child, status)) {
        const message = `Saw a job that the controller did not create or forgot: ${name}`;
        recorder.record(cronJob, { type: 'Warning', reason: 'UnexpectedJob', message });
      }
    } else if (listed.has(uid) && !expired.includes(child)) {
      const condition = findJobCondition(child, 'Complete') ? 'Complete' : 'Failed';
      const message = `Saw completed job: ${name}, condition: ${condition}`;
      recorder.record(cronJob, { type: 'Normal', reason: 'SawCompletedJob', message });
    }
  }
  for (const { uid, name } of status.active ?? []) {
    if (children.some(({ metadata }) => metadata.uid === uid)) continue;
    recorder.record(cronJob, { type: 'Normal', reason: 'MissingJob', message: `Active job went missing: ${name}` });
  }
  return {
    ...status,
    active: active.length > 0 ? active : undefined,
    ...(lastSuccessful !== undefined && { lastSuccessfulTime: lastSuccessful }),
  };
}

/**
 * Returns true if the Job was scheduled after the CronJob's `lastScheduleTime`, meaning that its run was not recorded.
 * That happens when the status write conflicts with a user's edit of the CronJob.
 */
function isUnrecordedRun({ metadata }: Job, { lastScheduleTime = '' }: CronJobStatus): boolean {
  return (metadata.annotations?.[scheduledAnnotation] ?? '') > lastScheduleTime;
}

export function referenceTo({ apiVersion, kind, metadata }: Job): ObjectReference {
  const { namespace, name, uid, resourceVersion } = metadata;
  return { apiVersion, kind, namespace, name, uid, resourceVersion };
}

/**
 * Returns the finished Jobs that exceed `successfulJobsHistoryLimit` or `failedJobsHistoryLimit`, oldest first within
 * each group.
 */
export function expiredJobs(cronJob: CronJob, children: readonly Job[]): readonly Job[] {
  const { successfulJobsHistoryLimit = 3, failedJobsHistoryLimit = 1 } = cronJob.spec;
  const begun = ({ status, metadata }: Job): string =>
    `${status?.startTime ?? metadata.creationTimestamp} ${metadata.name}`;
  const ofType = (type: string): readonly Job[] =>
    children.filter((child) => findJobCondition(child, type)).sort((a, b) => (begun(a) < begun(b) ? -1 : 1));
  const beyond = (all: readonly Job[], limit: number): readonly Job[] => all.slice(0, Math.max(0, all.length - limit));
  return [
    ...beyond(ofType('Complete'), successfulJobsHistoryLimit),
    ...beyond(ofType('Failed'), failedJobsHistoryLimit),
  ];
}

export async function removeJob(
  { client, recorder }: ControllerContext,
  { cronJob, job }: { readonly cronJob: CronJob; readonly job: Job },
  signal: AbortSignal,
): Promise<void> {
  const { name, namespace, uid = '', deletionTimestamp } = job.metadata;
  if (deletionTimestamp !== undefined) return;
  const options = { propagationPolicy: 'Background', preconditions: { uid } };
  try {
    await client.resource(jobs).delete({ name, namespace }, options, { signal });
  } catch (error) {
    if (!isNotFound(error)) throw error;
    return;
  }
  recorder.record(cronJob, { type: 'Normal', reason: 'SuccessfulDelete', message: `Deleted job ${name}` });
}
