/**
 * Prometheus metrics, as `@flotilla/base/metrics`: a separate entry point, because most processes serve no metrics and
 * need not load the library. Each running component has a registry of its own, so that several fit in one process.
 */
export { Counter, Gauge, Histogram, Registry } from 'prom-client';
export { type HealthServer, startHealthServer } from './health-server.ts';
export { addProcessMetrics } from './process-metrics.ts';
