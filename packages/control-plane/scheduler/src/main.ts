/** Defines the `flotilla scheduler` daemon: its flags and how it starts the scheduler. */
import type { OptionTable } from '@flotilla/base';
import { defaultConfiguration, readConfiguration } from './config/configuration.ts';
import { schedulerOptionTable } from './options.ts';
import { startScheduler } from './start.ts';
import { podResourceMetrics, schedulerMetrics } from './metrics.ts';
import {
  clientFlags,
  createReplication,
  defaultIdentity,
  grpcEngineFlag,
  leaseDurationFlag,
  monitoringFlags,
  parseLeaseSeconds,
  parseMonitoringFlags,
  replicaFlags,
  startWithClient,
} from '@flotilla/api-client/daemon';
import { type Daemon, daemonMain, parseLogLevel, tuneForScheduler } from '@flotilla/base/daemon';

const table = {
  ...schedulerOptionTable,
  ...leaseDurationFlag,
  ...replicaFlags,
  ...clientFlags,
  ...grpcEngineFlag,
  ...monitoringFlags,
} as const satisfies OptionTable;

export const daemon: Daemon<typeof table> = {
  flags: table,
  async start(flags, { logger }) {
    const configuration = flags.config === undefined ? undefined : await readConfiguration(flags.config);
    const { metrics, serve } = parseMonitoringFlags(flags, 'scheduler');
    const clientOptions = {
      kubeconfig: flags.kubeconfig ?? configuration?.kubeconfig,
      transport: flags['api-transport'],
      grpcEngine: flags['grpc-engine'],
      fieldManager: 'kube-scheduler',
      campaigns: true,
      spreadsWrites: true,
      metrics,
    } as const;
    const log = logger(parseLogLevel(flags['log-level']));
    return startWithClient(clientOptions, async (client) => {
      const running = await startScheduler({
        client,
        metrics: metrics && schedulerMetrics(metrics),
        identity: flags.identity ?? defaultIdentity(),
        configuration: flags['leader-elect']
          ? configuration
          : { ...(configuration ?? defaultConfiguration), election: undefined },
        leaseTtlSeconds: parseLeaseSeconds(flags),
        replication: createReplication(flags),
        logger: log,
      });
      const election = { name: configuration?.election ?? 'kube-scheduler', isLeader: () => running.isLeader };
      return serve(running, { client, logger: log, election, resources: () => podResourceMetrics(running.pods()) });
    });
  },
  tuneProcess: tuneForScheduler,
};

export const main = daemonMain('scheduler', daemon);
