/**
 * Determines from the cluster's pods, Services and nodes who an IP address belongs to. `targetRefusal` in
 * `@flotilla/base` uses the result to allow or refuse a connection.
 */
import { type AddressHolder, isInRanges, shortIpv6 } from '@flotilla/base';
import type { Annotation } from '../metadata-keys.ts';
import type { Namespace, Node, Pod, Service } from '../object.ts';
import { isFinished } from '../pod/phase.ts';
import { type AllowList, judgeExternalIps, requestedExternalIps } from './external-ips.ts';

/** The API server notes on a namespace the level that its AdmissionConfiguration enforces there by default. */
export const defaultEnforceAnnotation = 'flotilla.dev/default-pod-security' satisfies Annotation<{
  on: 'Namespace';
  value: 'text';
  writer: 'administrator';
  isPublic: false;
}>;

/**
 * Returns the Pod Security level that a namespace enforces, by its label or by default. Returns undefined if there is
 * none, or if the level is `privileged`.
 */
export function enforcedLevel({ metadata }: Pick<Namespace, 'metadata'>): string | undefined {
  const level =
    metadata.labels?.['pod-security.kubernetes.io/enforce'] ?? metadata.annotations?.[defaultEnforceAnnotation];
  return level === 'privileged' ? undefined : level;
}

/**
 * Returns the IP addresses that a pod currently holds. A pod that has finished or lost its sandbox holds none: its
 * status still lists the old addresses, but they may have been reassigned.
 */
export function heldAddresses(pod: Pick<Pod, 'status'>): readonly string[] {
  const { conditions = [], podIP, podIPs = [] } = pod.status ?? {};
  const lacksSandbox = conditions.some((one) => one.type === 'PodReadyToStartContainers' && one.status === 'False');
  if (isFinished(pod) || lacksSandbox) return [];
  const addresses = podIPs.length > 0 ? podIPs.map(({ ip }) => ip) : [podIP ?? ''];
  return addresses.filter((address) => address !== '').map(shortIpv6);
}

/** Returns the cluster IPs, load balancer IPs and requested external IPs of a Service. */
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
  /**
   * Pods to search. The list must include every pod whose `heldAddresses` contain the address being classified, and may
   * include others.
   */
  readonly pods: readonly Pod[];
  /**
   * Services to search. The list must include every Service whose `serviceAddresses` contain the address being
   * classified, and may include others.
   */
  readonly services: readonly Service[];
  readonly nodes: readonly Node[];
  /** CIDRs of pods and Services, in addition to the nodes' pod CIDRs. */
  readonly ranges: readonly string[];
  /**
   * The allow list for external IPs. An external IP is attributed to its Service only if this list allows it. Otherwise
   * a tenant could block other tenants' access to any outside host by listing its address.
   */
  readonly allowList: AllowList;
}

/**
 * Classifies a canonical IP address by who it belongs to. An address classified as `outside` may still be another
 * address of the caller's machine (see `isOwnAddress`).
 * @param namespace the namespace on whose behalf the address is checked. The result `'namespace'` means that the
 *   address belongs to a pod or Service in it, so that result never occurs if this is undefined.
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
  // If a Service has no selector, its endpoints can point anywhere, so its cluster IP does not count as belonging to
  // its namespace.
  const selectsPods = Object.keys(service?.spec.selector ?? {}).length > 0;
  if (service) return service.metadata.namespace === namespace && selectsPods ? 'namespace' : 'cluster';
  const podCidrs = nodes.flatMap(({ spec }) => spec.podCIDRs ?? spec.podCIDR ?? []);
  if (pods.length > 0 || isInRanges(address, [...ranges, ...podCidrs])) return 'cluster';
  const rules = { allowList, podRanges: [], clusterIps: new Set<string>() };
  const isPublishedBy = (one: Service): boolean =>
    balancerIps(one).includes(address) || judgeExternalIps(one, rules).served.includes(address);
  return known.services.some(isPublishedBy) ? 'machine' : 'outside';
}
