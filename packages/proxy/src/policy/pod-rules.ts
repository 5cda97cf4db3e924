/** From NetworkPolicies to the permissions of the pods of one node, for their addresses of one IP family: a pure function. */
import {
  type Namespace,
  type NetworkPolicy,
  type NetworkPolicyPeer,
  type NetworkPolicyPort,
  type Pod,
  isFinished,
  isTerminating,
  matchesLabels,
  namedPort,
  requirementsOf,
} from '@flotilla/api';
import { type IpFamily, ipFamilyOf, ipNumber } from '@flotilla/base';
import { type Range, addressRanges, includes, without } from '../table/ranges.ts';
import { type Allowed, type Permission, type PortPermission, allowedBy } from './permissions.ts';

export interface PolicyInput {
  readonly policies: readonly NetworkPolicy[];
  readonly namespaces: readonly Namespace[];
  /** All pods of the cluster. */
  readonly pods: readonly Pod[];
  readonly nodeName: string;
  readonly family: IpFamily;
}

/** A pod that NetworkPolicies isolate. An undefined direction is unrestricted. */
export interface PodRules {
  readonly address: string;
  readonly ingress: Allowed | undefined;
  readonly egress: Allowed | undefined;
}

const allPorts: Range = { first: 0n, last: 65_535n };

interface Place {
  readonly pod: Pod;
  readonly address: string;
  readonly number: bigint;
}

export function podRules({ policies, namespaces, pods, nodeName, family }: PolicyInput): readonly PodRules[] {
  const everywhere = addressRanges(family === 'IPv4' ? '0.0.0.0/0' : '::/0', family);
  const places = placesOf({ pods, nodeName, family });
  const labelsOf = new Map(namespaces.map(({ metadata }) => [metadata.name, metadata.labels]));
  return places
    .filter(({ pod }) => pod.spec.nodeName === nodeName)
    .flatMap((place) => {
      const own = policies.filter(({ metadata, spec }) => {
        return (
          metadata.namespace === place.pod.metadata.namespace && selects(spec.podSelector, place.pod.metadata.labels)
        );
      });
      const rulesOf = (type: 'Ingress' | 'Egress'): Allowed | undefined => {
        const isolating = own.filter((policy) => isolates(policy, type));
        return isolating.length === 0
          ? undefined
          : allowedBy(isolating.flatMap((policy) => permissionsOf(policy, type, place)));
      };
      const [ingress, egress] = [rulesOf('Ingress'), rulesOf('Egress')];
      return ingress || egress ? [{ address: place.address, ingress, egress }] : [];
    });

  function permissionsOf(
    { metadata, spec }: NetworkPolicy,
    type: 'Ingress' | 'Egress',
    place: Place,
  ): readonly Permission[] {
    const rules =
      type === 'Ingress'
        ? (spec.ingress ?? []).map(({ from, ports }) => ({ peers: from, ports }))
        : (spec.egress ?? []).map(({ to, ports }) => ({ peers: to, ports }));
    return rules.flatMap(({ peers = [], ports = [] }): readonly Permission[] => {
      const named = type === 'Ingress' ? place.pod : undefined;
      const ranges =
        peers.length === 0 ? everywhere : peers.flatMap(({ ipBlock }) => (ipBlock ? blockRanges(ipBlock, family) : []));
      // A port name means whatever the destination pod calls that. So each pod is handled separately, even inside an
      // address range.
      const isNamed = !named && ports.some((one) => typeof one.port === 'string');
      const members = places.filter((other) => {
        return (
          peers.some((peer) => isPeer(other.pod, peer, metadata.namespace)) ||
          (isNamed && includes(ranges, other.number))
        );
      });
      return [
        { peers: ranges, ports: portsOf(ports, named) },
        ...members.map(({ pod, number }) => ({
          peers: [{ first: number, last: number }],
          ports: portsOf(ports, named ?? pod),
        })),
      ];
    });
  }

  function isPeer(
    { metadata }: Pod,
    { podSelector, namespaceSelector, ipBlock }: NetworkPolicyPeer,
    namespace: string | undefined,
  ): boolean {
    if (ipBlock) return false;
    const isInside = namespaceSelector
      ? selects(namespaceSelector, labelsOf.get(metadata.namespace ?? ''))
      : metadata.namespace === namespace;
    return isInside && (!podSelector || selects(podSelector, metadata.labels));
  }
}

export function isolates({ spec: { policyTypes = ['Ingress'] } }: NetworkPolicy, type: 'Ingress' | 'Egress'): boolean {
  return policyTypes.includes(type);
}

/**
 * One pod for each address. The status of a pod that ends may still name an address that a new pod has got. The rules of both would
 * overlap in the sets, and nftables would refuse the whole change. This node's pods win, because another node can report any address.
 */
export function placesOf({ pods, nodeName, family }: Omit<PolicyInput, 'policies' | 'namespaces'>): readonly Place[] {
  const rankOf = (pod: Pod): number => (pod.spec.nodeName === nodeName ? 2 : 0) + (isTerminating(pod) ? 0 : 1);
  const places = pods.toSorted((a, b) => rankOf(a) - rankOf(b)).flatMap((pod) => placeOf(pod, family));
  return [...new Map(places.map((place) => [place.number, place])).values()];
}

/** Pods in the network of their node are that node, for which there are no policies. */
function placeOf(pod: Pod, family: IpFamily): readonly Place[] {
  const { podIP = '', podIPs = [{ ip: podIP }] } = pod.status ?? {};
  const address = podIPs.map(({ ip }) => ip).find((ip) => ipFamilyOf(ip) === family) ?? '';
  const number = ipNumber(address);
  return number === undefined || pod.spec.hostNetwork === true || isFinished(pod) ? [] : [{ pod, address, number }];
}

function selects(
  selector: NetworkPolicy['spec']['podSelector'],
  labels: Readonly<Record<string, string>> | undefined,
): boolean {
  return matchesLabels(requirementsOf(selector ?? {}), labels);
}

function blockRanges(
  { cidr, except = [] }: NonNullable<NetworkPolicyPeer['ipBlock']>,
  family: IpFamily,
): readonly Range[] {
  const excepted = except.flatMap((part) => addressRanges(part, family));
  return addressRanges(cidr, family).flatMap((whole) => without(whole, excepted));
}

/** @param pod the one whose ports may be named */
function portsOf(ports: readonly NetworkPolicyPort[], pod: Pod | undefined): readonly PortPermission[] | undefined {
  if (ports.length === 0) return undefined;
  return ports.flatMap(({ protocol = 'TCP', port, endPort }) => {
    if (port === undefined) return [{ protocol, ports: allPorts }];
    if (typeof port === 'number') return [{ protocol, ports: portRange(port, endPort) }];
    const named = pod && namedPort(pod, { name: port, protocol });
    return named === undefined ? [] : [{ protocol, ports: portRange(named) }];
  });
}

function portRange(first: number, last = first): Range {
  return { first: BigInt(first), last: BigInt(last) };
}
