/**
 * Lets a server hold the cluster's virtual address. It runs in the supervisor's process, which has little else to do, and which goes on
 * while the control plane waits for a quorum. docs/decisions/the-virtual-address.md explains the design.
 */
import { Agent, get } from 'node:https';
import { createApiClient, loadKubeconfig } from '@flotilla/api-client';
import { type Clock, type TaskGroup, createTaskGroup, endAll, sleep } from '@flotilla/base';
import type { Component } from '@flotilla/cluster';
import { keepVirtualAddress } from '../virtual-address/keeper.ts';

export interface VirtualAddressOptions {
  readonly address: string;
  readonly nodeName: string;
  /** The interface to use if several are in the address's subnet. */
  readonly preferredLink: string;
  /** Path of the administrator's kubeconfig. */
  readonly kubeconfig: string;
  /** The URL of this machine's own API server. */
  readonly server: string;
  /** The URL that answers 200 while this machine's agent works and its proxy has its rules. */
  readonly agentReadiness: string;
}

const probeEveryMs = 1_000;
/** An agent that restarts is back sooner, and its rules go on working meanwhile. */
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

/** Returns a function that tells whether the agent has lately said that it is ready. */
function watchAgent(group: TaskGroup, url: string, clock: Clock): () => boolean {
  let readyMs = -Infinity;
  group.run('agent probes', async (signal) => {
    // The proxy signs its own certificate. The connection does not leave this machine, and carries no secret.
    const agent = new Agent({ keepAlive: true, rejectUnauthorized: false, ca: [] });
    signal.addEventListener('abort', () => agent.destroy());
    const isReady = (): Promise<boolean> =>
      new Promise((resolve) => {
        const request = get(url, { agent }, (response) => resolve(response.resume().statusCode === 200));
        request.on('error', () => resolve(false));
      });
    for (; !signal.aborted; await sleep(clock, probeEveryMs, signal))
      if (await isReady()) readyMs = clock.monotonicMs();
  });
  return () => clock.monotonicMs() - readyMs < agentSilenceMs;
}
