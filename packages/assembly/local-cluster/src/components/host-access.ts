/**
 * Makes a local cluster reachable from the user's machine. The API gets a single address, each LoadBalancer Service
 * gets a dedicated address, and NodePorts are served at 127.0.0.1. Ingresses are served both at the last address of the
 * load balancer range and at 127.0.0.1.
 */
import type { Server } from 'node:net';
import { hostname } from 'node:os';
import { ingresses, serviceCidrs } from '@flotilla/api';
import { createInformer, createWorkQueue, runWorkers } from '@flotilla/api-client';
import {
  type Running,
  createTaskGroup,
  endAfter,
  endAll,
  errorCodeOf,
  errorMessageOf,
  ownNetwork,
} from '@flotilla/base';
import {
  type Component,
  type ComponentContext,
  type Shared,
  adminApi,
  createIngressDemand,
  requireProvided,
} from '@flotilla/cluster';
import { keepObjects } from '@flotilla/cluster/objects';
import { type ListenAddress, defaultEgressLimits, startBalancer } from '@flotilla/network';
import type { LocalhostSpec } from '../spec.ts';

export interface ApiLoadBalancerOptions {
  readonly listen: ListenAddress;
  /** Names of the API servers. */
  readonly apiServers: readonly string[];
}

/**
 * The load balancer in front of the API servers. It listens on the host, and also inside the cluster's network
 * namespace if there is one.
 */
export const apiLoadBalancer: Component<ApiLoadBalancerOptions> = {
  async start({ listen, apiServers }, { clock, logger, shared, acceptorOf }) {
    const backends = () => apiServers.flatMap((name) => requireProvided(acceptorOf, 'the supervisor')(name) ?? []);
    const balance = (at: ListenAddress | Server, maxPerClient?: number) =>
      startBalancer({ listen: at, backends, maxPerClient, clock, logger: logger() });
    const outside = await balance(listen);
    if (!shared.clusterNetwork) return outside;
    // Limit connections per client only inside the cluster, where each pod has its own address. All clients on the host
    // share the loopback address.
    const inside = await balance(shared.clusterNetwork.apiListener, defaultEgressLimits().connections).catch(
      (error: unknown) => endAfter(error, [() => outside.close()]),
    );
    return { close: () => endAll([() => inside.close(), () => outside.close()]) };
  },
};

export interface HostProxyOptions {
  readonly kubeconfig: string;
  /**
   * The names of the nodes whose host ports are served. Simulated nodes are excluded, because they have no host ports
   * and may have a very large number of pods.
   */
  readonly nodes: readonly string[];
}

/** Serves LoadBalancer Services and NodePorts on the user's machine. */
export const hostProxy: Component<HostProxyOptions> = {
  async start({ nodes, kubeconfig }, context) {
    const { startProxy } = await import('@flotilla/proxy');
    const { startWithClient } = await import('@flotilla/api-client/daemon');
    const clusterNetwork = context.shared.clusterNetwork?.access ?? ownNetwork;
    const options = { nodeName: hostname(), hostPortNodes: nodes, clusterNetwork, logger: context.logger() };
    return startWithClient({ kubeconfig, transport: 'grpc', fieldManager: 'flotilla' }, (client) =>
      startProxy({ ...options, client }),
    );
  },
};

export type IngressAddresses = Pick<LocalhostSpec, 'ingressAddress' | 'podIngressAddress' | 'ingressPorts'>;

/**
 * A component that maintains the default IngressClass. Once an Ingress exists, it also sets up routes from pods to the
 * ingress controller, grants that controller its rights, and asks the supervisor to start it.
 */
export const hostIngress: Component<IngressAddresses> = {
  async start(options, context) {
    const { defaultIngressClass, ingressRights } = await import('@flotilla/cluster/ingress-class');
    const ingressClass = await keepObjects([defaultIngressClass], context);
    const [clock, logger, group] = [context.clock, context.logger(), createTaskGroup()];
    const demand = createIngressDemand(context);
    const queue = createWorkQueue({ clock });
    const informer = createInformer(adminApi(context), ingresses, { clock, logger });
    const enqueue = (): void => queue.add('all');
    informer.onChange({ added: enqueue, deleted: enqueue });
    informer.start(group);
    let isRouted = false;
    let rights: Running | undefined;
    const reconcile = async () => {
      const hasIngress = informer.list().length > 0;
      if (hasIngress) rights ??= await keepObjects(ingressRights, context);
      // Try to set up the pods' routes before starting the ingress controller, which gives each Ingress its address.
      // Pods can then use that address as soon as it appears.
      if (hasIngress) isRouted ||= await routePodsToIngress(options, context);
      demand.update(hasIngress ? 'has an Ingress' : 'has no Ingress');
      return hasIngress && !isRouted ? { requeueAfterMs: routeRetryMs } : undefined;
    };
    group.run('Ingresses', (signal) => runWorkers(queue, { workers: 1, reconcile, signal, logger }));
    const steps = [() => queue.close(), () => group.close(), () => demand.update('disabled')];
    return { close: () => endAll([...steps, () => rights?.close(), () => ingressClass.close()]) };
  },
};

const routeRetryMs = 10_000;

/**
 * Sets up the routes from pods to the ingress controller. If that fails and should be retried, reports the problem and
 * returns false.
 */
async function routePodsToIngress(
  { ingressAddress, podIngressAddress, ingressPorts }: IngressAddresses,
  { shared, logger, onProblem }: ComponentContext,
): Promise<boolean> {
  try {
    await shared.clusterNetwork?.routeIngress({
      clusterAddress: podIngressAddress,
      machineAddress: ingressAddress,
      localhostPorts: [ingressPorts.http, ingressPorts.https],
    });
  } catch (error) {
    if (errorCodeOf(error) !== 'ROUTES_INCOMPLETE') {
      onProblem?.(`Pods can't reach the ingress controller: ${errorMessageOf(error)}`);
      return false;
    }
    // Only warn if the routes failed for some pods, so that one pod's network does not break Ingress access for all
    // the others.
    logger().warn("some pods can't reach Ingresses at their localhost URLs", { reason: errorMessageOf(error) });
  }
  onProblem?.(undefined);
  return true;
}

/** Maintains a route to every ServiceCIDR on each node. */
export const serviceRoutes: Component<object> = {
  start(_, context) {
    const { clock } = context;
    const [logger, network] = [context.logger(), clusterNetworkOf(context)];
    const group = createTaskGroup();
    const queue = createWorkQueue({ clock });
    const informer = createInformer(adminApi(context), serviceCidrs, { clock, logger });
    const enqueue = (): void => queue.add('all');
    informer.onChange({ added: enqueue, updated: enqueue, deleted: enqueue });
    informer.start(group);
    const reconcile = () => network.routeServiceCidrs(informer.list().flatMap(({ spec }) => spec?.cidrs ?? []));
    group.run('Service routes', (signal) => runWorkers(queue, { workers: 1, reconcile, signal, logger }));
    return Promise.resolve({ close: () => endAll([() => queue.close(), () => group.close()]) });
  },
};

function clusterNetworkOf({ shared }: ComponentContext): NonNullable<Shared['clusterNetwork']> {
  return requireProvided(shared.clusterNetwork, 'the cluster network');
}
