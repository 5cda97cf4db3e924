/** Defines the daemon that runs the cluster's DNS server: its flags and how it starts. */
import type { OptionTable } from '@flotilla/base';
import { dnsOptions } from './options.ts';
import { hostResolver } from './upstream/host-resolver.ts';
import { startDns } from './start.ts';
import {
  clientFlags,
  impersonationFlag,
  monitoringFlags,
  parseMonitoringFlags,
  startWithClient,
  syncedCheck,
} from '@flotilla/api-client/daemon';
import { type Daemon, daemonMain, parseLogLevel } from '@flotilla/base/daemon';

const table = {
  ...dnsOptions,
  ...clientFlags,
  ...impersonationFlag,
  ...monitoringFlags,
} as const satisfies OptionTable;

export const daemon: Daemon<typeof table> = {
  flags: table,
  start(flags, { logger }) {
    const { metrics, serve } = parseMonitoringFlags(flags, 'dns');
    const log = logger(parseLogLevel(flags['log-level']));
    const clientOptions = {
      kubeconfig: flags.kubeconfig,
      impersonatedUser: flags.as,
      transport: flags['api-transport'],
      fieldManager: 'kube-dns',
      metrics,
    };
    const { address } = flags;
    return startWithClient(clientOptions, async (client) => {
      const server = await startDns({
        client,
        address,
        port: flags.port,
        clusterDomain: flags['cluster-domain'],
        ...hostResolver({
          resolvConf: flags['resolv-conf'],
          hostsFile: flags['hosts-file'],
          ownAddress: flags.port === 53 ? address : undefined,
        }),
        metrics,
        logger: log,
      });
      const started = { stopped: server.stopped, ready: server.synced, close: () => server.close() };
      return serve(started, { client, logger: log, readiness: syncedCheck(server.synced) });
    });
  },
};

export const main = daemonMain('dns', daemon);
