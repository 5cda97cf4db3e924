/** Provides the health and metrics endpoints for a component that has no other HTTP API. */
import { type Metric, formatExposition, expositionType } from './exposition.ts';
import { type CheckResult, createHealthMetrics } from './health-metrics.ts';
import type { Metrics } from './metrics.ts';

export interface PlainResponse {
  readonly code: number;
  readonly text: string;
  /** The Content-Type of the response. Default: plain text. */
  readonly type?: string;
}

export interface Endpoint {
  /**
   * True if the endpoint needs no authentication. The health endpoints are public, because probes send no credentials.
   */
  readonly isPublic: boolean;
  /** @param accept the request's `Accept` header. */
  respond(accept?: string): PlainResponse | Promise<PlainResponse>;
}

export interface EndpointOptions {
  readonly metrics: Metrics;
  /** Runs the checks for all three health endpoints. Default: no checks. */
  readonly liveness?: () => readonly CheckResult[];
  /** Runs the further checks for `/readyz`. Default: no checks. */
  readonly readiness?: () => readonly CheckResult[];
  /** Returns the metrics for `/metrics/resources`. If it is omitted, that endpoint is not served. */
  readonly resources?: () => readonly Metric[];
}

const ping: CheckResult = { name: 'ping', problem: undefined };

/** Creates the health and metrics endpoints, keyed by URL path. */
export function createEndpoints({
  metrics,
  liveness,
  readiness,
  resources,
}: EndpointOptions): ReadonlyMap<string, Endpoint> {
  const slis = createHealthMetrics();
  const health = (type: string, checks?: () => readonly CheckResult[]): Endpoint => ({
    isPublic: true,
    respond() {
      const results = [ping, ...(liveness?.() ?? []), ...(checks?.() ?? [])];
      slis.record(type, results);
      const lines = results.flatMap(({ name, problem }) =>
        problem === undefined ? [] : `[-]${name} failed: ${problem}\n`,
      );
      return lines.length === 0
        ? { code: 200, text: 'ok' }
        : { code: 500, text: `${lines.join('')}${type} check failed\n` };
    },
  });
  const scrape = (read: () => string | Promise<string>): Endpoint => ({
    isPublic: false,
    respond: async () => ({ code: 200, text: await read(), type: expositionType }),
  });
  const endpoints = new Map([
    ['/healthz', health('healthz')],
    ['/livez', health('livez')],
    ['/readyz', health('readyz', readiness)],
    ['/metrics', scrape(() => metrics.text())],
    ['/metrics/slis', scrape(() => slis.text())],
  ]);
  if (resources)
    endpoints.set(
      '/metrics/resources',
      scrape(() => formatExposition(resources())),
    );
  return endpoints;
}
