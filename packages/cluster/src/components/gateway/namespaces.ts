/**
 * The cluster namespaces, in which the nodes of the sandbox runtime live. The control plane stays outside, and this
 * component connects the two: a listener inside for the API, a proxy through which API servers reach kubelets, one
 * through which kubelets reach image registries, and the pods' egress.
 */
import {
  type Clock,
  type EndStep,
  type Logger,
  OperatingError,
  codeOf,
  endAfter,
  endAll,
  formatResolverFile,
  messageOf,
} from '@flotilla/base';
import { startConnectProxy } from '@flotilla/network';
import { dialForPull } from '@flotilla/oci';
import {
  type NodeNetworksOptions,
  type OwnedNamespaces,
  createNodeNetworks,
  endKeptNamespaces,
  enterNetwork,
  findKeptNamespaces,
  keepNamespaces,
  nodeNetwork,
  serviceRangeRoutes,
  tryClusterNamespaces,
} from '@flotilla/runtime';
import { gateway, gatewayCidr } from '../../spec.ts';
import { type StateDirectory, replaceFile, stateDirectoryAt } from '../../state/state-directory.ts';
import { type Component, SandboxUnavailableError } from '../component.ts';
import { type SandboxNetwork, forwardEgress, hostResolver, relayDns } from './egress.ts';

export interface NamespacesOptions {
  readonly network: SandboxNetwork;
  readonly stateDirectory: string;
  /** Whether the namespaces outlive this process, and those of an earlier process are adopted. */
  readonly keepPods: boolean;
}

export const clusterNamespaces: Component<NamespacesOptions> = {
  /** @throws SandboxUnavailableError, leaving nothing behind; OperatingError `KEPT_PODS_ELSEWHERE` */
  async start(options, context) {
    const { network } = options;
    const [state, clock, logger] = [stateDirectoryAt(options.stateDirectory), context.clock, context.logger()];
    const namespaces = adopt(options, state) ?? (await create(options, state, clock));
    const endings: EndStep[] = [() => namespaces.close()];
    try {
      const { identity, access } = namespaces;
      const apiListener = await namespaces.listen(gateway);
      const toKubelets = await startConnectProxy({
        socketPath: state.egressSocket,
        dial: (to) => access.dial(to),
        logger,
      });
      endings.unshift(() => toKubelets.close());
      const toRegistries = await startConnectProxy({ socketPath: state.registriesSocket, dial: dialForPull, logger });
      endings.unshift(() => toRegistries.close());
      replaceFile(state.egress, egressSelectorConfiguration(toKubelets.socketPath));
      endings.unshift(await relayDns(namespaces, gateway.host, logger));
      const resolver = { ...(await hostResolver()), servers: [gateway.host] };
      replaceFile(state.resolver, formatResolverFile(resolver), { mode: 0o644 });
      const { close, limitation } = await tryEgress(namespaces, network, { clock, logger });
      if (close) endings.unshift(close);
      const enterNode = (name: string) => enterNetwork({ identity, network: nodeNetwork(identity.pid, name) });
      const output = {
        pid: identity.pid,
        registryProxy: toRegistries.socketPath,
        enterGateway: enterNetwork({ identity, network: namespaces.network }),
        enterNode: Object.fromEntries(network.nodes.map(({ name }) => [name, enterNode(name)])),
      };
      const routeServiceCidrs = serviceRangeRoutes(namespaces, nodeNetworksOf(network));
      return {
        outputs: { namespaces: output },
        shared: { clusterNetwork: { access, apiListener, limitation, routeServiceCidrs } },
        close: () => endAll(endings),
      };
    } catch (error) {
      return await endAfter(error, endings);
    }
  },
};

/** Ends the pods that an earlier start has kept, if there are any. */
export function removeKeptNamespaces(state: StateDirectory, clock: Clock): Promise<void> {
  return endKeptNamespaces(state.keptNamespaces, clock);
}

/** Returns the namespaces that an earlier start has kept. Their links and routes fit only the network of that start. */
function adopt({ network, keepPods }: NamespacesOptions, state: StateDirectory): OwnedNamespaces | undefined {
  const kept = keepPods ? findKeptNamespaces(state.keptNamespaces) : undefined;
  if (!kept || kept.layout === JSON.stringify(network)) return kept?.namespaces;
  throw new OperatingError(
    'KEPT_PODS_ELSEWHERE',
    'the kept pods live in a network that was made for other `kubelets`, `dns` or `dualStack`: ' +
      'undo that change of the config, or start once without `nodes.keepPods`, which restarts all pods',
  );
}

const addAddresses = 'for address; do ip address add "$address/32" dev nodes || exit 1; done';

async function create(options: NamespacesOptions, state: StateDirectory, clock: Clock): Promise<OwnedNamespaces> {
  const { network, keepPods } = options;
  await removeKeptNamespaces(state, clock);
  const trial = await tryClusterNamespaces();
  if (!trial.works) throw new SandboxUnavailableError(trial);
  const { namespaces } = trial;
  try {
    await createNodeNetworks(namespaces, nodeNetworksOf(network));
    await namespaces.run(addAddresses, network.dns?.servers ?? []);
    if (!keepPods) return namespaces;
    return await keepNamespaces({ namespaces, layout: JSON.stringify(network) }, state.keptNamespaces);
  } catch (error) {
    return await endAfter(error, [() => namespaces.close()]);
  }
}

function nodeNetworksOf({ nodes, serviceRange: serviceCidr, ipv6 }: SandboxNetwork): NodeNetworksOptions {
  return { nodes, gateway: gatewayCidr, serviceCidr, ipv6 };
}

/** A cluster without egress is still of use, so its absence is reported and not thrown. */
async function tryEgress(
  namespaces: OwnedNamespaces,
  network: SandboxNetwork,
  context: { readonly clock: Clock; readonly logger: Logger },
): Promise<{ readonly close?: EndStep; readonly limitation?: string }> {
  try {
    return { close: await forwardEgress(namespaces, network, context) };
  } catch (error) {
    if (codeOf(error) !== 'EGRESS_FAILED') throw error;
    const limitation = `they reach nothing outside of the cluster (${messageOf(error)}): install the packages nftables and perl`;
    return { limitation };
  }
}

/** As JSON, which is valid YAML. */
function egressSelectorConfiguration(socketPath: string): string {
  const connection = { proxyProtocol: 'HTTPConnect', transport: { uds: { udsName: socketPath } } };
  const egressSelections = [{ name: 'cluster', connection }];
  const document = { apiVersion: 'apiserver.k8s.io/v1beta1', kind: 'EgressSelectorConfiguration', egressSelections };
  return `${JSON.stringify(document, undefined, 2)}\n`;
}
