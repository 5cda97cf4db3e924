/**
 * The TTL-after-finished controller. It deletes a Job and its pods once `ttlSecondsAfterFinished` has passed since the
 * Job finished.
 */
import { type Job, jobs } from '@flotilla/api';
import { isConflict, isNotFound, keyOf } from '@flotilla/api-client';
import type { ControllerDefinition } from '../framework/controller.ts';
import { findJobCondition } from '../job/outcome.ts';

export const ttlAfterFinishedController: ControllerDefinition = {
  name: 'ttl-after-finished-controller',
  serviceAccount: 'ttl-after-finished-controller',
  workers: 5,
  reads: [jobs],
  register({ caches, client, clock, enqueueOn }) {
    enqueueOn(jobs, (job) => (expiryMs(job) === undefined ? [] : [keyOf(job)]));
    return async (key, signal) => {
      const cached = caches.of(jobs).get(key);
      const leftMs = cached ? leftOf(cached, clock.wallMs()) : undefined;
      if (!cached || leftMs === undefined) return undefined;
      if (leftMs > 0) return { requeueAfterMs: leftMs };
      try {
        // Read the Job from the API server before deleting it, because its TTL may have been extended since it was
        // cached.
        const fresh = await client.resource(jobs).get(cached.metadata, { signal });
        const freshLeftMs = leftOf(fresh, clock.wallMs());
        if (freshLeftMs === undefined) return undefined;
        if (freshLeftMs > 0) return { requeueAfterMs: freshLeftMs };
        const { uid = '', resourceVersion } = fresh.metadata;
        const options = { propagationPolicy: 'Foreground', preconditions: { uid, resourceVersion } };
        await client.resource(jobs).delete(fresh.metadata, options, { signal });
      } catch (error) {
        if (!isNotFound(error) && !isConflict(error)) throw error;
      }
      return undefined;
    };
  },
};

/**
 * Returns the time when a finished Job expires, in milliseconds since the epoch. Returns undefined if the Job has no
 * TTL, has not finished, or is already being deleted.
 */
function expiryMs(job: Job): number | undefined {
  const { ttlSecondsAfterFinished } = job.spec;
  const end = findJobCondition(job, 'Complete') ?? findJobCondition(job, 'Failed');
  if (ttlSecondsAfterFinished === undefined || !end || job.metadata.deletionTimestamp !== undefined) return undefined;
  return Date.parse(end.lastTransitionTime ?? '') + ttlSecondsAfterFinished * 1000;
}

function leftOf(job: Job, nowMs: number): number | undefined {
  const atMs = expiryMs(job);
  return atMs === undefined ? undefined : atMs - nowMs;
}
