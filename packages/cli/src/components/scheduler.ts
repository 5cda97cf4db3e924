import { type OptionTable, parseOptions } from '@flotilla/base';
import type { HealthServer } from '@flotilla/base/metrics';
import { type RunningScheduler, readConfiguration, schedulerOptionTable, startScheduler } from '@flotilla/scheduler';
import type { SchedulerMetrics } from '@flotilla/scheduler/metrics';
import { clientOptionTable, logLevelOf } from './common-options.ts';
import type { Component } from './component.ts';
import { runSchedulerFast } from './engine.ts';
import { defaultIdentity, startWithClient } from './with-client.ts';
import { withHealth } from './with-health.ts';

const options = { ...schedulerOptionTable, ...clientOptionTable } as const satisfies OptionTable;

export const schedulerComponent: Component = {
  options,
  async start({ argv, env, logger }) {
    const flags = parseOptions(options, { argv, env });
    const configuration = flags.config === undefined ? undefined : await readConfiguration(flags.config);
    const clientFlags = {
      kubeconfig: flags.kubeconfig ?? configuration?.kubeconfig,
      transport: flags['api-transport'],
      grpcEngine: 'grpc-js',
      fieldManager: 'kube-scheduler',
    } as const;
    const address = flags['health-address'];
    const served = address === undefined ? undefined : await metricsOf(address);
    const log = logger(logLevelOf(flags['log-level']));
    return startWithClient(clientFlags, async (client) => {
      const scheduler = await startScheduler({
        client,
        metrics: served?.metrics,
        identity: flags.identity ?? defaultIdentity(),
        configuration,
        leaseTtlSeconds: flags['leader-elect-lease-duration'],
        logger: log,
      });
      return served ? withHealth(scheduler, () => served.serve(scheduler), log) : scheduler;
    });
  },
  whenReady: runSchedulerFast,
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
    serve: (scheduler) =>
      startHealthServer({
        address,
        metrics: registry,
        resourceMetrics: () => podResourceMetrics(scheduler.pods()),
        // A standby is ready too: it could lead at once.
        problems: () => [],
      }),
  };
}
