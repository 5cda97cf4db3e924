/**
 * Decides which `externalIPs` of a Service are served. A proxy sends all traffic for such an address to the Service's pods, so an
 * unrestricted list would let any writer of a Service intercept any address (CVE-2020-8554).
 */
import {
  type IpRange,
  ipFamilyOf,
  ipNumber,
  isLoopbackAddress,
  parseIpRange,
  shortIpv6,
  shellWord,
} from '@flotilla/base';
import type { ConfigMap, Service } from '../object.ts';

/** The ConfigMap with the administrator's allow list. Each key is a namespace, and each value lists addresses and CIDRs. */
export const externalIpAllowList = { namespace: 'kube-system', name: 'flotilla-external-ips' } as const;

/**
 * The allow list key that applies to all namespaces. It cannot collide with a namespace name, because those cannot
 * contain a dot.
 */
const allNamespaces = 'all.namespaces';

export interface AllowList {
  /** The allowed IP ranges, by ConfigMap key: a namespace name or `all.namespaces`. */
  readonly ranges: ReadonlyMap<string, readonly IpRange[]>;
  /** The entries that are neither an address nor a CIDR. They allow nothing. */
  readonly malformed: readonly string[];
}

/**
 * Parses the allow list for external IPs.
 * @param configMap the ConfigMap named by `externalIpAllowList`, or undefined if it does not exist, in which case
 *   nothing is allowed.
 */
export function parseAllowList(configMap: Pick<ConfigMap, 'data'> | undefined): AllowList {
  const malformed: string[] = [];
  const parse = (entry: string): IpRange | readonly [] => {
    const range = parseIpRange(entry.includes('/') ? entry : `${entry}/${ipFamilyOf(entry) === 'IPv4' ? 32 : 128}`);
    if (!range) malformed.push(entry);
    return range ?? [];
  };
  const ranges = Object.entries(configMap?.data ?? {}).map(
    ([key, text]) => [key, (text.match(/[^\s,]+/gu) ?? []).flatMap(parse)] as const,
  );
  return { ranges: new Map(ranges), malformed };
}

export interface ExternalIpRules {
  /** The allow list for external IPs. Undefined if the cluster does not require one. */
  readonly allowList: AllowList | undefined;
  readonly podRanges: readonly IpRange[];
  /** The cluster IPs of all Services. */
  readonly clusterIps: ReadonlySet<string>;
  /**
   * The cluster's virtual IP, which fails over between the servers. It is never served as an external IP, because only
   * the server that holds it knows which of its ports are in use. Default: none.
   */
  readonly virtualAddress?: string | undefined;
}

export interface ExternalIpVerdict {
  /** The external IPs that are served, in canonical form and without duplicates. */
  readonly served: readonly string[];
  /** Messages for the author of the Service, one for each reason why some of its external IPs are not served. */
  readonly problems: readonly string[];
}

/**
 * Decides which external IPs of a Service are served, and why the others are not. For a Service without a cluster IP
 * both lists are empty, because the API server already warns that the field is ignored.
 */
export function judgeExternalIps(service: Service, rules: ExternalIpRules): ExternalIpVerdict {
  const { namespace = '' } = service.metadata;
  const served: string[] = [];
  const refused = new Map<string, string[]>();
  for (const address of requestedExternalIps(service)) {
    const reason = refusalReason(address, namespace, rules);
    if (reason === undefined) served.push(address);
    else if (refused.has(reason)) refused.get(reason)?.push(address);
    else refused.set(reason, [address]);
  }
  const problems = [...refused].map(([reason, addresses]) => {
    const more = addresses.length > 3 ? ` and ${addresses.length - 3} more` : '';
    return `spec.externalIPs: ${addresses.slice(0, 3).join(', ')}${more} will not be served: ${reason}`;
  });
  return { served, problems };
}

/**
 * Returns the `externalIPs` of a Service in canonical form and without duplicates, or an empty list if the Service has
 * no cluster IP.
 */
export function requestedExternalIps({ spec: { type, clusterIP, externalIPs = [] } }: Service): readonly string[] {
  return type === 'ExternalName' || clusterIP === 'None' ? [] : [...new Set(externalIPs.map(shortIpv6))];
}

/** Returns the cluster IPs of all the given Services, for `ExternalIpRules.clusterIps`. */
export function collectClusterIps(services: readonly Service[]): ReadonlySet<string> {
  return new Set(
    services.flatMap(({ spec: { clusterIP = '', clusterIPs = [clusterIP] } }) => clusterIPs.map(shortIpv6)),
  );
}

function refusalReason(
  address: string,
  namespace: string,
  { allowList, podRanges, clusterIps, virtualAddress }: ExternalIpRules,
): string | undefined {
  const [family, number = -1n] = [ipFamilyOf(address), ipNumber(address)];
  const isIn = (ranges: readonly IpRange[] = []): boolean =>
    ranges.some((range) => range.family === family && range.first <= number && number <= range.last);
  if (clusterIps.has(address)) return 'a cluster IP belongs to its own Service';
  if (isIn(podRanges)) return 'the pod network belongs to pods';
  if (address === virtualAddress) return "the cluster's virtual address serves only Services of type LoadBalancer";
  if (!allowList) return undefined;
  if (isIn(allowList.ranges.get(namespace)) || isIn(allowList.ranges.get(allNamespaces))) {
    return isLoopbackAddress(address) ? 'a loopback address belongs to each machine' : undefined;
  }
  const command = `kubectl edit configmap -n ${shellWord(externalIpAllowList.namespace)} ${shellWord(externalIpAllowList.name)}`;
  return `an administrator must first allow each address, by listing it under the data key "${namespace}" with "${command}"`;
}
