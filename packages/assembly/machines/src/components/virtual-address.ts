/**
 * This component lets a server hold the cluster's virtual IP address. It runs in the supervisor's process, which is
 * mostly idle, and which keeps running while the control plane waits for a quorum.
 * docs/internals/decisions/the-virtual-address.md explains the design.
 */
import { Agent, get } from 'node:https';
import { createApiClient, loadKubeconfig } from '@flotilla/api-client';
import { type Clock, type TaskGroup, createTaskGroup, endAll, repeat } from '@flotilla/base';
import type { Component } from '@flotilla/cluster';
import { keepVirtualAddress } from '../virtual-address/keeper.ts';

export interface VirtualAddressOptions {
  readonly address: string;
  readonly nodeName: string;
  /** The network interface to use if several interfaces are in the virtual address's subnet. */
  readonly preferredLink: string;
  /** Path of the administrator's kubeconfig. */
  readonly kubeconfig: string;
  /** The URL of this machine's own API server. */
  readonly server: string;
  /**
   * The readiness URL of this machine's agent process. It returns 200 while the agent is working and its proxy has
   * installed its rules.
   */
  readonly agentReadiness: string;
}

const probeEveryMs = 1_000;
/**
 * How long this server's agent process, which runs the kubelet and the Service proxy, may fail its readiness probes
 * before the server counts as unhealthy. An agent restart takes less time, and the proxy's rules keep working
 * meanwhile.
 */
const agentSilenceMs = 7_000;

export const virtualAddress: Component<VirtualAddressOptions> = {
  async start({ kubeconfig, server, agentReadiness, ...place }, context) {
    const [logger, clock, group] = [context.logger(), context.clock, createTaskGroup()];
    const api = createApiClient({ ...(await loadKubeconfig(kubeconfig)), server, transport: 'rest' });
    const isHealthy = watchAgent(group, agentReadiness, clock);
    group.run('virtual address', (signal) => keepVirtualAddress({ ...place, api, isHealthy, clock, logger }, signal));
    return { stopped: group.stopped, close: () => endAll([() => group.close(), () => api.close()]) };
  },
};

/**
 * Starts polling the readiness URL of the agent, the process that runs this machine's node components. Returns a
 * function that returns true if the agent has recently reported ready.
 */
function watchAgent(group: TaskGroup, url: string, clock: Clock): () => boolean {
  let readyMs = -Infinity;
  group.run('agent probes', async (signal) => {
    // The certificate is not verified, because the proxy's certificate is self-signed. This is safe because the
    // connection stays on this machine and carries no secrets.
    const agent = new Agent({ keepAlive: true, rejectUnauthorized: false, ca: [] });
    signal.addEventListener('abort', () => agent.destroy());
    const isReady = (): Promise<boolean> =>
      new Promise((resolve) => {
        const request = get(url, { agent }, (response) => resolve(response.resume().statusCode === 200));
        request.on('error', () => resolve(false));
      });
    const probe = async (): Promise<void> => {
      if (await isReady()) readyMs = clock.monotonicMs();
    };
    await repeat(probe, { clock, signal, periodMs: probeEveryMs });
  });
  return () => clock.monotonicMs() - readyMs < agentSilenceMs;
}
