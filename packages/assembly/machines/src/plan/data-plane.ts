/**
 * Plans the node components of a machine: its credential, API load balancer, kubelet, proxy, DNS server and ingress
 * controller.
 */
import { isIPv4 } from 'node:net';
import { tunnelAnnotation } from '@flotilla/api';
import {
  type Addition,
  type Machine,
  type PlanInput,
  type Planned,
  type PlannedDnsOptions,
  type PlannedIngressOptions,
  type PlannedKubeletOptions,
  type PlannedProxyOptions,
  apiClient,
  componentPorts,
  componentKubeconfigPath,
  ingressIdentity,
  loopback,
  monitoringOptions,
} from '@flotilla/cluster';
import type { LoopbackBalancerOptions } from '../components/loopback-balancer.ts';
import type { NodeCredentialOptions } from '../components/node-credential.ts';
import type { NodeReportOptions } from '../components/node-report.ts';
import type { ServerListOptions } from '../components/server-list.ts';
import { configReport, sharedSettings } from '../config/agreement.ts';
import { configuredKubeletOptions } from '../config/kubelet-config.ts';
import {
  csiDirectory,
  dataPlanePorts,
  dataPlaneUsers,
  devicePluginDirectory,
  ingressService,
  nodeLogDirectory,
  nodePorts,
  policiesLoadedFile,
} from '../requirements.ts';
import { type MachineSpec, nodeCredentialId } from '../spec.ts';

export type MachineInput = PlanInput<MachineSpec>;

/** Dependencies of a component that uses the node's credential. */
const nodeClient = { ...apiClient, waitsFor: [...apiClient.waitsFor, 'node-credential'] };

const nodeKubeconfig = ({ state }: MachineInput): string => state.kubeconfigOf(nodeCredentialId);

const ownApiServer = ({ address, server }: Machine): string | undefined =>
  server?.apiServer && `${address}:${server.apiServer.port}`;

export function planLoopbackBalancer({
  spec,
  state,
  machine,
}: MachineInput): readonly Planned<LoopbackBalancerOptions>[] {
  const options = {
    port: spec.balancerPort,
    stateDirectory: state.root,
    own: ownApiServer(machine),
    ...(!machine.server && !spec.isBehindNat && { source: machine.address }),
    probePeriodMs: (spec.timings.monitorGraceSeconds * 1000) / 8,
  };
  return [{ waitsFor: ['certificates'], options }];
}

export function planNodeCredential(input: MachineInput): readonly Planned<NodeCredentialOptions>[] {
  const { spec, state, machine } = input;
  const options = {
    nodeName: machine.name,
    kubeconfig: nodeKubeconfig(input),
    stateDirectory: state.root,
    server: `https://${loopback}:${spec.balancerPort}`,
    own: ownApiServer(machine),
  };
  return [{ options }];
}

export function planServerList(input: MachineInput): readonly Planned<ServerListOptions>[] {
  const { spec, state } = input;
  const options = { kubeconfig: nodeKubeconfig(input), serversFile: state.apiServers, isBehindNat: spec.isBehindNat };
  return [{ ...nodeClient, options }];
}

export function planNodeReport(input: MachineInput): readonly Planned<NodeReportOptions>[] {
  const { spec, state, machine } = input;
  const annotations = {
    [configReport.settings]: JSON.stringify(sharedSettings(spec)),
    [configReport.problem]: spec.configProblem ?? null,
    ...(spec.config.trustedNetwork && { [tunnelAnnotation]: null }),
  };
  const options = {
    nodeName: machine.name,
    kubeconfig: nodeKubeconfig(input),
    stateDirectory: state.root,
    annotations,
  };
  return [{ ...nodeClient, options }];
}

