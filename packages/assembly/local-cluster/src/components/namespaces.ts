/**
 * Creates the cluster namespaces: the Linux namespaces in which the nodes of the sandbox runtime run. The control plane
 * runs outside them, so this component also connects the two sides. It sets up a listener for the API inside, a proxy
 * through which API servers reach kubelets, a proxy through which kubelets reach image registries, and egress for pods.
 */
import {
  type Clock,
  type EndStep,
  type Logger,
  OperatingError,
  endAfter,
  endAll,
  errorMessageOf,
  createLock,
} from '@flotilla/base';
import { type Component, type StateDirectory, requireProvided, stateDirectoryAt } from '@flotilla/cluster';
import { replaceFile } from '@flotilla/base/atomic-file';
import { startConnectProxy, startEgress } from '@flotilla/network';
import { dialForPull, serveDockerLogin } from '@flotilla/oci';
import {
  type IngressRoutes,
  type NodeNetworksOptions,
  type OwnedNamespaces,
  addNodeNetwork,
  createNodeNetworks,
  endKeptNamespaces,
  enterNetwork,
  findKeptNamespaces,
  toEgressGateway,
  keepNamespaces,
  nodeNetwork,
  routeIngress,
  nodeNetworkName,
  routeLoadBalancers,
  serviceRangeRoutes,
  tryClusterNamespaces,
} from '@flotilla/runtime';
import { findUnreachableZone } from '../config/dns-names.ts';
import { relayHostDns } from '../sandbox/host-dns.ts';
import { forwardHostPort } from '../sandbox/host-ports.ts';
import { followMachineAddress } from '../sandbox/machine-address.ts';
import { checkRegistryOwner } from '../sandbox/registry-owner.ts';
import { type LocalhostSpec, type SandboxSpec, SandboxUnavailableError, gatewayApiPort } from '../spec.ts';

/**
 * The network layout inside the cluster namespaces. Its JSON is compared to decide whether namespaces kept from an
 * earlier run can be reused, so the order of the fields matters.
 */
interface SandboxNetwork extends Pick<SandboxSpec, 'ipv6' | 'dns'> {
  readonly serviceRange: string;
  readonly nodes: NodeNetworksOptions['nodes'];
}

export interface NamespacesOptions
  extends Pick<SandboxSpec, 'gateway'>, Pick<LocalhostSpec, 'hostAccess' | 'podIngressAddress' | 'names'> {
  readonly network: SandboxNetwork;
  /** The CIDRs that contain the pod CIDRs of all nodes, including nodes that are added later. */
  readonly podCidrs: readonly string[];
  readonly loadBalancerCidr: string | undefined;
  readonly stateDirectory: string;
  /** Whether the namespaces are kept after this process exits, and namespaces kept by an earlier process are reused. */
  readonly keepPods: boolean;
}

