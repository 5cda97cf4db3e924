/** Finds out from the cluster's objects what an address leads to. `targetRefusal` of `@flotilla/base` decides by the answer. */
import { type AddressHolder, isInRanges, shortIpv6 } from '@flotilla/base';
import type { Namespace, Node, Pod, Service } from '../object.ts';
import { isFinished } from '../pod/lifecycle.ts';
import { type AllowList, judgeExternalIps, requestedExternalIps } from './external-ips.ts';

/** The Pod Security level that a namespace's label enforces; undefined for none and for `privileged`. */
export function enforcedLevel({ metadata }: Pick<Namespace, 'metadata'>): string | undefined {
  const level = metadata.labels?.['pod-security.kubernetes.io/enforce'];
  return level === 'privileged' ? undefined : level;
}

/**
 * The addresses that a pod has now. A pod that has finished or lost its sandbox still shows its last addresses in its status,
 * although another pod may have them by now.
 */
export function heldAddresses(pod: Pick<Pod, 'status'>): readonly string[] {
  const { conditions = [], podIP, podIPs = [] } = pod.status ?? {};
  const lacksSandbox = conditions.some((one) => one.type === 'PodReadyToStartContainers' && one.status === 'False');
  if (isFinished(pod) || lacksSandbox) return [];
  const addresses = podIPs.length > 0 ? podIPs.map(({ ip }) => ip) : [podIP ?? ''];
  return addresses.filter((address) => address !== '').map(shortIpv6);
}

/** The cluster IPs of a Service, the addresses of its load balancer, and the external IPs that it asks for. */
export function serviceAddresses(service: Service): readonly string[] {
  return [...clusterIps(service), ...balancerIps(service), ...requestedExternalIps(service)];
}

function balancerIps({ status }: Service): readonly string[] {
  return (status?.loadBalancer?.ingress ?? []).flatMap(({ ip }) => ip ?? []).map(shortIpv6);
}

function clusterIps({ spec: { clusterIP = '', clusterIPs = [] } }: Service): readonly string[] {
  return [...new Set([clusterIP, ...clusterIPs])].filter((ip) => ip !== '' && ip !== 'None').map(shortIpv6);
}

export interface ClusterAddresses {
  /** At least the pods whose `heldAddresses` include the address. */
  readonly pods: readonly Pod[];
  /** At least the Services whose `serviceAddresses` include the address. */
  readonly services: readonly Service[];
  readonly nodes: readonly Node[];
  /** CIDRs of pods and Services, in addition to the nodes' pod CIDRs. */
  readonly ranges: readonly string[];
  /** An external IP counts only if it is allowed here. Otherwise a tenant could cut others off from any outside host by naming it. */
  readonly allowList: AllowList;
}

/**
 * Classifies an IP address in canonical form. `outside` may still be a further address of the caller's machine (`isOwnAddress`).
 * @param namespace the namespace that asks; undefined if no pod or Service counts as its own
 */
export function addressHolder(
  address: string,
  namespace: string | undefined,
  { nodes, ranges, allowList, ...known }: ClusterAddresses,
): AddressHolder {
  const pods = known.pods.filter((pod) => heldAddresses(pod).includes(address));
  if (pods.some(({ metadata }) => metadata.namespace === namespace)) return 'namespace';
  if (nodes.some(({ status }) => status?.addresses?.some((one) => shortIpv6(one.address) === address)))
    return 'machine';
  const service = known.services.find((one) => clusterIps(one).includes(address));
  // The endpoints of a Service without a selector can lead anywhere.
  const selectsPods = Object.keys(service?.spec.selector ?? {}).length > 0;
  if (service) return service.metadata.namespace === namespace && selectsPods ? 'namespace' : 'cluster';
  const podCidrs = nodes.flatMap(({ spec }) => spec.podCIDRs ?? spec.podCIDR ?? []);
  if (pods.length > 0 || isInRanges(address, [...ranges, ...podCidrs])) return 'cluster';
  const rules = { allowList, podRanges: [], clusterIps: new Set<string>() };
  const isPublishedBy = (one: Service): boolean =>
    balancerIps(one).includes(address) || judgeExternalIps(one, rules).served.includes(address);
  return known.services.some(isPublishedBy) ? 'machine' : 'outside';
}
