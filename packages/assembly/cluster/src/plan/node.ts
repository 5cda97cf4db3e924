/** Plans the components of a worker, kubelet and proxy, and the simulated nodes that stand in for workers. */
import type { OptionsOf } from '../manager/component.ts';
import type { simulatedNodes } from '../components/node/nodes.ts';
import type { kubelet } from '../components/node/kubelet.ts';
import type { proxy } from '../components/node/proxy.ts';
import type { CertificateSpec } from '../pki/cluster-certificates.ts';
import type { ClusterSpec } from '../spec.ts';
import { hostKubeletOptions, hostProxyOptions } from '../../../machines/src/plan/data-plane.ts';
import {
  type Identity,
  type PlanInput,
  type Planned,
  apiClient,
  certificate,
  clusterIdOf,
  dualStack,
  kubeconfigOf,
  monitoringOptions,
} from './planning.ts';

type KubeletOptions = OptionsOf<typeof kubelet>;

export const nodeIdentity = (name: string) =>
  ({ id: `kubelet-${name}`, user: `system:node:${name}`, group: 'system:nodes', onNode: true }) as const;
const servingId = (name: string): string => `kubelet-${name}-serving`;

export function kubeletIdentities({ machines }: ClusterSpec): readonly Identity[] {
  return machines.flatMap(({ name, worker, absence }) => (worker && absence !== 'removed' ? nodeIdentity(name) : []));
}

export function kubeletCertificates({ machines }: ClusterSpec): readonly CertificateSpec[] {
  return machines.flatMap(({ name, worker, host }): readonly CertificateSpec[] => {
    if (!worker || host) return [];
    const { user: commonName, group: organization } = nodeIdentity(name);
    const hosts = [name, 'localhost', ...worker.certSans];
    return [{ id: servingId(name), subject: { commonName, organization }, purpose: { type: 'server', hosts } }];
  });
}

export function planKubelet(input: PlanInput): readonly Planned<KubeletOptions>[] {
  const { spec, state, machine, outputs } = input;
  const { name, address, worker } = machine;
  if (!worker || !spec.runtime) return [];
  const { keepPods } = spec.runtime;
  const { shutdownGraceSeconds, monitorGraceSeconds, pressureTransitionSeconds = 300 } = spec.timings;
  const options: KubeletOptions = {
    kubeconfig: kubeconfigOf(input, nodeIdentity(name)),
    'hostname-override': name,
    'root-dir': state.node(name),
    'cluster-id': clusterIdOf(spec),
    'stop-pods-on-exit': !keepPods,
    // A kubelet with a process of its own is restarted after a kill, and stops its pods when the supervisor is gone.
    'end-pods-when-killed': spec.supervision.processes === 'one' && !keepPods,
    'shutdown-grace-period': `${shutdownGraceSeconds}s`,
    'shutdown-grace-period-critical-pods': `${Math.floor(shutdownGraceSeconds / 3)}s`,
    // A laptop's disk may be nearly full for months, so a threshold in percent would evict pods needlessly.
    'eviction-hard': ['memory.available<100Mi', 'nodefs.available<100Mi'],
    'eviction-pressure-transition-period': `${pressureTransitionSeconds}s`,
    'node-lease-duration-seconds': monitorGraceSeconds,
    address,
    port: worker.kubeletPort,
    'node-ip': dualStack(address, worker.ipv6?.nodeAddress),
    'pod-cidr': worker.podCidr && dualStack(worker.podCidr, worker.ipv6?.podCidr),
    ...(machine.host ? hostKubeletOptions(input) : localOptions(input)),
    'image-fallback': spec.images?.fallback === true,
    registries: spec.images?.registries,
    'client-ca-file': certificate(input, 'ca').certificate,
    'rotate-certificates': true,
    'rotate-server-certificates': true,
  };
  return [
    {
      name,
      options,
      enter: outputs.namespaces?.enterNode(name),
      serves: `${address}:${worker.kubeletPort}`,
      // No pod may be scheduled to the node before it has its taints.
      waitsFor: [...apiClient.waitsFor, 'late-networks', ...(worker.settings ? ['node-settings'] : [])],
      // Pods finish their requests while they terminate.
      uses: [...apiClient.uses, 'host-proxy', 'host-ingress'],
      stopGraceMs: apiClient.stopGraceMs + shutdownGraceSeconds * 1_000,
    },
  ];
}

function localOptions(input: PlanInput): KubeletOptions {
  const { runtime } = input.spec;
  const serving = certificate(input, servingId(input.machine.name));
  return {
    ...(runtime?.type === 'process' ? { 'runtime-advice': runtime.advice } : sandboxOptions(input)),
    'local-volume-directory': input.state.volumes,
    'tls-cert-file': serving.certificate,
    'tls-private-key-file': serving.key,
  };
}

function sandboxOptions({ spec, state, outputs }: PlanInput): KubeletOptions {
  return {
    runtime: 'sandbox',
    'sandbox-namespaces': outputs.namespaces?.pid,
    'cluster-state-dir': state.root,
    'resolv-conf': state.resolver,
    'cluster-dns': spec.network.dns ? [spec.network.dns.address] : [],
    'allow-localhost-registries': true,
    'registry-proxy': outputs.namespaces?.registryProxy,
  };
}

export const proxyIdentity: Identity = { id: 'proxy', user: 'system:kube-proxy', onNode: true };

export function planProxy(input: PlanInput): readonly Planned<OptionsOf<typeof proxy>>[] {
  const { spec, machine, outputs } = input;
  const { name, address, worker } = machine;
  if (!worker) return [];
  const options: OptionsOf<typeof proxy> = {
    kubeconfig: kubeconfigOf(input, proxyIdentity),
    'hostname-override': name,
    'nodeport-addresses': worker.ipv6 ? [address, worker.ipv6.nodeAddress] : [address],
    'cluster-cidr': [spec.network.podCidr, ...(spec.network.localPodCidrs ?? [])].filter((cidr) => cidr !== undefined),
    // The kernel does not NAT loopback addresses.
    'proxy-mode': spec.runtime?.type === 'process' ? 'userspace' : 'auto',
    'cluster-only': spec.runtime?.type === 'process' && !machine.host,
    ...monitoringOptions(input, { name: `${name}-proxy`, address }),
    ...(machine.host && hostProxyOptions(input)),
  };
  // On a host the proxy sends DNS queries to the server beside it.
  const waitsFor = [...apiClient.waitsFor, ...(machine.host ? ['dns'] : ['late-networks'])];
  return [{ ...apiClient, waitsFor, name: `${name}-proxy`, options, enter: outputs.namespaces?.enterNode(name) }];
}

/** One client acts for all simulated nodes, so it can't have a node's identity. */
const simulator: Identity = { id: 'nodes', user: 'flotilla-nodes', group: 'system:masters' };

export function simulatedNodesIdentities({ machines }: ClusterSpec): readonly Identity[] {
  return machines.some((machine) => machine.simulatedNodes) ? [simulator] : [];
}

export function planSimulatedNodes(input: PlanInput): readonly Planned<OptionsOf<typeof simulatedNodes>>[] {
  const { simulatedNodes: simulate = 0 } = input.machine;
  if (simulate === 0) return [];
  return [{ ...apiClient, options: { kubeconfig: kubeconfigOf(input, simulator), simulate, 'name-prefix': 'node-' } }];
}
