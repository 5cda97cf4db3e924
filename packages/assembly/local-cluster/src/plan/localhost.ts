/**
 * Plans the components that run once on the user's machine: the cluster namespaces, DNS, and access to the cluster from
 * the host.
 */
import {
  type Addition,
  type ComposeOptions,
  type Identity,
  type Machine,
  type PlanInput,
  type Planned,
  type PlannedDnsOptions,
  type PlannedIngressOptions,
  adminClient,
  apiClient,
  listApiServers,
  finishesItsStart,
  componentKubeconfigPath,
  ingressIdentity,
  loopback,
  monitoringOptions,
} from '@flotilla/cluster';
import type { CsrApproverOptions } from '../components/csr-approver.ts';
import type { DefaultObjectsOptions } from '../components/default-objects.ts';
import type { ApiLoadBalancerOptions, HostProxyOptions, IngressAddresses } from '../components/host-access.ts';
import type { ImageRegistryOptions } from '../components/image-registry.ts';
import type { LateNetworksOptions, NamespacesOptions } from '../components/namespaces.ts';
import type { NodeSettingsOptions } from '../components/node-settings.ts';
import type { LocalSpec } from '../spec.ts';

export type LocalInput = PlanInput<LocalSpec>;

/** Plans a component once for the whole cluster, on the user's machine. */
function onLocalhost<Options>(plan: (input: LocalInput) => readonly Planned<Options>[]) {
  return (input: LocalInput): readonly Planned<Options>[] => (input.machine.isAdmin ? plan(input) : []);
}

/**
 * Like `onLocalhost`, but for a component that uses the administrator's client. The component is not planned if
 * `options` returns undefined.
 */
function withAdminClient<Options>(options: (input: LocalInput) => Options | undefined) {
  return onLocalhost((input) => {
    const given = options(input);
    return given === undefined ? [] : [{ ...adminClient, options: given }];
  });
}

function networkNode({ name, address, worker }: Machine): LateNetworksOptions['nodes'] {
  return worker?.podCidr ? [{ name, address, podCidr: worker.podCidr, ...(worker.ipv6 && { ipv6: worker.ipv6 }) }] : [];
}

export const planNamespaces = onLocalhost<NamespacesOptions>(({ spec }) => {
  if (!spec.sandbox) return [];
  const { gateway, ipv6, dns } = spec.sandbox;
  const { serviceCidr, loadBalancerCidr, workerPodCidrs: podCidrs = [] } = spec.network;
  const nodes = spec.machines.filter(({ name }) => !spec.lateNodes.includes(name)).flatMap(networkNode);
  const options = {
    network: { serviceRange: serviceCidr, nodes, ...(ipv6 && { ipv6 }), ...(dns && { dns }) },
    podCidrs,
    gateway,
    hostAccess: spec.localhost.hostAccess,
    podIngressAddress: spec.localhost.podIngressAddress,
    names: spec.localhost.names,
    loadBalancerCidr,
    stateDirectory: spec.stateDirectory,
    keepPods: spec.runtime.keepPods,
  };
  return [{ ...finishesItsStart, options }];
});

export const planLateNetworks = onLocalhost<LateNetworksOptions>(({ spec }) => {
  const nodes = spec.machines.filter(({ name }) => spec.lateNodes.includes(name)).flatMap(networkNode);
  return spec.sandbox && nodes.length > 0
    ? [{ ...finishesItsStart, waitsFor: ['namespaces'], options: { nodes } }]
    : [];
});

export const planApiLoadBalancer = onLocalhost<ApiLoadBalancerOptions>(({ spec }) => {
  const listen = { host: loopback, port: spec.apiLoadBalancer.port };
  return [{ waitsFor: ['namespaces'], options: { listen, apiServers: listApiServers(spec).map(({ name }) => name) } }];
});

export const dnsIdentity: Identity = { id: 'dns', user: 'system:kube-dns', onNode: true };

