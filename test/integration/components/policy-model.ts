/**
 * Generates random NetworkPolicies for four pods on two nodes, and provides a model that decides which packets pass.
 * The model applies the rules in the Kubernetes documentation to one packet at a time, and shares no code with the
 * proxy.
 */
import { BlockList } from 'node:net';
import fc from 'fast-check';
import type { LabelSelector, Namespace, NetworkPolicy, NetworkPolicyPeer, NetworkPolicyPort, Pod } from '@flotilla/api';
import type { IpFamily } from '@flotilla/base';

type Labels = Readonly<Record<string, string>>;

/** The sender or receiver of a packet: a pod, or a machine outside the cluster. */
export interface Party {
  readonly name: string;
  readonly addresses: Readonly<Record<IpFamily, string>>;
  readonly pod?: Pod;
}

export interface Packet {
  readonly from: Party;
  readonly to: Party;
  readonly family: IpFamily;
  readonly protocol: 'TCP' | 'UDP';
  readonly port: number;
}

export interface Scene {
  readonly namespaces: readonly Namespace[];
  readonly pods: readonly Pod[];
  readonly policies: readonly NetworkPolicy[];
}

export const podPlaces = [0, 1].flatMap((node) =>
  [2, 3].map((last) => ({
    name: `p${node}-${last}`,
    nodeName: `n${node}`,
    addresses: { IPv4: `10.244.${node}.${last}`, IPv6: `fd00:10:244:${node}::${last}`.replace(':0::', '::') },
  })),
);
export const outsider: Party = { name: 'outside', addresses: { IPv4: '10.243.0.1', IPv6: 'fd00:10:243::1' } };

/**
 * The protocols and ports that the tests probe. The TCP ports lie at both ends of the range 81 to 8080, and just
 * outside it.
 */
export const askedPorts = [
  ['TCP', 80],
  ['TCP', 81],
  ['TCP', 8080],
  ['TCP', 8081],
  ['UDP', 53],
  ['UDP', 80],
] as const;

const label = fc.constantFrom('x', 'y');
const labels: fc.Arbitrary<Labels> = fc.record({ a: label, b: label }, { requiredKeys: [] });
const selector = fc.constantFrom<LabelSelector[]>(
  {},
  { matchLabels: {} },
  { matchLabels: { a: 'x' } },
  { matchLabels: { a: 'y' } },
  { matchLabels: { a: 'x', b: 'y' } },
  { matchExpressions: [{ key: 'b', operator: 'In', values: ['x', 'y'] }] },
  { matchExpressions: [{ key: 'a', operator: 'NotIn', values: ['y', 'z'] }] },
  {
    matchExpressions: [
      { key: 'a', operator: 'Exists' },
      { key: 'b', operator: 'DoesNotExist' },
    ],
  },
);
const namespaceName = fc.constantFrom('one', 'two');

/**
 * Builds a list of 66 items. The tests need long lists, because the proxy generates different rules for them than for
 * short lists.
 */
const long = <T>(make: (i: number) => T): T[] => Array.from({ length: 66 }, (_, i) => make(i));

