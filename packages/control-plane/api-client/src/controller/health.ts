/** Counts a controller's failed reconciles, and finds the ones that are stuck. */
import type { Clock } from '@flotilla/base';
import type { Metrics } from '@flotilla/base/metrics';

export interface ReconcileHealth {
  countFailure(): void;
  /** Runs a reconcile, which counts as stuck if it is still running well after its deadline. */
  track<T>(key: string, reconcile: () => Promise<T>): Promise<T>;
  /** Describes the oldest stuck reconcile, if there is one. */
  problem(): string | undefined;
}

/** The time that a reconcile has to react to its signal. */
const graceMs = 10_000;

interface HealthOptions {
  readonly name: string;
  readonly timeoutMs: number;
  readonly metrics: Metrics;
  readonly clock: Clock;
}

export function createReconcileHealth({ name, timeoutMs, metrics, clock }: HealthOptions): ReconcileHealth {
  const failures = metrics.counter({
    name: 'controller_runtime_reconcile_errors_total',
    help: 'Reconciles that failed or exceeded their deadline.',
    labels: ['controller'],
  });
  const running = new Set<{ readonly key: string; readonly startedMs: number }>();
  return {
    countFailure: () => failures.with(name).add(),
    async track(key, reconcile) {
      const entry = { key, startedMs: clock.monotonicMs() };
      running.add(entry);
      try {
        return await reconcile();
      } finally {
        running.delete(entry);
      }
    },
    problem() {
      const [oldest] = running;
      if (!oldest) return undefined;
      const ageMs = clock.monotonicMs() - oldest.startedMs;
      if (ageMs < timeoutMs + graceMs) return undefined;
      return `the reconcile of ${oldest.key} has been running for ${Math.round(ageMs / 1000)} s`;
    },
  };
}
