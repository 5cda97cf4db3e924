/** Lets the cluster namespaces resolve what this machine resolves, also after its settings have changed. */
import { unwatchFile, watchFile } from 'node:fs';
import {
  type Clock,
  type EndStep,
  type Logger,
  endAfter,
  followFile,
  formatResolverFile,
  errorMessageOf,
  parseResolverFile,
} from '@flotilla/base';
import { replaceFile } from '@flotilla/cluster';
import { type ConfiguredNames, hostResolver, startDnsRelay } from '@flotilla/dns';
import type { OwnedNamespaces } from '@flotilla/runtime';

const resolvConf = '/etc/resolv.conf';
/** The file is polled: it is often a symlink, whose target is replaced. */
const pollMs = 2000;

export interface HostDnsOptions {
  /** The nodes' resolv.conf. It gets the gateway as its name server, and the machine's search domains and options. */
  readonly resolverFile: string;
  /** The gateway's address. */
  readonly address: string;
  /** These go before the machine's hosts file and name servers. Default: none. */
  readonly names?: ConfiguredNames;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** Answers queries at the gateway's address. `settings` names it as the name server. */
export async function startHostDns(
  namespaces: OwnedNamespaces,
  { address, names, clock, logger }: Omit<HostDnsOptions, 'resolverFile'>,
) {
  const ofMachine = followFile(resolvConf, parseResolverFile);
  const place = { host: address, port: 53 };
  const sockets = { datagrams: await namespaces.listenDatagrams(place), server: await namespaces.listen(place) };
  const close = startDnsRelay(sockets, { ...hostResolver({ resolvConf, ...names }), clock, logger });
  return { settings: () => ({ ...ofMachine(), servers: [address] }), close };
}

export async function relayHostDns(namespaces: OwnedNamespaces, options: HostDnsOptions): Promise<EndStep> {
  const { resolverFile, logger } = options;
  const { settings, close } = await startHostDns(namespaces, options);
  const write = (): void => replaceFile(resolverFile, formatResolverFile(settings()), { mode: 0o644 });
  const update = (): void => {
    try {
      write();
    } catch (error) {
      logger.warn("failed to update the nodes' resolv.conf", { reason: errorMessageOf(error) });
    }
  };
  try {
    write();
  } catch (error) {
    return endAfter(error, [close]);
  }
  watchFile(resolvConf, { interval: pollMs, persistent: false }, update);
  return () => {
    unwatchFile(resolvConf, update);
    return close();
  };
}
