/**
 * Relays DNS queries from the cluster namespaces to the host's resolver, and follows changes to the host's DNS
 * settings.
 */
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
import { replaceFile } from '@flotilla/base/atomic-file';
import { type ConfiguredNames, hostResolver, startDnsRelay } from '@flotilla/dns';
import type { OwnedNamespaces } from '@flotilla/runtime';

const resolvConf = '/etc/resolv.conf';
/**
 * How often /etc/resolv.conf is checked for changes. It is polled because it is often a symlink whose target gets
 * replaced.
 */
const pollMs = 2000;

export interface HostDnsOptions {
  /**
   * The path of the resolv.conf to write for the nodes. It lists the gateway as the name server, and copies the host's
   * search domains and options.
   */
  readonly resolverFile: string;
  /** The address of the nodes' default gateway, on which the DNS relay listens. */
  readonly address: string;
  /** Configured hosts and zones, which take precedence over the host's /etc/hosts and name servers. Default: none. */
  readonly names?: ConfiguredNames;
  readonly clock: Clock;
  readonly logger: Logger;
}

/**
 * Starts a DNS relay at the address of the nodes' default gateway. The returned `settings` function gives the host's
 * resolver settings with this relay as the name server.
 */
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
