/** Exposes the health of the controllers as readiness checks and as metrics. */
import { type CheckResult, type Metric, buildGauge } from '@flotilla/base/metrics';
import { type ControllerHealth, cachesName } from './board.ts';

/**
 * Returns one readiness check per running controller. A standby controller manager runs no controllers, so it has no
 * checks and is ready, which is correct because it can take over immediately.
 */
export function controllerReadinessChecks(all: readonly ControllerHealth[]): readonly CheckResult[] {
  return all.map((health) => ({ name: health.name, problem: health.isStuck ? problemOf(health) : undefined }));
}

function problemOf({ name, depth, oldestMs }: ControllerHealth): string {
  const seconds = Math.round(oldestMs / 1000);
  if (name === cachesName) return `not synced after ${seconds} s, so no controller is running`;
  return `${depth} keys queued, the oldest for ${seconds} s, and no reconcile has finished`;
}

/** Returns gauges for the health of each controller. These metrics do not exist in Kubernetes. */
export function healthMetrics(all: readonly ControllerHealth[]): readonly Metric[] {
  const gauge = (name: string, help: string, read: (health: ControllerHealth) => number | undefined): Metric => {
    const samples = all.flatMap((health) => {
      const value = read(health);
      return value === undefined ? [] : { labels: { name: health.name }, value };
    });
    return buildGauge(name, help, samples);
  };
  return [
    gauge('workqueue_working', 'Number of keys being processed.', ({ working }) => working),
    gauge(
      'workqueue_oldest_seconds',
      'Age of the oldest queued or in-progress key.',
      ({ oldestMs }) => oldestMs / 1000,
    ),
    gauge('controller_last_success_seconds', 'Time since the last successful reconcile.', ({ sinceSuccessMs }) =>
      sinceSuccessMs === undefined ? undefined : sinceSuccessMs / 1000,
    ),
    gauge(
      'controller_failing_seconds',
      'How long every reconcile has been failing.',
      ({ failingMs }) => failingMs / 1000,
    ),
  ];
}