export const clusterNamespaces: Component<NamespacesOptions> = {
  /**
   * Creates or reuses the cluster's Linux namespaces, and connects them to the host.
   * @throws SandboxUnavailableError, after cleaning up, if this machine cannot run the sandbox runtime
   * @throws OperatingError `KEPT_PODS_ELSEWHERE` if namespaces kept from an earlier run have a different network layout
   */
  async start(options, context) {
    const { network, gateway, hostAccess, podIngressAddress, names } = options;
    const [state, clock, logger] = [stateDirectoryAt(options.stateDirectory), context.clock, context.logger()];
    const namespaces = adopt(options, state) ?? (await create(options, state, clock));
    const endings: EndStep[] = [() => namespaces.close()];
    try {
      const { identity, access } = namespaces;
      // Do not await `connectPods` yet. The programs that it spawns can run while the helper process that opens the
      // listeners below is starting.
      const connecting = connectPods(namespaces, options, { clock, logger });
      endings.unshift(async () => (await connecting).close?.());
      const [apiListener] = await Promise.all([
        namespaces.listen({ host: gateway.address, port: gatewayApiPort }),
        namespaces.run(addAddresses, [hostAccess.address, podIngressAddress, ...(network.dns?.servers ?? [])]),
      ]);
      const toKubelets = await startConnectProxy({
        socketPath: state.egressSocket,
        dial: (to) => access.dial(to),
        logger,
      });
      endings.unshift(() => toKubelets.close());
      const toRegistries = await startConnectProxy({
        socketPath: state.registriesSocket,
        dial: async (target, headers) => checkRegistryOwner(await dialForPull(target, headers), state.registryPort),
        onRequest: serveDockerLogin,
        logger,
      });
      endings.unshift(() => toRegistries.close());
      replaceFile(state.egress, egressSelectorConfiguration(toKubelets.socketPath));
      const dns = { address: gateway.address, names };
      endings.unshift(await relayHostDns(namespaces, { ...dns, resolverFile: state.resolver, clock, logger }));
      context.onProblem?.(findUnreachableZone(names, rangesOf(options)));
      for (const port of hostAccess.ports)
        endings.unshift(await forwardHostPort(namespaces, { host: hostAccess.address, port }, logger));
      const { limitation, hasNftables } = await connecting;
      const enterNode = (name: string) => enterNetwork({ identity, network: nodeNetwork(identity.pid, name) });
      const output = {
        pid: identity.pid,
        hasNftables,
        registryProxy: toRegistries.socketPath,
        enterGateway: enterNetwork({ identity, network: namespaces.network }),
        enterNode,
      };
      const { listNetworks, ...changes } = networkChanges(
        namespaces,
        nodeNetworksOf(options),
        hasNftables ? options.loadBalancerCidr : undefined,
      );
      if (hasNftables) endings.unshift(followMachineAddress(namespaces, { hostAccess, listNetworks, clock, logger }));
      return {
        outputs: { namespaces: output },
        shared: {
          clusterNetwork: { access, apiListener, listen: (at) => namespaces.listen(at), limitation, ...changes },
        },
        close: () => endAll(endings),
      };
    } catch (error) {
      return await endAfter(error, endings);
    }
  },
};

export type LateNetworksOptions = Pick<NodeNetworksOptions, 'nodes'>;

/**
 * Creates the networks of nodes added with `flotilla node add`. This is a separate component because changing the plan
 * of the `namespaces` component would restart all pods.
 */
export const lateNetworks: Component<LateNetworksOptions> = {
  async start({ nodes }, { shared }) {
    await requireProvided(shared.clusterNetwork, 'the cluster network').addNodes(nodes);
    return {};
  },
};

/** Returns the functions that modify the running cluster network. Their changes are applied one at a time. */
function networkChanges(
  namespaces: OwnedNamespaces,
  initial: NodeNetworksOptions,
  loadBalancerCidr: string | undefined,
) {
  let layout = initial;
  let route = serviceRangeRoutes(namespaces, layout);
  let serviceCidrs: readonly string[] = [];
  const inOrder = createLock();
  return {
    listNetworks: () => layout.nodes.map(({ name }) => nodeNetworkName(name)),
    routeServiceCidrs: (cidrs: readonly string[]) => inOrder(() => route((serviceCidrs = cidrs))),
    routeIngress: (routes: IngressRoutes) =>
      loadBalancerCidr === undefined ? Promise.resolve() : inOrder(() => routeIngress(namespaces, routes)),
    addNodes: (nodes: NodeNetworksOptions['nodes']) =>
      inOrder(async () => {
        for (const node of nodes.filter(({ name }) => layout.nodes.every((one) => one.name !== name))) {
          await addNodeNetwork(namespaces, layout, node);
          layout = { ...layout, nodes: [...layout.nodes, node] };
          if (loadBalancerCidr !== undefined) await routeLoadBalancers(namespaces, [node], loadBalancerCidr);
        }
        route = serviceRangeRoutes(namespaces, layout);
        await route(serviceCidrs);
      }),
  };
}

/** Stops the pods and removes the namespaces that an earlier run left running with `keepPods`, if there are any. */
export function removeKeptNamespaces(state: StateDirectory, clock: Clock): Promise<void> {
  return endKeptNamespaces(state.keptNamespaces, clock);
}