const block = fc.constantFrom(
  { cidr: '10.0.0.0/8', except: long((i) => `10.244.0.${2 * i}/32`) },
  { cidr: 'fd00::/16', except: long((i) => `fd00:10:244:1::${(2 * i + 1).toString(16)}/128`) },
  { cidr: '0.0.0.0/0' },
  { cidr: '0.0.0.0/0', except: ['10.244.1.0/24'] },
  { cidr: '10.244.0.0/30', except: ['10.244.0.2/32'] },
  { cidr: '10.240.0.0/12', except: ['10.244.0.0/31', '10.244.0.3/32', '10.244.1.2/32'] },
  { cidr: '::/0' },
  { cidr: '::/0', except: ['fd00:10:244::/64'] },
  { cidr: 'fd00:10:244::/56', except: ['fd00:10:244::2/128', 'fd00:10:244:1::3/128'] },
);
const peer: fc.Arbitrary<NetworkPolicyPeer> = fc.oneof(
  fc.record({ podSelector: selector }),
  fc.record({ namespaceSelector: selector }),
  fc.record({ podSelector: selector, namespaceSelector: selector }),
  { arbitrary: fc.record({ ipBlock: block }), weight: 2 },
);
const port = fc.constantFrom<NetworkPolicyPort[]>(
  { protocol: 'TCP' },
  { protocol: 'UDP' },
  { protocol: 'UDP', port: 53 },
  { protocol: 'TCP', port: 80 },
  { protocol: 'TCP', port: 81, endPort: 8080 },
  { protocol: 'UDP', port: 54, endPort: 80 },
  { protocol: 'TCP', port: 'http' },
  { protocol: 'UDP', port: 'http' },
  { protocol: 'SCTP', port: 80 },
);
const portList = fc.oneof(
  { arbitrary: fc.array(port, { maxLength: 4 }), weight: 5 },
  fc.constant(long((i) => ({ protocol: 'TCP', port: 2 * i + 1 }))),
);
const rules = fc.array(fc.record({ peers: fc.array(peer, { maxLength: 3 }), ports: portList }), { maxLength: 3 });
const policy = fc.record({
  namespace: namespaceName,
  podSelector: selector,
  policyTypes: fc.constantFrom(['Ingress'], ['Egress'], ['Ingress', 'Egress']),
  ingress: rules,
  egress: rules,
});
const pod = fc.record({ labels, http: fc.constantFrom(80, 8080), isSidecar: fc.boolean() });

/** Extra pods that send and receive nothing. They only make the lists of selected pods long. */
const bystanders = long((i) => ({
  name: `bystander-${i}`,
  nodeName: 'n0',
  addresses: { IPv4: `10.244.0.${100 + i}`, IPv6: `fd00:10:244::${100 + i}` },
  labels: { a: 'x' },
  http: 81,
  isSidecar: false,
}));

export const scene: fc.Arbitrary<Scene> = fc
  .record({
    spaces: fc.tuple(labels, labels),
    pods: fc.tuple(...podPlaces.map((place) => pod.map((drawn) => ({ ...place, ...drawn })))),
    others: fc.constantFrom([], bystanders),
    policies: fc.array(policy, { minLength: 1, maxLength: 4 }),
  })
  .map(({ spaces, pods, others, policies }) => ({
    namespaces: spaces.map((own, i) => ({
      apiVersion: 'v1',
      kind: 'Namespace',
      metadata: { name: i === 0 ? 'one' : 'two', labels: own },
      spec: {},
    })),
    pods: [...pods, ...others].map(({ name, nodeName, addresses, labels: own, http, isSidecar }, i) => {
      const serving = { name: 'web', image: 'none', ports: [{ name: 'http', containerPort: http, protocol: 'TCP' }] };
      const containers = isSidecar
        ? { initContainers: [{ ...serving, restartPolicy: 'Always' }], containers: [{ name: 'main', image: 'none' }] }
        : { containers: [serving] };
      return {
        apiVersion: 'v1',
        kind: 'Pod',
        metadata: { name, namespace: i === 1 || i === 3 ? 'two' : 'one', labels: own },
        spec: { nodeName, ...containers },
        status: { phase: 'Running', podIP: addresses.IPv4, podIPs: [{ ip: addresses.IPv4 }, { ip: addresses.IPv6 }] },
      };
    }),
    policies: policies.map(({ namespace, ingress, egress, ...spec }, i) => ({
      apiVersion: 'networking.k8s.io/v1',
      kind: 'NetworkPolicy',
      metadata: { name: `policy-${i}`, namespace },
      spec: {
        ...spec,
        ingress: ingress.map(({ peers, ports }) => ({ from: peers, ports })),
        egress: egress.map(({ peers, ports }) => ({ to: peers, ports })),
      },
    })),
  }));

