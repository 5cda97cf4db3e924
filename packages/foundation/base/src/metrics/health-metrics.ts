/** Records the results of health checks as metrics for `/metrics/slis`, in the same format as Kubernetes components. */
import { Metrics } from './metrics.ts';
import { processStartTime } from './process-metrics.ts';

export interface CheckResult {
  readonly name: string;
  /** The reason why the check failed, or undefined if it passed. */
  readonly problem: string | undefined;
}

export interface HealthMetrics {
  /**
   * Records the results of one run of a health endpoint's checks.
   * @param type the endpoint: `healthz`, `livez` or `readyz`
   */
  record(type: string, results: readonly CheckResult[]): void;
  text(): Promise<string>;
}

export function createHealthMetrics(): HealthMetrics {
  const metrics = new Metrics();
  const latest = metrics.gauge({
    name: 'kubernetes_healthcheck',
    help: 'The latest result of a health check: 1 if it passed.',
    labels: ['name', 'type'],
  });
  const total = metrics.counter({
    name: 'kubernetes_healthchecks_total',
    help: 'Health checks by result.',
    labels: ['name', 'status', 'type'],
  });
  metrics.collect(() => [processStartTime]);
  return {
    record(type, results) {
      for (const { name, problem } of results) {
        latest.with(name, type).value = problem === undefined ? 1 : 0;
        total.with(name, problem === undefined ? 'success' : 'error', type).add();
      }
    },
    text: () => metrics.text(),
  };
}
