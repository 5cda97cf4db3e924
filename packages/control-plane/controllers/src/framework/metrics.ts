/**
 * Defines the controller metrics that are stable in kube-controller-manager. Their values are preserved across
 * leadership terms.
 */
import { type Metrics, exponentialBuckets, workQueueMetrics } from '@flotilla/base/metrics';

export type ControllerMetrics = ReturnType<typeof controllerMetrics>;

export function controllerMetrics(metrics: Metrics) {
  const syncLabels = ['completion_mode', 'result', 'action'] as const;
  return {
    queues: workQueueMetrics(metrics),
    cronJobSkew: metrics.histogram({
      name: 'cronjob_controller_job_creation_skew_duration_seconds',
      help: "Time from a CronJob's scheduled time to the creation of its Job.",
      buckets: exponentialBuckets({ start: 1, factor: 2, count: 10 }),
    }),
    jobSyncs: metrics.counter({ name: 'job_controller_job_syncs_total', help: 'Job syncs.', labels: syncLabels }),
    jobSyncSeconds: metrics.histogram({
      name: 'job_controller_job_sync_duration_seconds',
      help: 'Duration of a Job sync.',
      labels: syncLabels,
      buckets: exponentialBuckets({ start: 0.004, factor: 2, count: 15 }),
    }),
    jobsFinished: metrics.counter({
      name: 'job_controller_jobs_finished_total',
      help: 'Finished Jobs.',
      labels: ['completion_mode', 'result', 'reason'],
    }),
    jobPodsFinished: metrics.counter({
      name: 'job_controller_job_pods_finished_total',
      help: "Finished pods that are counted in their Job's status.",
      labels: ['completion_mode', 'result'],
    }),
    nodeEvictions: metrics.counter({
      name: 'node_collector_evictions_total',
      help: 'Nodes that were tainted to evict their pods.',
      labels: ['zone'],
    }),
  };
}
