import { hostname } from 'node:os';
import type { OptionTable } from '@flotilla/base';
import { proxyModeOf, proxyOptions, startProxy } from '@flotilla/proxy';
import { metricsPorts } from '../../spec.ts';
import { clientFlags, startWithClient } from '../api-client.ts';
import { type Daemon, logLevelOf } from '../component.ts';
import { monitoringFlags, monitoringOf, syncedCheck } from '../monitoring.ts';
import { withSuspects } from './suspects.ts';

const table = { ...proxyOptions, ...clientFlags, ...monitoringFlags } as const satisfies OptionTable;

export const proxy: Daemon<typeof table> = {
  flags: table,
  start(flags, { logger, clock, shared }) {
    const log = logger(logLevelOf(flags['log-level']));
    const { metrics, serve } = monitoringOf(flags, metricsPorts.proxy);
    const nodeName = flags['hostname-override'] ?? hostname().toLowerCase();
    const probing = { isEnabled: flags['probe-nodes'], nodeName, shared, clock, logger: log };
    const clientOptions = {
      kubeconfig: flags.kubeconfig,
      transport: flags['api-transport'],
      fieldManager: 'kube-proxy',
      metrics,
    };
    return startWithClient(clientOptions, (client) =>
      withSuspects({ ...probing, client }, async (suspects) => {
        const running = await startProxy({
          nodeName,
          client,
          mode: proxyModeOf(flags['proxy-mode']) ?? 'auto',
          nodePortAddresses: flags['nodeport-addresses'],
          clusterRanges: flags['cluster-cidr'],
          nodeLoadBalancers: flags['node-load-balancers'],
          clusterOnly: flags['cluster-only'],
          localDns: flags['local-dns'],
          suspects,
          metrics,
          logger: log,
        });
        const daemon = { stopped: running.stopped, ready: running.synced, close: () => running.close() };
        return serve(daemon, { client, logger: log, readiness: syncedCheck(running.synced) });
      }),
    );
  },
};
