/** Keeps this machine's routes to the other nodes' pod CIDRs in sync with the Node objects. */
import { existsSync } from 'node:fs';
import { type Node, internalAddressOf, nodes } from '@flotilla/api';
import { type ApiClient, createInformer } from '@flotilla/api-client';
import { type Clock, type Logger, type TaskGroup, messageOf, sleep } from '@flotilla/base';
import { type CleanupHook, registerCleanupHook } from '@flotilla/linux';
import { type NodeRanges, networkOutline, readLinks, routesRemoval, setRoutes, setRules } from './machine-routes.ts';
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

/** The kernel silently drops the routes of a link that goes down, and firewalls flush rules, so both are checked this often. */
const checkMs = 30_000;
/** A pass runs a dozen programs, so without a sign of drift it is rare. */
const resyncMs = 600_000;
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
      const interrupted = AbortSignal.any([signal, nudge.signal]);
      await (failure === undefined ? untilDrift(clock, interrupted) : sleep(clock, retryMs, interrupted));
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

/** Resolves when the machine's routes or chains have changed, a resync is due, or the signal is aborted. */
async function untilDrift(clock: Clock, signal: AbortSignal): Promise<void> {
  // The next pass reports why it can't be read.
  const read = (): Promise<string | undefined> => networkOutline().catch(() => undefined);
  const converged = await read();
  for (let waitedMs = 0; waitedMs < resyncMs; waitedMs += checkMs) {
    await sleep(clock, checkMs, signal);
    if (signal.aborted || converged === undefined || (await read()) !== converged) return;
  }
}

function placeOf({ spec, status }: Node): string {
  return JSON.stringify([spec.podCIDRs, status?.addresses]);
}