/**
 * Returns the Linux namespaces kept by an earlier run, if any. Throws if the cluster's network layout has changed
 * since, because their interfaces and routes would no longer match it.
 */
function adopt({ network, keepPods }: NamespacesOptions, state: StateDirectory): OwnedNamespaces | undefined {
  const kept = keepPods ? findKeptNamespaces(state.keptNamespaces) : undefined;
  if (!kept || kept.layout === JSON.stringify(network)) return kept?.namespaces;
  throw new OperatingError(
    'KEPT_PODS_ELSEWHERE',
    'the kept pods live in a network that was made for other `kubelets`, `dns`, ranges or `dualStack`: ' +
      'undo that change of the config, or start once without `nodes.keepPods`, which restarts all pods',
  );
}

const addAddresses = 'for address; do ip address replace "$address/32" dev nodes || exit 1; done';

async function create(options: NamespacesOptions, state: StateDirectory, clock: Clock): Promise<OwnedNamespaces> {
  const { network, keepPods } = options;
  await removeKeptNamespaces(state, clock);
  const trial = await tryClusterNamespaces();
  if (!trial.works) throw new SandboxUnavailableError(trial);
  const { namespaces } = trial;
  try {
    await createNodeNetworks(namespaces, nodeNetworksOf(options));
    if (!keepPods) return namespaces;
    return await keepNamespaces({ namespaces, layout: JSON.stringify(network) }, state.keptNamespaces);
  } catch (error) {
    return await endAfter(error, [() => namespaces.close()]);
  }
}

function nodeNetworksOf({
  network: { nodes, serviceRange: serviceCidr, ipv6 },
  gateway,
}: NamespacesOptions): NodeNetworksOptions {
  return { nodes, gateway: `${gateway.address}/${gateway.prefixLength}`, serviceCidr, ipv6 };
}

/**
 * Sets up egress for pods, and their routes to LoadBalancer addresses. A failure is reported but is not fatal, because
 * the cluster is usable without them.
 */
async function connectPods(
  namespaces: OwnedNamespaces,
  options: NamespacesOptions,
  { clock, logger }: { readonly clock: Clock; readonly logger: Logger },
): Promise<{ readonly close?: EndStep; readonly limitation?: string; readonly hasNftables: boolean }> {
  const { network, loadBalancerCidr } = options;
  const clusterRanges = rangesOf(options);
  const [egress, isRouted] = await Promise.all([
    startEgress({ gateway: toEgressGateway(namespaces), clusterRanges, clock, logger }).catch(errorMessageOf),
    loadBalancerCidr &&
      routeLoadBalancers(namespaces, network.nodes, loadBalancerCidr).then(
        () => true,
        (error: unknown) =>
          logger.warn("pods can't reach load balancers at their external IPs", { reason: errorMessageOf(error) }),
      ),
  ]);
  const hasNftables = isRouted === true;
  if (typeof egress === 'string') {
    return {
      hasNftables,
      limitation: `they reach nothing outside of the cluster (${egress}): install the packages nftables and slirp4netns`,
    };
  }
  const limitation = "they can't ping hosts outside of the cluster: that needs slirp4netns, see `flotilla doctor`";
  return { hasNftables, close: () => egress.close(), ...(egress.provider === 'built-in' && { limitation }) };
}

function rangesOf(options: NamespacesOptions): readonly string[] {
  const { gateway, serviceCidr, ipv6 } = nodeNetworksOf(options);
  return [gateway, serviceCidr, ...options.podCidrs, ...(ipv6 ? [ipv6.gateway, ipv6.serviceCidr] : [])];
}

/** Returns the API servers' EgressSelectorConfiguration. It is written as JSON, which is also valid YAML. */
function egressSelectorConfiguration(socketPath: string): string {
  const connection = { proxyProtocol: 'HTTPConnect', transport: { uds: { udsName: socketPath } } };
  const egressSelections = [{ name: 'cluster', connection }];
  const document = { apiVersion: 'apiserver.k8s.io/v1beta1', kind: 'EgressSelectorConfiguration', egressSelections };
  return `${JSON.stringify(document, undefined, 2)}\n`;
}
