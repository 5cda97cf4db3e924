/** What components need to be monitored as those of Kubernetes are, as `@flotilla/api-client/monitoring`. */
export { type WorkQueueMetrics, clientMetrics, workQueueMetrics } from './client-metrics.ts';
export {
  type DelegatedAccess,
  type RequestedAccess,
  anonymousUser,
  createDelegatedAccess,
} from './delegated-access.ts';
export { type MetricsServer, type SecureServing, startMetricsServer } from './metrics-server.ts';
