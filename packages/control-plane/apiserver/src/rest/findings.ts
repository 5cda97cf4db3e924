/**
 * Serves the results of the cluster health checks (findings) at `/flotilla/status` and `/metrics/findings`. The checks
 * run only on request.
 */
import type { StatusReport } from '@flotilla/api';
import { type Clock, createTtlCache } from '@flotilla/base';
import { buildGauge, formatExposition } from '@flotilla/base/metrics';

export interface ServedFindings {
  report(): Promise<StatusReport>;
  /** Returns the findings as metrics in the Prometheus text format. */
  metrics(): Promise<string>;
}

/**
 * How long the result of the checks is reused for later requests. Concurrent requests also share one run of the checks.
 */
const reuseMs = 1_000;

export function serveFindings(check: () => Promise<StatusReport>, clock: Clock): ServedFindings {
  const latest = createTtlCache<StatusReport>({ clock, capacity: 1, ttlMs: () => reuseMs });
  return {
    report: async () => latest.get('', check),
    metrics: async () => formatFindings(await latest.get('', check)),
  };
}

function formatFindings({ findings }: StatusReport): string {
  const samples = new Map<string, { labels: Record<string, string>; value: number }>();
  for (const { code, subject } of findings) {
    const key = `${code} ${subject}`;
    samples.set(key, { labels: { code, subject }, value: (samples.get(key)?.value ?? 0) + 1 });
  }
  return formatExposition([
    buildGauge('flotilla_status_healthy', '1 if every check was made and has passed.', Number(findings.length === 0)),
    buildGauge('flotilla_status_findings', 'The number of findings, by code and subject.', [...samples.values()]),
  ]);
}
