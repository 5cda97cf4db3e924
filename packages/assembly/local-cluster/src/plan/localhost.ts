/** Plans the components of a local cluster's gateway: the cluster namespaces, DNS, and access from the user's machine. */
import type { OptionsOf } from '../../../cluster/src/manager/component.ts';
import type { CsrApproverOptions } from '../components/csr-approver.ts';
import type { DefaultObjectsOptions } from '../components/default-objects.ts';
import type {
  ApiLoadBalancerOptions,
  HostIngressOptions,
  HostProxyOptions,
} from '../components/host-access.ts';
import type { ImageRegistryOptions } from '../components/image-registry.ts';
import type { LateNetworksOptions, NamespacesOptions } from '../components/namespaces.ts';
import type { NodeSettingsOptions } from '../components/node-settings.ts';
import type { dns } from '../../../cluster/src/components/node/dns.ts';
import type { Machine } from '../../../cluster/src/spec.ts';
import {
  type Identity,
  type PlanInput,
  type Planned,
  apiClient,
  apiServersOf,
  finishesItsStart,
  kubeconfigOf,
  monitoringOptions,
} from '../../../cluster/src/plan/planning.ts';

/** Dependencies of a component that uses the administrator's client from its start. */
const needsApi = { waitsFor: ['admin', 'apiserver', 'api-load-balancer'] };

export function planNamespaces({ spec, machine }: PlanInput): readonly Planned<NamespacesOptions>[] {
  const { gateway, serviceCidr, loadBalancerCidr, localPodCidrs: podCidrs = [], ipv6, dns } = spec.network;
  if (!machine.gateway || !gateway || !spec.runtime) return [];
  const nodes = spec.machines.filter(({ isLate }) => !isLate).flatMap(networkNode);
  const network = { serviceRange: serviceCidr, nodes, ...(ipv6 && { ipv6 }), ...(dns && { dns }) };
  const options = {
    network,
    podCidrs,
    gateway,
    hostAccess: machine.gateway.hostAccess,
    loadBalancerCidr,
    stateDirectory: spec.stateDirectory,
    keepPods: spec.runtime.keepPods,
  };
  return [{ ...finishesItsStart, options }];
}

function networkNode({ name, address, worker }: Machine): LateNetworksOptions['nodes'] {
  return worker?.podCidr ? [{ name, address, podCidr: worker.podCidr, ...(worker.ipv6 && { ipv6: worker.ipv6 }) }] : [];
}

export function planLateNetworks({ spec, machine }: PlanInput): readonly Planned<LateNetworksOptions>[] {
  if (!machine.gateway || spec.runtime?.type !== 'sandbox') return [];
  const nodes = spec.machines.filter(({ isLate }) => isLate).flatMap(networkNode);
  return nodes.length === 0 ? [] : [{ ...finishesItsStart, waitsFor: ['namespaces'], options: { nodes } }];
}

export function planNodeSettings({ spec, state, machine }: PlanInput): readonly Planned<NodeSettingsOptions>[] {
  if (!machine.gateway) return [];
  const nodes = spec.machines.flatMap(({ name, worker, absence }) => {
    if (!worker) return [];
    const podCidrs = [worker.podCidr, worker.ipv6?.podCidr].filter((cidr) => cidr !== undefined);
    return { name, podCidrs, settings: absence === 'removed' ? undefined : worker.settings };
  });
  return [{ ...needsApi, options: { nodes, nodesDirectory: state.node('') } }];
}

export function planApiLoadBalancer({ spec, machine }: PlanInput): readonly Planned<ApiLoadBalancerOptions>[] {
  if (!machine.gateway) return [];
  const listen = { host: machine.address, port: machine.gateway.apiPort };
  return [{ waitsFor: ['namespaces'], options: { listen, apiServers: apiServersOf(spec).map(({ name }) => name) } }];
}

export const dnsIdentity: Identity = { id: 'dns', user: 'system:kube-dns', onNode: true };

export function planDns(input: PlanInput): readonly Planned<OptionsOf<typeof dns>>[] {
  const { spec, state, machine, outputs } = input;
  if (!machine.gateway || !spec.network.dns) return [];
  return spec.network.dns.servers.map((address, i) => ({
    ...apiClient,
    name: `dns-${i + 1}`,
    options: {
      kubeconfig: kubeconfigOf(input, dnsIdentity),
      address,
      'resolv-conf': state.resolver,
      ...monitoringOptions(input, { name: `dns-${i + 1}`, address }),
    },
    enter: outputs.namespaces?.enterGateway,
    serves: `${address}:53`,
  }));
}

export function planDefaultObjects({ spec, machine }: PlanInput): readonly Planned<DefaultObjectsOptions>[] {
  return machine.gateway ? [{ ...needsApi, options: { dns: spec.network.dns } }] : [];
}

export function planImageRegistry({ machine, state }: PlanInput): readonly Planned<ImageRegistryOptions>[] {
  return machine.gateway ? [{ ...needsApi, options: { portFile: state.registryPort } }] : [];
}

export function planStorageClass({ machine }: PlanInput): readonly Planned<object>[] {
  return machine.gateway ? [{ ...needsApi, options: {} }] : [];
}

export function planCsrApprover({ spec, machine }: PlanInput): readonly Planned<CsrApproverOptions>[] {
  const nodes = spec.machines.flatMap(({ name, address, worker }) =>
    worker ? { name, addresses: worker.ipv6 ? [address, worker.ipv6.nodeAddress] : [address] } : [],
  );
  return machine.gateway ? [{ ...needsApi, options: { nodes } }] : [];
}

export function planHostIngress({ machine }: PlanInput): readonly Planned<HostIngressOptions>[] {
  if (!machine.gateway) return [];
  const { ingressAddress: address, ingressPorts: localhostPorts } = machine.gateway;
  return [{ ...needsApi, options: { address, localhostPorts } }];
}

export function planHostProxy({ spec, machine }: PlanInput): readonly Planned<HostProxyOptions>[] {
  const workers = spec.machines.flatMap(({ name, worker }) => (worker ? name : []));
  if (!machine.gateway || workers.length === 0) return [];
  // With the process runtime the nodes' own proxies serve host ports.
  return [{ ...needsApi, options: { nodes: spec.network.gateway ? workers : [] } }];
}

/** Plans a component without options that is needed only if the nodes have a network of their own. */
export function planForSandbox({ spec, machine }: PlanInput): readonly Planned<object>[] {
  return machine.gateway && spec.runtime?.type === 'sandbox' ? [{ ...needsApi, options: {} }] : [];
}
