import { readFile } from 'node:fs/promises';
import { type OptionTable, parseResolverFile } from '@flotilla/base';
import { dnsOptions, startDns } from '@flotilla/dns';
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
        // The file changes when a laptop joins another network. The server must not forward queries to itself.
        async servers() {
          const { servers } = parseResolverFile(await readFile(flags['resolv-conf'], 'utf8'));
          return servers.filter((upstream) => upstream !== address);
        },
        logger: logger(logLevelOf(flags['log-level'])),
      });
      return { stopped: server.stopped, ready: server.synced, close: () => server.close() };
    });
  },
};
