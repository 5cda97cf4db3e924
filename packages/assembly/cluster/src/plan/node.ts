/** Plans the components of a worker (the kubelet and the proxy), and the simulated nodes that can replace workers. */
import { join } from 'node:path';
import type { daemon as dns } from '@flotilla/dns/main';
import type { daemon as ingress } from '@flotilla/ingress/main';
import type { daemon as kubelet } from '../programs/kubelet.ts';
import type { daemon as simulatedNodes } from '@flotilla/simulated-nodes/main';
import type { daemon as proxy } from '@flotilla/proxy/main';
import type { OptionsOf } from '../manager/component.ts';
import type { ClusterSpec } from '../spec.ts';
import {
  type Identity,
  type PlanInput,
  type Planned,
  apiClient,
  clusterCertificateFiles,
  clusterIdOf,
  dualStack,
  componentKubeconfigPath,
  monitoringOptions,
} from './planning.ts';

export type PlannedKubeletOptions = OptionsOf<typeof kubelet>;
export type PlannedProxyOptions = OptionsOf<typeof proxy>;
export type PlannedDnsOptions = OptionsOf<typeof dns>;
export type PlannedIngressOptions = OptionsOf<typeof ingress>;

export function planKubelet(input: PlanInput): readonly Planned<PlannedKubeletOptions>[] {
  const { spec, state, machine } = input;
  const { name, address, worker } = machine;
  if (!worker || !spec.runtime) return [];
  const { keepPods } = spec.runtime;
  const {
    shutdownGraceSeconds,
    monitorGraceSeconds,
    pressureTransitionSeconds = 300,
    volumeTrashSeconds,
  } = spec.timings;
  const options: PlannedKubeletOptions = {
    'hostname-override': name,
    'root-dir': state.node(name),
    'cluster-id': clusterIdOf(spec),
    'stop-pods-on-exit': !keepPods,
    // Pods need to be killed together with the kubelet only in a single-process cluster. A kubelet in a separate
    // process is restarted if it is killed, and stops its pods itself if the supervisor exits.
    'end-pods-when-killed': spec.supervision.processes === 'one' && !keepPods,
    'shutdown-grace-period': `${shutdownGraceSeconds}s`,
    'shutdown-grace-period-critical-pods': `${Math.floor(shutdownGraceSeconds / 3)}s`,
    // The thresholds are absolute, because a laptop's disk may be nearly full for months and a percentage would evict
    // pods needlessly.
    'eviction-hard': ['memory.available<100Mi', 'nodefs.available<100Mi'],
    'eviction-pressure-transition-period': `${pressureTransitionSeconds}s`,
    ...(volumeTrashSeconds !== undefined && { 'volume-trash-seconds': volumeTrashSeconds }),
    'node-lease-duration-seconds': monitorGraceSeconds,
    // In a single-process cluster, a separate thread for renewing the node Lease would only waste memory, because the
    // API server and the controllers stall whenever the kubelet does.
    ...(spec.supervision.processes === 'one' && { 'node-lease-thread': false }),
    address,
    port: worker.kubeletPort,
    'node-ip': dualStack(address, worker.ipv6?.nodeAddress),
    'pod-cidr': worker.podCidr && dualStack(worker.podCidr, worker.ipv6?.podCidr),
    ...policyGateOptions(input),
    'image-fallback': spec.images?.fallback === true,
    registries: spec.images?.registries,
    'client-ca-file': clusterCertificateFiles(input, 'ca').certificate,
    'rotate-certificates': true,
    'rotate-server-certificates': true,
  };
  const stopGraceMs = apiClient.stopGraceMs + shutdownGraceSeconds * 1_000;
  return [{ ...apiClient, name, options, serves: `${address}:${worker.kubeletPort}`, stopGraceMs }];
}

/**
 * Makes the kubelet wait for the proxy's NetworkPolicies, if its pods have a network that Flotilla isolates, or would have
 * one if the sandbox had not failed.
 */
function policyGateOptions({ spec, state, machine }: PlanInput): { readonly 'policies-loaded-file'?: string } {
  const { runtime } = spec;
  return runtime?.type === 'sandbox' || (runtime?.type === 'process' && runtime.advice !== undefined)
    ? { 'policies-loaded-file': join(state.node(machine.name), 'policies-loaded') }
    : {};
}

export function planProxy(input: PlanInput): readonly Planned<PlannedProxyOptions>[] {
  const { spec, machine } = input;
  const { name, address, worker } = machine;
  if (!worker) return [];
  const options: PlannedProxyOptions = {
    'hostname-override': name,
    'nodeport-addresses': worker.ipv6 ? [address, worker.ipv6.nodeAddress] : [address],
    'cluster-cidr': [spec.network.podCidr, ...(spec.network.workerPodCidrs ?? [])].filter((cidr) => cidr !== undefined),
    // The process runtime needs the userspace proxy, because its pods use loopback addresses, which the kernel does not
    // NAT.
    'proxy-mode': spec.runtime?.type === 'process' ? 'userspace' : 'auto',
    'cluster-only': spec.runtime?.type === 'process',
    ...policyGateOptions(input),
    ...(spec.network.allowsUnenforcedPolicies === true && { 'allow-unenforced-network-policies': true }),
    ...monitoringOptions(input, { name: `${name}-proxy`, address }),
  };
  return [{ ...apiClient, name: `${name}-proxy`, options }];
}

/**
 * The identity of the node simulator. One client acts for all simulated nodes, so it cannot use the identity of a
 * single node.
 */
const simulator: Identity = { id: 'nodes', user: 'flotilla-nodes', group: 'system:masters' };

export function simulatedNodesIdentities({ machines }: ClusterSpec): readonly Identity[] {
  return machines.some((machine) => machine.simulatedNodes) ? [simulator] : [];
}

export function planSimulatedNodes(input: PlanInput): readonly Planned<OptionsOf<typeof simulatedNodes>>[] {
  const { simulatedNodes: simulate = 0 } = input.machine;
  if (simulate === 0) return [];
  return [
    {
      ...apiClient,
      options: { kubeconfig: componentKubeconfigPath(input, simulator), simulate, adopt: true, 'name-prefix': 'node-' },
    },
  ];
}
