import { readFile } from 'node:fs/promises';
import { type OptionTable, parseOptions, parseResolverFile } from '@flotilla/base';
import { dnsOptions, startDns } from '@flotilla/dns';
import { clientOptionTable, logLevelOf } from './common-options.ts';
import type { Component } from './component.ts';
import { startWithClient } from './with-client.ts';

const options = { ...dnsOptions, ...clientOptionTable } as const satisfies OptionTable;

export const dnsComponent: Component = {
  options,
  start({ argv, env, logger }) {
    const flags = parseOptions(options, { argv, env });
    const clientFlags = { kubeconfig: flags.kubeconfig, transport: flags['api-transport'], fieldManager: 'kube-dns' };
    const { address } = flags;
    return startWithClient(clientFlags, async (client) => {
      const dns = await startDns({
        client,
        address,
        port: flags.port,
        clusterDomain: flags['cluster-domain'],
        // The file may change, as it does on a laptop that comes to another network. The DNS server must not forward
        // questions to itself.
        async servers() {
          const { servers } = parseResolverFile(await readFile(flags['resolv-conf'], 'utf8'));
          return servers.filter((server) => server !== address);
        },
        logger: logger(logLevelOf(flags['log-level'])),
      });
      return { stopped: dns.stopped, ready: dns.synced, close: () => dns.close() };
    });
  },
};
