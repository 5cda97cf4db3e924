/**
 * The world of a cluster whose pods have networks of their own. The control plane stays outside of it, and this process
 * connects the two: a listener made inside, at which kubelets and pods reach the API servers, a proxy through which API
 * servers reach kubelets, and one through which kubelets reach the registries of images.
 */
import type { Server } from 'node:net';
import {
  type Clock,
  type EndStep,
  type Logger,
  type NetworkAccess,
  OperatingError,
  codeOf,
  dialTcp,
  endAfter,
  endAll,
  formatResolverFile,
  messageOf,
} from '@flotilla/base';
import {
  createNodeNetworks,
  endKeptNamespaces,
  enterNetwork,
  findKeptNamespaces,
  keepNamespaces,
  nodeNetwork,
  type NodeNetworksOptions,
  type OwnedNamespaces,
  type SandboxUnavailable,
  serviceRangeRoutes,
  tryClusterNamespaces,
} from '@flotilla/runtime';
import { type StateDirectory, replaceFile } from '../state/state-directory.ts';
import { type ClusterNetwork, gateway, gatewayCidr } from './cluster-network.ts';
import { startConnectProxy } from './connect-proxy.ts';
import { forwardOutward, machineResolver, relayDns } from './outward.ts';

export interface ClusterWorld {
  /** The world's first process. */
  readonly pid: number;
  /** A sentence, without its full stop, that says what pods can't do here and what would help. */
  readonly limits: string | undefined;
  /** The listener at which kubelets and pods reach the API servers. */
  readonly frontDoor: Server;
  /** Opens connections to pods and nodes. */
  readonly access: NetworkAccess;
  /** The socket of an HTTP CONNECT proxy, through which kubelets reach the registries of images. */
  readonly registriesSocket: string;
  /** The arguments of `nsenter` with which a program runs in a node's network. */
  enterNode(name: string): readonly string[];
  /** The same for the network between the nodes. */
  readonly enterGateway: readonly string[];
  /** Takes the complete list of service ranges, and gives the nodes their routes. One call at a time. */
  routeServiceRanges(cidrs: readonly string[]): Promise<void>;
  close(): Promise<void>;
}

/** Each argument is a further address of the network between the nodes. */
const addAddresses = 'for address; do ip address add "$address/32" dev nodes || exit 1; done';

export interface ClusterWorldOptions {
  readonly network: ClusterNetwork;
  readonly state: StateDirectory;
  /** Whether the world outlives this process, and whether an earlier process's world is adopted. */
  readonly keepsPods: boolean;
  readonly clock: Clock;
  readonly logger: Logger;
}

/**
 * Writes `state.egress`, the file that tells API servers the way to kubelets. Leaves nothing when there can be no world.
 * @throws OperatingError `KEPT_PODS_ELSEWHERE`
 */
export async function openClusterWorld(options: ClusterWorldOptions): Promise<ClusterWorld | SandboxUnavailable> {
  const { network, state, logger } = options;
  const world = adoptWorld(options) ?? (await makeWorld(options));
  if ('works' in world) return world;
  const endings: EndStep[] = [() => world.close()];
  try {
    const frontDoor = await world.listen(gateway);
    const proxy = await startConnectProxy({ socketPath: state.egressSocket, dial: world.access.dial, logger });
    endings.unshift(() => proxy.close());
    const registries = await startConnectProxy({ socketPath: state.registriesSocket, dial: dialTcp, logger });
    endings.unshift(() => registries.close());
    replaceFile(state.egress, egressConfiguration(proxy.socketPath));
    const limits = await openWaysOut(world, { ...options, endings });
    const { identity } = world;
    return {
      pid: identity.pid,
      limits,
      frontDoor,
      access: world.access,
      registriesSocket: registries.socketPath,
      enterGateway: enterNetwork({ identity, network: world.network }),
      enterNode: (name) => enterNetwork({ identity, network: nodeNetwork(identity.pid, name) }),
      routeServiceRanges: serviceRangeRoutes(world, nodesOf(network)),
      close: () => endAll(endings),
    };
  } catch (error) {
    return await endAfter(error, endings);
  }
}

/** The world that an earlier `flotilla up` has kept. Its links and routes were made for one network, and fit no other. */
function adoptWorld({ network, state, keepsPods }: ClusterWorldOptions): OwnedNamespaces | undefined {
  const kept = keepsPods ? findKeptNamespaces(state.keptWorld) : undefined;
  if (!kept || kept.layout === JSON.stringify(network)) return kept?.namespaces;
  throw new OperatingError(
    'KEPT_PODS_ELSEWHERE',
    'the kept pods live in a network that was made for other `kubelets`, `dns` or `dualStack`: ' +
      'undo that change of the config, or start once without `nodes.keepPods`, which starts all pods anew',
  );
}

async function makeWorld(options: ClusterWorldOptions): Promise<OwnedNamespaces | SandboxUnavailable> {
  const { network, state, keepsPods, clock } = options;
  await endKeptNamespaces(state.keptWorld, clock);
  const trial = await tryClusterNamespaces();
  if (!trial.works) return trial;
  const { namespaces: world } = trial;
  try {
    await createNodeNetworks(world, nodesOf(network));
    await world.run(addAddresses, network.dns?.servers ?? []);
    return keepsPods
      ? await keepNamespaces({ namespaces: world, layout: JSON.stringify(network) }, state.keptWorld)
      : world;
  } catch (error) {
    return await endAfter(error, [() => world.close()]);
  }
}

function nodesOf({ nodes, serviceRange: serviceCidr, ipv6 }: ClusterNetwork): NodeNetworksOptions {
  return { nodes, gateway: gatewayCidr, serviceCidr, ipv6 };
}

interface WaysOutOptions extends ClusterWorldOptions {
  readonly endings: EndStep[];
}

/** Lets pods reach what this machine reaches. @returns why they can't */
async function openWaysOut(
  world: OwnedNamespaces,
  { network, state, clock, logger, endings }: WaysOutOptions,
): Promise<string | undefined> {
  endings.unshift(await relayDns(world, gateway.host, logger));
  const resolver = { ...(await machineResolver()), servers: [gateway.host] };
  replaceFile(state.resolver, formatResolverFile(resolver), 0o644);
  try {
    endings.unshift(await forwardOutward(world, network, { clock, logger }));
    return undefined;
  } catch (error) {
    if (codeOf(error) !== 'EGRESS_FAILED') throw error;
    return `they reach nothing outside of the cluster (${messageOf(error)}): install the packages nftables and perl`;
  }
}

export function isWorld(found: ClusterWorld | SandboxUnavailable): found is ClusterWorld {
  return 'pid' in found;
}

function egressConfiguration(socketPath: string): string {
  const connection = { proxyProtocol: 'HTTPConnect', transport: { uds: { udsName: socketPath } } };
  const egressSelections = [{ name: 'cluster', connection }];
  // JSON is YAML too.
  const document = { apiVersion: 'apiserver.k8s.io/v1beta1', kind: 'EgressSelectorConfiguration', egressSelections };
  return `${JSON.stringify(document, undefined, 2)}\n`;
}
