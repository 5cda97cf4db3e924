/**
 * The API load balancer on a machine's loopback. It stays with one API server, on a server its own, and probes each one
 * that it uses. When a probe fails and another server is ready, it ends the connections to the first: a machine that
 * lost power sends no reset, and the clients' watches would hang for minutes.
 */
import { type Logger, createTaskGroup, endAll, sleep, systemRandomness, untilSharedMoment } from '@flotilla/base';
import { type Component, loopback, readApiServers, splitHostPort, stateDirectoryAt } from '@flotilla/cluster';
import { type Forwarder, startForwarder } from '@flotilla/network';
import { type ApiProbe, openApiProbe } from '../clients/api-probe.ts';

export interface LoopbackBalancerOptions {
  readonly port: number;
  readonly stateDirectory: string;
  /** `host:port` of this machine's API server, if it has one. */
  readonly own: string | undefined;
  /** While the servers in use are ready. If it divides the period of the node's Lease, each renewal has a probe beside it. */
  readonly probePeriodMs: number;
}

const retryMs = 1_000;
/** Leaving a server makes all clients of the machine connect and list again. On a slow cluster that only adds to the load. */
const probeLimits = { connectMs: 1_500, answerMs: 5_000 };

export const loopbackBalancer: Component<LoopbackBalancerOptions> = {
  async start({ port, stateDirectory, own, probePeriodMs }, context) {
    const [logger, clock] = [context.logger(), context.clock];
    const state = stateDirectoryAt(stateDirectory);
    const probe = openApiProbe(state, probeLimits);
    let current = own ?? anyOf(readApiServers(state.apiServers));
    const servers = (): readonly string[] =>
      [...new Set([current, own, ...readApiServers(state.apiServers)])].filter((server) => server !== undefined);
    const backends = () =>
      servers()
        .filter(probe.isCurrent)
        .map((name) => ({ name, ...splitHostPort(name) }));
    const forwarder = await startForwarder({ listen: { host: loopback, port }, backends, clock, logger });
    const probing = { forwarder, servers, own, logger, probe };
    const group = createTaskGroup();
    group.run('API server probes', async (signal) => {
      while (!signal.aborted) {
        const { next, allReady } = await probeRound(current, probing);
        current = next;
        await sleep(clock, allReady ? untilSharedMoment(clock, probePeriodMs) : retryMs, signal);
      }
    });
    const close = () => endAll([() => forwarder.close(), () => probe.close(), () => group.close()]);
    return { stopped: group.stopped, close };
  },
};

interface Probing {
  readonly forwarder: Forwarder;
  readonly servers: () => readonly string[];
  readonly own: string | undefined;
  readonly probe: ApiProbe;
  readonly logger: Logger;
}

interface Round {
  /** The server for new connections. */
  readonly next: string | undefined;
  readonly allReady: boolean;
}

/** Leaves the servers that are not ready, if another one is. */
async function probeRound(current: string | undefined, probing: Probing): Promise<Round> {
  const { forwarder, servers, own, probe, logger } = probing;
  const used = [...new Set([own, current, ...forwarder.backendsInUse()])].filter((server) => server !== undefined);
  const results = await Promise.all(used.map(probe.isReady));
  const failed = used.filter((_, i) => !results[i]);
  const others = (): readonly string[] => servers().filter((server) => !used.includes(server));
  const next = used.find((_, i) => results[i]) ?? (await probe.firstReady(others()));
  if (next === undefined) return { next: current, allReady: false };
  if (next !== current) logger.info('switched to another API server', { from: current, to: next });
  // Clients reconnect in a later turn, when the caller has made `next` the current server.
  for (const server of failed) forwarder.disconnect(server);
  return { next, allReady: failed.length === 0 };
}

/** Workers spread over the servers. */
function anyOf(servers: readonly string[]): string | undefined {
  return servers[Math.floor(systemRandomness.next() * servers.length)];
}
