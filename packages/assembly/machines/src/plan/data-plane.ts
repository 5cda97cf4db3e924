/** Plans the data plane of a host: its DNS server and ingress controller, and the options that its other components need for it. */
import type { OptionsOf } from '../../../cluster/src/manager/component.ts';
import type { controllers } from '../../../cluster/src/components/control-plane/controllers.ts';
import type { NodeObjectsOptions } from '../components/node-objects.ts';
import type { dns } from '../../../cluster/src/components/node/dns.ts';
import type { ingress } from '../../../cluster/src/components/node/ingress.ts';
import type { kubelet } from '../../../cluster/src/components/node/kubelet.ts';
import type { proxy } from '../../../cluster/src/components/node/proxy.ts';
import { dataPlanePorts, ingressService, ingressUser, nodePorts, policiesLoadedFile } from '../requirements.ts';
import type { ClusterSpec } from '../../../cluster/src/spec.ts';
import {
  type Identity,
  type PlanInput,
  type Planned,
  apiClient,
  isHost,
  kubeconfigOf,
  monitoringOptions,
  nodeCredential,
  portsOf,
} from '../../../cluster/src/plan/planning.ts';

/** The path that the manifests of CSI drivers name. It must be the same on every node, which the state directory is not. */
export const hostCsiDirectory = '/var/lib/kubelet';

export function hostKubeletOptions({ spec: { runtime, network }, state }: PlanInput): OptionsOf<typeof kubelet> {
  return {
    ...(runtime && { runtime: runtime.type }),
    ...(runtime?.type === 'containerd' && { 'container-runtime-endpoint': runtime.endpoint }),
    'cluster-state-dir': state.root,
    'cluster-dns': network.dns ? [network.dns.address] : [],
    'pod-cidr': 'auto',
    ...(network.podCidr !== undefined && { 'cluster-cidr': [network.podCidr] }),
    // The DNS server would be an open resolver on a machine with a public address.
    'private-ports': [String(dataPlanePorts.dns)],
    'policies-loaded-file': policiesLoadedFile,
    'volume-directory': state.volumes,
    'csi-dir': hostCsiDirectory,
    'image-servers': state.apiServers,
  };
}

export function hostProxyOptions({ machine }: PlanInput): OptionsOf<typeof proxy> {
  return {
    'proxy-mode': 'nftables',
    'node-load-balancers': true,
    'probe-nodes': true,
    'local-dns': machine.address,
    'external-ip-allow-list': true,
    'policies-loaded-file': policiesLoadedFile,
    'reserved-node-ports': reservedPorts(machine, machine.server ? 'server' : 'worker'),
  };
}

export function hostControllersOptions({ machine }: PlanInput): OptionsOf<typeof controllers> {
  return { 'node-load-balancers': true, 'reserved-node-ports': reservedPorts(machine, 'server'), 'node-volumes': true };
}

/** Flotilla's own ports, such as `6443/TCP`. */
function reservedPorts(machine: PlanInput['machine'], role: 'server' | 'worker'): string[] {
  return [...portsOf(machine), ...nodePorts(role).map(({ port, protocol }) => `${port}/${protocol.toUpperCase()}`)];
}

export function planHostDns(input: PlanInput): readonly Planned<OptionsOf<typeof dns>>[] {
  const { host, address } = input.machine;
  const options = {
    kubeconfig: input.state.kubeconfigOf(nodeCredential),
    address,
    port: dataPlanePorts.dns,
    ...monitoringOptions(input, { name: 'dns', address }),
  };
  return host ? [{ ...apiClient, options }] : [];
}

const ingressIdentity: Identity = { id: 'ingress', user: ingressUser };

export function ingressIdentities(spec: ClusterSpec): readonly Identity[] {
  return isHost(spec) ? [ingressIdentity] : [];
}

export function planIngress(input: PlanInput): readonly Planned<OptionsOf<typeof ingress>>[] {
  const { host, server, address } = input.machine;
  const options = {
    kubeconfig: kubeconfigOf(input, ingressIdentity),
    address,
    'http-port': dataPlanePorts.ingressHttp,
    'https-port': dataPlanePorts.ingressHttps,
    'publish-service': `${ingressService.namespace}/${ingressService.name}`,
    'probe-nodes': true,
  };
  // It shares the proxy's probes.
  return host && server ? [{ ...apiClient, waitsFor: [...apiClient.waitsFor, 'proxy'], options }] : [];
}

export function planNodeObjects({ spec, machine }: PlanInput): readonly Planned<NodeObjectsOptions>[] {
  const { dns: service } = spec.network;
  if (!machine.host || !machine.server || !service) return [];
  return [{ waitsFor: ['admin', 'apiserver'], options: { dnsAddress: service.address } }];
}
