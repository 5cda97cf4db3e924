/** The controllers' health and metrics over HTTP. */
import type { Gauge, HealthServer, Registry } from '@flotilla/base/metrics';
import { type ControllerHealth, cachesName } from './board.ts';

export interface ControllersHealthOptions {
  /** `host:port`; port 0 takes a free one. */
  readonly address: string;
  readonly controllers: { readonly isLeader: boolean; health(): readonly ControllerHealth[] };
}

/** A standby also reports ready, since it can take over immediately. */
export async function serveControllersHealth({
  address,
  controllers,
}: ControllersHealthOptions): Promise<HealthServer> {
  // Loaded only here, because most controller managers serve no metrics.
  const library = await import('@flotilla/base/metrics');
  return library.startHealthServer({
    address,
    metrics: metricsOf(controllers, library),
    problems: () =>
      controllers
        .health()
        .filter(({ isStuck }) => isStuck)
        .map(problemOf),
  });
}

function problemOf({ name, depth, oldestMs }: ControllerHealth): string {
  const seconds = Math.round(oldestMs / 1000);
  if (name === cachesName) return `${name} failed: not synced after ${seconds} s, so no controller is running`;
  return `${name} failed: ${depth} keys queued, the oldest for ${seconds} s, and no reconcile has finished`;
}

function metricsOf(
  controllers: ControllersHealthOptions['controllers'],
  library: typeof import('@flotilla/base/metrics'),
): Registry {
  const registry = new library.Registry();
  const gauge = (name: string, help: string, value: (health: ControllerHealth) => number | undefined): void => {
    const made: Gauge<'name'> = new library.Gauge({
      name,
      help,
      labelNames: ['name'],
      registers: [registry],
      collect() {
        made.reset();
        for (const health of controllers.health()) {
          const now = value(health);
          if (now !== undefined) made.set({ name: health.name }, now);
        }
      },
    });
  };
  gauge('workqueue_depth', 'Current depth of the work queue.', ({ depth }) => depth);
  gauge('workqueue_working', 'Number of keys being processed.', ({ working }) => working);
  gauge('workqueue_oldest_seconds', 'Age of the oldest queued or in-progress key.', ({ oldestMs }) => oldestMs / 1000);
  gauge('controller_last_success_seconds', 'Time since the last successful reconcile.', ({ sinceSuccessMs }) =>
    sinceSuccessMs === undefined ? undefined : sinceSuccessMs / 1000,
  );
  gauge(
    'controller_failing_seconds',
    'How long every reconcile has been failing.',
    ({ failingMs }) => failingMs / 1000,
  );
  return registry;
}
