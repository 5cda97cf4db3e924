/** Records the metrics of the Job controller, with the same label values as kube-controller-manager. */
import type { Job } from '@flotilla/api';
import type { ControllerContext } from '../framework/controller.ts';
import { findJobCondition, isOver } from './outcome.ts';
import { isIndexed } from './pod.ts';

/**
 * The state of a Job sync in progress, for the `action` metric label. The action is `reconciling` while the sync waits
 * for the cache to show earlier writes.
 */
export interface Sync {
  action: 'reconciling' | 'tracking' | 'pods_created' | 'pods_deleted';
}

const modeOf = (job: Job): string => (isIndexed(job) ? 'Indexed' : 'NonIndexed');

export async function timedSync<T>(
  { metrics, clock }: ControllerContext,
  job: Job,
  run: (sync: Sync) => Promise<T>,
): Promise<T> {
  const startedMs = clock.monotonicMs();
  const sync: Sync = { action: 'reconciling' };
  let result = 'error';
  try {
    const requeue = await run(sync);
    result = 'success';
    return requeue;
  } finally {
    metrics.jobSyncs.with(modeOf(job), result, sync.action).add();
    metrics.jobSyncSeconds.with(modeOf(job), result, sync.action).observe((clock.monotonicMs() - startedMs) / 1000);
  }
}

/** Updates the metrics for finished pods and finished Jobs, based on the difference that a status write has made. */
export function countProgress({ metrics }: ControllerContext, { old, written }: { old: Job; written: Job }): void {
  for (const result of ['succeeded', 'failed'] as const) {
    // The difference can be negative, because scaling down an Indexed Job reduces its count of succeeded pods.
    const added = Math.max(0, (written.status?.[result] ?? 0) - (old.status?.[result] ?? 0));
    metrics.jobPodsFinished.with(modeOf(old), result).add(added);
  }
  if (!isOver(written)) return;
  const failed = findJobCondition(written, 'Failed');
  const reason = (failed ?? findJobCondition(written, 'Complete'))?.reason ?? '';
  metrics.jobsFinished.with(modeOf(old), failed ? 'failed' : 'succeeded', reason).add();
}