export function extendKubelet(input: MachineInput): Addition<PlannedKubeletOptions> {
  const {
    spec: { runtime, network, dnsAddress },
    state,
  } = input;
  const options: PlannedKubeletOptions = {
    kubeconfig: nodeKubeconfig(input),
    ...(runtime && { runtime: runtime.type }),
    ...(runtime?.type === 'containerd' && { 'container-runtime-endpoint': runtime.endpoint }),
    'cluster-state-dir': state.root,
    'cluster-dns': [dnsAddress],
    'pod-cidr': 'auto',
    ...(input.spec.ignoresCni && { 'own-pod-network': true }),
    ...(network.podCidr !== undefined && { 'cluster-cidr': [network.podCidr] }),
    ...tunnelOptions(input),
    // The DNS port is made private because the DNS server would otherwise be an open resolver on a machine with a
    // public address.
    'private-ports': [String(dataPlanePorts.dns)],
    'policies-loaded-file': policiesLoadedFile,
    'volume-directory': state.volumes,
    'csi-dir': csiDirectory,
    'device-plugin-dir': devicePluginDirectory,
    'node-log-dir': nodeLogDirectory,
    'image-servers': state.apiServers,
    // The node's Lease is extended while the kubelet restarts. On a busy machine, a restart takes longer than the usual
    // Lease duration, and a node's pods are evicted as soon as its Lease expires.
    'restart-lease-duration-seconds': 120,
    ...configuredKubeletOptions(input.spec.config.kubelet),
  };
  return { options, waitsFor: ['node-credential'] };
}

function tunnelOptions({ spec, machine }: MachineInput): PlannedKubeletOptions {
  if (spec.config.trustedNetwork) return {};
  return {
    wireguard: true,
    'service-cidr': spec.network.serviceCidr,
    'behind-nat': spec.isBehindNat,
    'external-addresses': machine.server ? spec.externalAddresses : [],
  };
}

export function extendProxy(input: MachineInput): Addition<PlannedProxyOptions> {
  const options: PlannedProxyOptions = {
    kubeconfig: nodeKubeconfig(input),
    as: dataPlaneUsers.proxy,
    'proxy-mode': 'nftables',
    'node-load-balancers': true,
    'further-addresses': true,
    'external-addresses': input.spec.externalAddresses.filter((address) => isIPv4(address)),
    'virtual-address': input.spec.virtualAddress,
    'probe-nodes': true,
    'local-dns': input.machine.address,
    'external-ip-allow-list': true,
    'policies-loaded-file': policiesLoadedFile,
    'reserved-node-ports': reservedPorts(input.machine),
  };
  // The proxy waits for the DNS server because it sends DNS queries to the server on the same machine.
  return { options, waitsFor: ['node-credential', 'dns'] };
}

/** Returns the ports that Flotilla itself uses on a machine, in the form `6443/TCP`. */
export function reservedPorts(machine: Machine): readonly string[] {
  const ofNode = nodePorts(machine.server ? 'server' : 'worker');
  return [...componentPorts(machine), ...ofNode.map(({ port, protocol }) => `${port}/${protocol.toUpperCase()}`)];
}

export function planDns(input: MachineInput): readonly Planned<PlannedDnsOptions>[] {
  const { address } = input.machine;
  const options = {
    kubeconfig: nodeKubeconfig(input),
    as: dataPlaneUsers.dns,
    address,
    port: dataPlanePorts.dns,
    ...monitoringOptions(input, { name: 'dns', address }),
  };
  return [{ ...nodeClient, options }];
}

/** Only servers run the ingress controller, because it reads TLS Secrets, which a node's credential may not. */
export function planIngress(input: MachineInput): readonly Planned<PlannedIngressOptions>[] {
  const { server, address } = input.machine;
  const options = {
    kubeconfig: componentKubeconfigPath(input, ingressIdentity),
    address,
    'http-port': dataPlanePorts.ingressHttp,
    'https-port': dataPlanePorts.ingressHttps,
    'publish-service': `${ingressService.namespace}/${ingressService.name}`,
    'probe-nodes': true,
  };
  // The ingress controller has its own credential, so it does not depend on the agent process. It runs only when the
  // `node-objects` component requests it.
  const dependencies = { ...apiClient, waitsFor: ['kubeconfigs', 'loopback-balancer'], uses: ['control-plane'] };
  return server ? [{ ...dependencies, options }] : [];
}
