/** Kubernetes' component metrics and health checks, as `@flotilla/api-client/monitoring`. */
export { clientMetrics } from './client-metrics.ts';
export {
  type DelegatedAccess,
  type RequestedAccess,
  anonymousUser,
  createDelegatedAccess,
} from './delegated-access.ts';
export { type MetricsServer, type SecureServing, startMetricsServer } from './metrics-server.ts';