export const planDns = onLocalhost<PlannedDnsOptions>((input) =>
  (input.spec.sandbox?.dns?.servers ?? []).map((address, i) => ({
    ...apiClient,
    name: `dns-${i + 1}`,
    options: {
      kubeconfig: componentKubeconfigPath(input, dnsIdentity),
      address,
      'resolv-conf': input.state.resolver,
      // The cluster's DNS servers must not read /etc/hosts. The DNS relay on the host does that, and gives the config's
      // `network.hosts` precedence.
      'hosts-file': '/dev/null',
      ...monitoringOptions(input, { name: `dns-${i + 1}`, address }),
    },
    enter: input.outputs.namespaces?.enterGateway,
    serves: `${address}:53`,
  })),
);

export const planNodeSettings = withAdminClient<NodeSettingsOptions>(({ spec, state }) => {
  const nodes = spec.machines.flatMap(({ name, worker, absence }) => {
    if (!worker) return [];
    const podCidrs = [worker.podCidr, worker.ipv6?.podCidr].filter((cidr) => cidr !== undefined);
    return { name, podCidrs, settings: absence === 'removed' ? undefined : worker.settings };
  });
  return { nodes, nodesDirectory: state.node('') };
});

export const planCsrApprover = withAdminClient<CsrApproverOptions>(({ spec }) => ({
  nodes: spec.machines.flatMap(({ name, address, worker }) =>
    worker ? { name, addresses: worker.ipv6 ? [address, worker.ipv6.nodeAddress] : [address] } : [],
  ),
}));

export const hostProxyIdentity: Identity = { id: 'host-proxy', user: 'flotilla:host-proxy' };

export const planHostProxy = onLocalhost<HostProxyOptions>((input) => {
  const { spec } = input;
  const workers = spec.machines.flatMap(({ name, worker }) => (worker ? name : []));
  // `nodes` lists the nodes whose host ports are served by the proxy on the user's machine. It is empty with the
  // process runtime, where each node's own proxy serves them.
  const options = { nodes: spec.sandbox ? workers : [], kubeconfig: componentKubeconfigPath(input, hostProxyIdentity) };
  return workers.length === 0 ? [] : [{ waitsFor: [...apiClient.waitsFor, 'apiserver'], options }];
});

export const planHostIngress = withAdminClient<IngressAddresses>(({ spec: { localhost } }) => ({
  ingressAddress: localhost.ingressAddress,
  podIngressAddress: localhost.podIngressAddress,
  ingressPorts: localhost.ingressPorts,
}));

/**
 * Plans the ingress controller. It runs in the host's network namespace, where it must listen, and connects to pods
 * through the network namespace that links the nodes.
 */
export const planIngress = onLocalhost<PlannedIngressOptions>((input) => {
  const { localhost } = input.spec;
  const { namespaces } = input.outputs;
  const options = {
    kubeconfig: componentKubeconfigPath(input, ingressIdentity),
    address: localhost.ingressAddress,
    'localhost-http-port': localhost.ingressPorts.http,
    'localhost-https-port': localhost.ingressPorts.https,
    ...(namespaces && { 'pod-network': namespaces.enterGateway, 'pod-network-address': localhost.podIngressAddress }),
  };
  return [{ ...apiClient, waitsFor: [...apiClient.waitsFor, 'namespaces'], options }];
});

export const planDefaultObjects = withAdminClient<DefaultObjectsOptions>(({ spec }) => ({ dns: spec.sandbox?.dns }));

export const planImageRegistry = withAdminClient<ImageRegistryOptions>(({ state }) => ({
  portFile: state.registryPort,
}));

export const planStorageClass = withAdminClient<object>(() => ({}));

/**
 * Plans the component that routes Service CIDRs on the nodes. It is needed only with the sandbox runtime, where nodes
 * have separate network namespaces.
 */
export const planServiceRoutes = withAdminClient<object>(({ spec }) => spec.sandbox && {});

/** Adds the options that the Compose controller needs in order to publish ports on the user's machine. */
export function extendCompose({ spec, outputs }: LocalInput): Addition<ComposeOptions> {
  const hasNftables = outputs.namespaces?.hasNftables ?? false;
  const fromPods = spec.sandbox && {
    gateway: spec.sandbox.gateway.address,
    machine: spec.localhost.hostAccess.address,
  };
  return { options: { host: { address: loopback, ...fromPods, hasNftables } } };
}
