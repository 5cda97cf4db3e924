/**
 * The entry point `@flotilla/api-client/monitoring`, which provides the metrics and health checks of Kubernetes
 * components.
 */
export { clientMetrics } from './client-metrics.ts';
export { anonymousUser, createDelegatedAccess } from './delegated-access.ts';
export { type SecureServing, startMetricsServer } from './metrics-server.ts';
