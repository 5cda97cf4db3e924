import type { OptionTable } from '@flotilla/base';
import { dnsOptions, hostResolver, startDns } from '@flotilla/dns';
import { clientFlags, startWithClient } from '../api-client.ts';
import { type Daemon, logLevelOf } from '../component.ts';

const table = { ...dnsOptions, ...clientFlags } as const satisfies OptionTable;

export const dns: Daemon<typeof table> = {
  flags: table,
  start(flags, { logger }) {
    const clientOptions = { kubeconfig: flags.kubeconfig, transport: flags['api-transport'], fieldManager: 'kube-dns' };
    const { address } = flags;
    return startWithClient(clientOptions, async (client) => {
      const server = await startDns({
        client,
        address,
        port: flags.port,
        clusterDomain: flags['cluster-domain'],
        ...hostResolver({ resolvConf: flags['resolv-conf'], ownAddress: flags.port === 53 ? address : undefined }),
        logger: logger(logLevelOf(flags['log-level'])),
      });
      return { stopped: server.stopped, ready: server.synced, close: () => server.close() };
    });
  },
};
