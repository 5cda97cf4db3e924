/** Prometheus metrics, as `@flotilla/base/metrics`. Each component has its own `Metrics`, so that several fit in one process. */
export { type Endpoint, type EndpointOptions, type PlainResponse, createEndpoints } from './endpoints.ts';
export { type Metric, type Sample, buildCounter, formatExposition, expositionType, buildGauge } from './exposition.ts';
export { type CheckResult, type HealthMetrics, createHealthMetrics } from './health-metrics.ts';
export {
  type Distribution,
  type Family,
  type Layout,
  Metrics,
  type Tally,
  defaultBuckets,
  exponentialBuckets,
} from './metrics.ts';
export { buildInfo, processMetrics } from './process-metrics.ts';
export { type QueueObserver, type WorkQueueMetrics, workQueueMetrics } from './work-queue-metrics.ts';
