/**
 * Finds out which servers a worker reaches through the tunnel, and at which of their addresses. It matters only in a
 * cluster with a worker behind NAT, where servers relay traffic.
 */
import { probeAddressIn } from '@flotilla/api';
import { type Clock, dialTcp } from '@flotilla/base';
import { answersProbe } from '../machine/probe.ts';
import type { Peer } from './tunnel-plan.ts';

export interface ServerWatch {
  /**
   * Probes the servers once.
   * @returns true if the result of another method has changed
   */
  probe(servers: readonly Peer[]): Promise<boolean>;
  /** Returns the names of the servers that have stopped answering, or never have. */
  unreached(): readonly string[];
  /** Returns the peer with the address first at which its API server last answered. */
  withBestHost(peer: Peer): Peer;
}

/** A server counts as unreached after this many probes in a row have failed. */
const missesMax = 2;
const apiPort = 6443;

/** @param known the peers of the saved setup, whose first addresses have worked before */
export function createServerWatch(known: readonly Peer[], clock: Clock): ServerWatch {
  let misses: ReadonlyMap<string, number> = new Map();
  const bestHosts = new Map(known.map(({ nodeName, hosts }) => [nodeName, hosts[0]]));
  const unreached = (): readonly string[] => [...misses].flatMap(([name, count]) => (count >= missesMax ? name : []));

  const chooseHost = async ({ nodeName, hosts }: Peer): Promise<void> => {
    const answers = await Promise.all(hosts.map((host) => answersProbe(host, dialTcp, clock, apiPort)));
    // Another host of this site may have the server's private address, so a failed choice is not repeated first.
    const open = hosts.filter((_, i) => answers[i]);
    const next = open[open.indexOf(bestHosts.get(nodeName) ?? '') + 1] ?? open[0];
    if (next !== undefined) bestHosts.set(nodeName, next);
  };
  const countMisses = async (server: Peer): Promise<readonly [string, number]> => {
    if (await answersProbe(probeAddressIn(server.allowedIps) ?? '', dialTcp, clock)) return [server.nodeName, 0];
    const count = (misses.get(server.nodeName) ?? 0) + 1;
    // Three probes outlast the 5 s after which WireGuard repeats a handshake.
    if (server.hosts.length > 1 && count % 3 === 1) await chooseHost(server);
    return [server.nodeName, count];
  };
  const summarize = (): string => JSON.stringify([unreached(), [...bestHosts]]);

  return {
    async probe(servers) {
      const before = summarize();
      misses = new Map(await Promise.all(servers.map(countMisses)));
      return summarize() !== before;
    },
    unreached,
    withBestHost(peer) {
      const best = peer.hosts.find((host) => host === bestHosts.get(peer.nodeName));
      return best === undefined ? peer : { ...peer, hosts: [best, ...peer.hosts.filter((host) => host !== best)] };
    },
  };
}
