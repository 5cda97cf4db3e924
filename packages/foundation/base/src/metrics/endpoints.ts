/** The health and metrics endpoints of a component that has no other HTTP API. */
import { type Metric, formatExposition, expositionType } from './exposition.ts';
import { type CheckResult, createHealthMetrics } from './health-metrics.ts';
import type { Metrics } from './metrics.ts';

export interface PlainResponse {
  readonly code: number;
  readonly text: string;
  /** Default: plain text. */
  readonly type?: string;
}

export interface Endpoint {
  /** True for the health checks, which probes ask without credentials. */
  readonly isPublic: boolean;
  respond(): PlainResponse | Promise<PlainResponse>;
}

export interface EndpointOptions {
  readonly metrics: Metrics;
  /** The checks of `/readyz`. Default: none. */
  readonly readiness?: () => readonly CheckResult[];
  /** The metrics of `/metrics/resources`. Default: no such endpoint. */
  readonly resources?: () => readonly Metric[];
}

const ping: CheckResult = { name: 'ping', problem: undefined };

/** Returns the endpoints by path. */
export function createEndpoints({ metrics, readiness, resources }: EndpointOptions): ReadonlyMap<string, Endpoint> {
  const slis = createHealthMetrics();
  const health = (type: string, checks?: () => readonly CheckResult[]): Endpoint => ({
    isPublic: true,
    respond() {
      const results = [ping, ...(checks?.() ?? [])];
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