/** Returns one packet for each sender, receiver, IP family and entry of `askedPorts`. */
export function enumeratePackets({ pods }: Scene): readonly Packet[] {
  const parties = [outsider, ...podPlaces.map((place, i) => ({ ...place, ...(pods[i] && { pod: pods[i] }) }))];
  const pairs = parties.flatMap((from) => parties.filter((to) => to !== from).map((to) => ({ from, to })));
  return pairs.flatMap((pair) =>
    (['IPv4', 'IPv6'] as const).flatMap((family) =>
      askedPorts.map(([protocol, number]) => ({ ...pair, family, protocol, port: number })),
    ),
  );
}

export function packetText({ from, to, family, protocol, port: number }: Packet): string {
  return `${from.name} to ${to.name}, ${family} ${protocol} ${number}`;
}

/**
 * Returns true if the policies allow a packet: both the sender's egress rules and the receiver's ingress rules must
 * allow it.
 */
export function mayPass({ namespaces, policies }: Scene, packet: Packet): boolean {
  return (['Egress', 'Ingress'] as const).every((type) => {
    const [{ pod: subject }, other] = type === 'Egress' ? [packet.from, packet.to] : [packet.to, packet.from];
    if (!subject) return true;
    const isolating = policies.filter(
      ({ metadata, spec }) =>
        metadata.namespace === subject.metadata.namespace &&
        spec.policyTypes?.includes(type) &&
        fits(spec.podSelector ?? {}, subject.metadata.labels),
    );
    const isPeer = ({ podSelector, namespaceSelector, ipBlock }: NetworkPolicyPeer): boolean => {
      const holds = (cidr: string): boolean => isInRange(cidr, other, packet.family);
      if (ipBlock) return holds(ipBlock.cidr) && !(ipBlock.except ?? []).some(holds);
      if (!other.pod) return false;
      const { namespace, labels: own } = other.pod.metadata;
      const isInside = namespaceSelector
        ? fits(namespaceSelector, namespaces.find(({ metadata }) => metadata.name === namespace)?.metadata.labels)
        : namespace === subject.metadata.namespace;
      return isInside && fits(podSelector ?? {}, own);
    };
    const all = isolating.flatMap(({ spec: { egress = [], ingress = [] } }) =>
      type === 'Egress'
        ? egress.map(({ to, ports }) => ({ peers: to, ports }))
        : ingress.map(({ from, ports }) => ({ peers: from, ports })),
    );
    const allows = ({ peers = [], ports = [] }: (typeof all)[number]): boolean =>
      (peers.length === 0 || peers.some(isPeer)) && (ports.length === 0 || ports.some((one) => isPort(one, packet)));
    return isolating.length === 0 || all.some(allows);
  });
}

function fits({ matchLabels = {}, matchExpressions = [] }: LabelSelector, own: Labels = {}): boolean {
  return (
    Object.entries(matchLabels).every(([name, value]) => own[name] === value) &&
    matchExpressions.every(({ key, operator, values = [] }) => {
      const isListed = values.some((value) => own[key] === value);
      return { In: isListed, NotIn: !isListed, Exists: key in own, DoesNotExist: !(key in own) }[operator];
    })
  );
}

function isInRange(cidr: string, { addresses }: Party, family: IpFamily): boolean {
  if (cidr.includes(':') !== (family === 'IPv6')) return false;
  const [start = '', length = ''] = cidr.split('/');
  if (length === '32' || length === '128') return start === addresses[family];
  const type = family === 'IPv6' ? 'ipv6' : 'ipv4';
  const range = new BlockList();
  range.addSubnet(start, Number(length), type);
  return range.check(addresses[family], type);
}

function isPort({ protocol, port: first, endPort }: NetworkPolicyPort, packet: Packet): boolean {
  if (protocol !== packet.protocol) return false;
  if (first === undefined) return true;
  if (typeof first === 'number') return first <= packet.port && packet.port <= (endPort ?? first);
  const { containers = [], initContainers = [] } = packet.to.pod?.spec ?? {};
  return [...containers, ...initContainers].some(({ ports = [] }) =>
    ports.some((one) => one.name === first && one.protocol === protocol && one.containerPort === packet.port),
  );
}
