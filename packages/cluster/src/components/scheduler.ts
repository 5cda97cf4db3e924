import type { OptionTable } from '@flotilla/base';
import type { HealthServer } from '@flotilla/base/metrics';
import { type RunningScheduler, readConfiguration, schedulerOptionTable, startScheduler } from '@flotilla/scheduler';
import type { SchedulerMetrics } from '@flotilla/scheduler/metrics';
import { clientFlags, defaultIdentity, grpcEngineFlag, startWithClient, withHealth } from './api-client.ts';
import { type Daemon, logLevelOf } from './component.ts';
import { tuneForScheduler } from './v8-flags.ts';

const table = { ...schedulerOptionTable, ...clientFlags, ...grpcEngineFlag } as const satisfies OptionTable;

export const scheduler: Daemon<typeof table> = {
  flags: table,
  async start(flags, { logger }) {
    const configuration = flags.config === undefined ? undefined : await readConfiguration(flags.config);
    const clientOptions = {
      kubeconfig: flags.kubeconfig ?? configuration?.kubeconfig,
      transport: flags['api-transport'],
      grpcEngine: flags['grpc-engine'],
      fieldManager: 'kube-scheduler',
      campaigns: true,
    } as const;
    const address = flags['health-address'];
    const served = address === undefined ? undefined : await metricsOf(address);
    const log = logger(logLevelOf(flags['log-level']));
    return startWithClient(clientOptions, async (client) => {
      const running = await startScheduler({
        client,
        metrics: served?.metrics,
        identity: flags.identity ?? defaultIdentity(),
        configuration,
        leaseTtlSeconds: flags['leader-elect-lease-duration'],
        logger: log,
      });
      return served ? withHealth(running, () => served.serve(running), log) : running;
    });
  },
  tuneProcess: tuneForScheduler,
};

interface Served {
  readonly metrics: SchedulerMetrics;
  serve(scheduler: RunningScheduler): Promise<HealthServer>;
}

/** Most schedulers serve no metrics, and need not load the library. */
async function metricsOf(address: string): Promise<Served> {
  const { Registry, startHealthServer } = await import('@flotilla/base/metrics');
  const { podResourceMetrics, schedulerMetrics } = await import('@flotilla/scheduler/metrics');
  const registry = new Registry();
  return {
    metrics: schedulerMetrics(registry),
    serve: (running) =>
      startHealthServer({
        address,
        metrics: registry,
        resourceMetrics: () => podResourceMetrics(running.pods()),
        // A standby is ready too: it could lead at once.
        problems: () => [],
      }),
  };
}
