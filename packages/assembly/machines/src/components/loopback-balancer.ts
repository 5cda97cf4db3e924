/**
 * Implements the API load balancer on a machine's loopback address. It sticks to one API server (the local one, on a
 * server machine), and probes every API server that it has connections to. If a probe fails and another API server is
 * ready, it closes the connections to the failed server. A machine that has lost power sends no TCP reset, so the
 * clients' watches would otherwise hang for minutes.
 */
import { type Logger, createTaskGroup, endAll, systemRandomness, untilSharedMoment, repeat } from '@flotilla/base';
import { type Component, type IpRoute, loopback, queryIp, stateDirectoryAt } from '@flotilla/cluster';
import { readApiServers, splitHostPort } from '@flotilla/api-client/daemon';
import { type Forwarder, startForwarder } from '@flotilla/network';
import { type ApiProbe, openApiProbe } from '../clients/api-probe.ts';

export interface LoopbackBalancerOptions {
  readonly port: number;
  readonly stateDirectory: string;
  /** `host:port` of this machine's API server, if it has one. */
  readonly own: string | undefined;
  /** The address from which a worker prefers to connect, because the API server takes that as proof that it has it. */
  readonly source?: string;
  /**
   * The interval between probes while the API servers in use are ready. If it evenly divides the renewal period of the
   * node's Lease, each renewal coincides with a probe.
   */
  readonly probePeriodMs: number;
}

const unreadyPeriodMs = 1_000;
/**
 * The probe timeouts. They are generous because switching servers makes all clients on the machine reconnect and
 * relist, which only adds load to a cluster that is already slow.
 */
const probeLimits = { connectMs: 1_500, answerMs: 5_000 };

export const loopbackBalancer: Component<LoopbackBalancerOptions> = {
  async start({ port, stateDirectory, own, source, probePeriodMs }, context) {
    const [logger, clock] = [context.logger(), context.clock];
    const state = stateDirectoryAt(stateDirectory);
    const probe = openApiProbe(state, probeLimits);
    let current = own ?? anyOf(readApiServers(state.apiServers));
    const servers = (): readonly string[] =>
      [...new Set([current, own, ...readApiServers(state.apiServers)])].filter((server) => server !== undefined);
    const localAddress = await findOverruledSource(source, servers());
    const backends = () => {
      const all = servers()
        .filter(probe.isCurrent)
        .map((name) => ({ name, ...splitHostPort(name) }));
      return localAddress === undefined ? all : [...all.map((backend) => ({ ...backend, localAddress })), ...all];
    };
    const forwarder = await startForwarder({ listen: { host: loopback, port }, backends, clock, logger });
    const probing = { forwarder, servers, own, logger, probe };
    const group = createTaskGroup();
    const round = async () => {
      const { next, allReady } = await probeRound(current, probing);
      current = next;
      return allReady ? { delayMs: untilSharedMoment(clock, probePeriodMs) } : undefined;
    };
    group.run('API server probes', (signal) => repeat(round, { clock, signal, periodMs: unreadyPeriodMs }));
    const close = () => endAll([() => forwarder.close(), () => probe.close(), () => group.close()]);
    return { stopped: group.stopped, close };
  },
};

/** Returns `source` if the route to one of the servers prefers another address of this machine. */
async function findOverruledSource(
  source: string | undefined,
  servers: readonly string[],
): Promise<string | undefined> {
  if (source === undefined) return undefined;
  const routes = await Promise.all(
    servers.map((server) => queryIp<IpRoute>('route', 'get', splitHostPort(server).host)),
  );
  return routes.flat().some(({ prefsrc }) => prefsrc !== source) ? source : undefined;
}

interface Probing {
  readonly forwarder: Forwarder;
  readonly servers: () => readonly string[];
  readonly own: string | undefined;
  readonly probe: ApiProbe;
  readonly logger: Logger;
}

interface Round {
  /** The API server to use for new connections. */
  readonly next: string | undefined;
  readonly allReady: boolean;
}

/** Probes the API servers in use, and disconnects from those that are not ready, unless no server is ready. */
async function probeRound(current: string | undefined, probing: Probing): Promise<Round> {
  const { forwarder, servers, own, probe, logger } = probing;
  const used = [...new Set([own, current, ...forwarder.backendsInUse()])].filter((server) => server !== undefined);
  const results = await Promise.all(used.map(probe.isReady));
  const failed = used.filter((_, i) => !results[i]);
  const others = (): readonly string[] => servers().filter((server) => !used.includes(server));
  const next = used.find((_, i) => results[i]) ?? (await probe.firstReady(others()));
  if (next === undefined) return { next: current, allReady: false };
  if (next !== current) logger.info('switched to another API server', { from: current, to: next });
  // The clients reconnect in a later iteration of the event loop, by which time the caller has made `next` the
  // current server.
  for (const server of failed) forwarder.disconnect(server);
  return { next, allReady: failed.length === 0 };
}

/** Picks a random API server, so that the workers' load is spread across the servers. */
function anyOf(servers: readonly string[]): string | undefined {
  return servers[Math.floor(systemRandomness.next() * servers.length)];
}
