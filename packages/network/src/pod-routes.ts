/** Keeps this machine's routes to the other nodes' pod CIDRs in sync with the Node objects. */
import { existsSync } from 'node:fs';
import { type Node, internalAddressOf, nodes } from '@flotilla/api';
import { type ApiClient, createInformer } from '@flotilla/api-client';
import { type Clock, type Logger, type TaskGroup, messageOf, sleep } from '@flotilla/base';
import { type CleanupHook, registerCleanupHook } from '@flotilla/linux';
import { type NodeRanges, readLinks, routesRemoval, setRoutes, setRules } from './machine-routes.ts';
import { ensureManagedNetwork, probeNamespace } from './managed-network.ts';
import { placeOnly } from './peer-health.ts';
import { planRoutes } from './route-plan.ts';

export interface PodRouteSettings extends NodeRanges {
  /** `direct`: plain routes to nodes on the same subnet, VXLAN to the others. `vxlan`: VXLAN to all. */
  readonly mode: 'direct' | 'vxlan';
  /** Removes the routes when this process exits. False if the pods outlive it. */
  readonly endWithKubelet: boolean;
  /** Whether the kubelet also keeps the parts of `managed-network.ts`. */
  readonly isManaged: boolean;
  /** Ports of the node's address that only nodes and pods may use. */
  readonly privatePorts: readonly number[];
}

interface PodRoutesOptions extends PodRouteSettings {
  readonly client: ApiClient;
  /** Called when the result of `problem` changes. */
  changed(): void;
  readonly clock: Clock;
  readonly logger: Logger;
}

export interface PodRoutes {
  start(group: TaskGroup): void;
  /**
   * Why the routes have not been set yet. Later failures are only logged: one bad Node must not make all nodes
   * NotReady.
   */
  problem(): string | undefined;
  /** Call this after the task group has ended. */
  close(): Promise<void>;
}

/** The kernel silently drops the routes of a link that goes down, so they are checked this often. */
const resyncMs = 30_000;
const retryMs = 2_000;

export function createPodRoutes(options: PodRoutesOptions): PodRoutes {
  const { client, clock, logger } = options;
  const informer = createInformer(client, nodes, { transform: placeOnly, clock, logger });
  // The network of an earlier kubelet still works. A node that became NotReady at each restart would lose its endpoints.
  const isAdopted = options.isManaged && existsSync(`/run/netns/${probeNamespace}`);
  let problem = isAdopted
    ? undefined
    : 'the other nodes are not known yet; the group system:nodes needs permission to list and watch nodes';
  let cleanup: CleanupHook | undefined;
  let nudge = new AbortController();

  const tell = (found: string | undefined): void => {
    if (problem === undefined || problem === found) return;
    problem = found;
    options.changed();
  };

  const converge = async (): Promise<void> => {
    const links = await readLinks(options.nodeAddress);
    const directSubnets = options.mode === 'direct' ? links.subnets : [];
    await setRules({ ...options, peers: informer.list().flatMap((node) => internalAddressOf(node) ?? []) });
    await setRoutes(planRoutes({ ...options, nodes: informer.list(), directSubnets }), options, links);
    if (options.isManaged) await ensureManagedNetwork(options);
  };

  const keep = async (signal: AbortSignal): Promise<void> => {
    await informer.waitForSync(signal);
    while (!signal.aborted) {
      nudge = new AbortController();
      const failure = await converge().then(() => undefined, messageOf);
      if (failure !== undefined) logger.warn('failed to set the routes to other nodes', { reason: failure });
      tell(failure);
      await sleep(clock, failure === undefined ? resyncMs : retryMs, AbortSignal.any([signal, nudge.signal]));
    }
  };

  return {
    start(group) {
      if (options.endWithKubelet) cleanup = registerCleanupHook(routesRemoval, []);
      informer.onChange({
        added: () => nudge.abort(),
        deleted: () => nudge.abort(),
        updated(one, other) {
          if (placeOf(one) !== placeOf(other)) nudge.abort();
        },
      });
      informer.start(group);
      group.run('routes to pods', keep);
    },
    problem: () => problem && `pod network not ready: ${problem}`,
    close: async () => cleanup?.execute(),
  };
}

function placeOf({ spec, status }: Node): string {
  return JSON.stringify([spec.podCIDRs, status?.addresses]);
}
