/** Serves the findings about the cluster at `/flotilla/status` and `/metrics/findings`. Nothing is checked until somebody asks. */
import type { Finding, StatusReport } from '@flotilla/api';
import { type Clock, createTtlCache } from '@flotilla/base';
import { buildGauge, formatExposition } from '@flotilla/base/metrics';

export interface ServedFindings {
  report(): Promise<StatusReport>;
  /** In Prometheus' text format. */
  metrics(): Promise<string>;
}

/** Clients that ask at the same time share one run of the checks, and so do those that ask within this time after it. */
const reuseMs = 1_000;

export function serveFindings(check: () => Promise<readonly Finding[]>, clock: Clock): ServedFindings {
  const latest = createTtlCache<readonly Finding[]>({ clock, capacity: 1, ttlMs: () => reuseMs });
  return {
    report: async () => ({ findings: await latest.get('', check) }),
    metrics: async () => formatFindings(await latest.get('', check)),
  };
}

function formatFindings(findings: readonly Finding[]): string {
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
