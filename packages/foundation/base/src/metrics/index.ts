/**
 * The public API of `@flotilla/base/metrics`, a small Prometheus client. Each component has its own `Metrics` registry,
 * so that several components can run in one process.
 */
export { type FlagValues, createDebugPages } from './debug-pages.ts';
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
export { prefersProtobuf, protobufExpositionType } from './protobuf-exposition.ts';
export { type QueueObserver, type WorkQueueMetrics, workQueueMetrics } from './work-queue-metrics.ts';
