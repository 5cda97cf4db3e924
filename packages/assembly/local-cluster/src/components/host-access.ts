/**
 * Makes a local cluster reachable from the user's machine: the API at one address, LoadBalancer Services at addresses of
 * their own, node ports at 127.0.0.1, and Ingresses at the last address of the load balancers' range and at 127.0.0.1.
 */
import type { Server } from 'node:net';
import { hostname } from 'node:os';
import { serviceCidrs } from '@flotilla/api';
import { createInformer, createWorkQueue, runWorkers } from '@flotilla/api-client';
import { createTaskGroup, endAfter, endAll, ownNetwork } from '@flotilla/base';
import { type Component, type ComponentContext, type Shared, adminApi, requireProvided } from '@flotilla/cluster';
import { keepObjects } from '@flotilla/cluster/objects';
import { type ListenAddress, defaultEgressLimits, startBalancer } from '@flotilla/network';
import { type IngressAddresses, listenForPods } from '../sandbox/pod-ingress.ts';

export interface ApiLoadBalancerOptions {
  readonly listen: ListenAddress;
  /** Names of the API servers. */
  readonly apiServers: readonly string[];
}

/** It also listens inside the cluster namespaces, if there are any. */
export const apiLoadBalancer: Component<ApiLoadBalancerOptions> = {
  async start({ listen, apiServers }, { clock, logger, shared, acceptorOf }) {
    const backends = () => apiServers.flatMap((name) => requireProvided(acceptorOf, 'the supervisor')(name) ?? []);
    const balance = (at: ListenAddress | Server, maxPerClient?: number) =>
      startBalancer({ listen: at, backends, maxPerClient, clock, logger: logger() });
    const outside = await balance(listen);
    if (!shared.clusterNetwork) return outside;
    // Each pod has an address of its own here, while all clients outside share the loopback's.
    const inside = await balance(shared.clusterNetwork.apiListener, defaultEgressLimits().connections).catch(
      (error: unknown) => endAfter(error, [() => outside.close()]),
    );
    return { close: () => endAll([() => inside.close(), () => outside.close()]) };
  },
};

export interface HostProxyOptions {
  /** Names of the nodes in the cluster network. Simulated nodes have no host ports, and may have very many pods. */
  readonly nodes: readonly string[];
}

/** Serves load balancers and node ports on this machine. */
export const hostProxy: Component<HostProxyOptions> = {
  async start({ nodes }, context) {
    const { startProxy } = await import('@flotilla/proxy');
    const options = { nodeName: hostname(), hostPortNodes: nodes, client: adminApi(context), logger: context.logger() };
    const proxy = await startProxy({ ...options, clusterNetwork: context.shared.clusterNetwork?.access ?? ownNetwork });
    return { close: () => proxy.close() };
  },
};

export const hostIngress: Component<IngressAddresses> = {
  async start(options, context) {
    const [{ startIngress }, { defaultIngressClass }] = await Promise.all([
      import('@flotilla/ingress'),
      import('@flotilla/cluster/ingress-class'),
    ]);
    const [network, logger] = [context.shared.clusterNetwork, context.logger()];
    const ingress = await startIngress({
      client: adminApi(context),
      address: options.ingressAddress,
      httpPort: 80,
      httpsPort: 443,
      localhostPorts: options.ingressPorts,
      network: network?.access ?? ownNetwork,
      listenForPods: network && ((accept) => listenForPods(accept, { ...options, network, logger })),
      logger,
    });
    const ingressClass = await keepObjects([defaultIngressClass], context);
    return { close: () => endAll([() => ingressClass.close(), () => ingress.close()]) };
  },
};

/** Keeps a route on each node for every ServiceCIDR. */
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
