/**
 * Builds the network objects of a service. A NetworkPolicy allows traffic from the services that share a Docker network
 * with it. Published ports become a LoadBalancer Service, a NodePort Service or host ports. As in Docker, the service's
 * DNS names work on every port. They resolve to two Services, shown here for a service `web`:
 *
 *     web-vip   a cluster IP for all ports   serves `web` and its aliases to the other services
 *     web headless serves `tasks.web`, and `web` to its own replicas (to all, if there is no virtual IP)
 *
 * Each fixed IP address on a network gets an additional Service like `web-vip`, which serves the names on that network.
 */
import {
  type DockerServiceOptions,
  type NetworkPolicy,
  type NetworkPolicyPeer,
  type Service,
  type ServicePort,
  encodeDockerServiceOptions,
} from '@flotilla/api';
import { isLoopbackAddress } from '@flotilla/base';
import { networkLabel, shortHash, slotLabel } from '../stack-service/names.ts';
import type { NetworkAttachment, PublishedPort, Task } from '../stack-service/stack-service.ts';
import { hasWorkloadPerReplica, numberedSlots } from './retention.ts';
import { type Subject, isGlobal, serviceObjectMetadata, serviceSelector } from './subject.ts';

export const publishedSuffix = '-published';
const freeSuffix = '-node-ports';
const virtualIpSuffix = '-vip';
/**
 * The range from which a host port is chosen when the user does not specify one. It lies below the NodePort range and
 * the kernel's ephemeral port range.
 */
const freeHostPorts = { first: 20_000, count: 10_000 };

const inNamespace = (name: string) => ({ namespaceSelector: { matchLabels: { 'kubernetes.io/metadata.name': name } } });

const clusterDns: NetworkPolicyPeer = {
  ...inNamespace('kube-system'),
  podSelector: { matchLabels: { 'k8s-app': 'kube-dns' } },
};

export function networkAttachmentsOf({ networks = [], networkMode }: Task): readonly NetworkAttachment[] {
  return networkMode === undefined ? networks.toSorted((a, b) => (a.name < b.name ? -1 : 1)) : [];
}

/**
 * Returns the networks on which a service's replicas look up DNS names, in search order. The first is private to the
 * service and resolves its name to the pods' own addresses, because a server may bind to the address of its own name.
 */
export function searchedNetworks(subject: Subject): readonly string[] {
  const names = networkAttachmentsOf(subject.spec.task).map(({ name }) => name);
  return names.length === 0 ? [] : [ownNetworkOf(subject), ...names];
}

function ownNetworkOf({ name }: Subject): string {
  return `own-${shortHash(name, 8)}`;
}

export function isOnHost({ mode, hostIP }: PublishedPort): boolean {
  return mode === 'host' || hostIP !== undefined;
}

export function findHostPorts({ namespace, name, spec }: Subject): readonly PublishedPort[] {
  return (spec.ports ?? []).filter(isOnHost).map((port) => {
    const hash = Number.parseInt(shortHash(`${namespace}/${name}:${port.target}`, 8), 16);
    return { ...port, published: port.published ?? freeHostPorts.first + (hash % freeHostPorts.count) };
  });
}

/**
 * Returns the NetworkPolicy and the Services for a service.
 * @param options additional options for the headless Service
 */
export function networkObjects(
  subject: Subject,
  options: DockerServiceOptions = {},
): readonly (Service | NetworkPolicy)[] {
  const { task, ports = [] } = subject.spec;
  const everywhere = ports.filter((port) => !isOnHost(port));
  const fixed = everywhere.filter(({ published }) => published !== undefined);
  const free = everywhere.filter(({ published }) => published === undefined);
  const balancer = {
    type: 'LoadBalancer',
    allocateLoadBalancerNodePorts: false,
    loadBalancerIP: subject.cluster.host?.address,
  };
  return [
    ...(task.networkMode === 'host' ? [] : [policyOf(subject)]),
    // The virtual IP Services must be written before the headless Service. Otherwise, between the two writes, a client
    // could resolve the Compose service's name to a replica's address.
    ...virtualIpServices(subject),
    headlessService(subject, options),
    ...replicaServices(subject),
    ...(fixed.length > 0
      ? [publishedService(subject, publishedSuffix, { ...balancer, ports: fixed.map(servicePort) })]
      : []),
    ...(free.length > 0
      ? [publishedService(subject, freeSuffix, { type: 'NodePort', ports: free.map(servicePort) })]
      : []),
  ];
}

/**
 * Returns the service's published ports, with the automatically assigned node port or host port filled in where the
 * spec has none.
 */
export function publishedPorts(subject: Subject, services: readonly Service[]): readonly PublishedPort[] {
  const nodePorts = services.find(({ metadata }) => metadata.name === subject.name + freeSuffix)?.spec.ports;
  const byName = new Map(nodePorts?.map(({ name, nodePort }) => [name, nodePort]));
  const nodePortOf = (port: PublishedPort) => byName.get(servicePort(port).name);
  const everywhere = (subject.spec.ports ?? []).filter((port) => !isOnHost(port));
  return [
    ...everywhere.map((port) => ({ ...port, published: port.published ?? nodePortOf(port) })),
    ...findHostPorts(subject),
  ];
}

function hasVirtualIp({ spec, cluster }: Subject): boolean {
  return cluster.hasVirtualIps && spec.endpointMode !== 'dnsrr' && networkAttachmentsOf(spec.task).length > 0;
}

export function aliasesOf({ name, spec: { task, oneOff } }: Subject): readonly { alias: string; network: string }[] {
  // The hostname of a one-off container is not used as a DNS alias, so that the container does not receive traffic
  // meant for its service.
  const hostnames = oneOff ? [] : (task.hostname ?? []);
  return networkAttachmentsOf(task).flatMap(({ name: network, aliases = [] }) =>
    [name, hostnames, aliases].flat().map((alias) => ({ alias: alias.toLowerCase(), network })),
  );
}

export function headlessService(subject: Subject, options: DockerServiceOptions = {}): Service {
  const networks = networkAttachmentsOf(subject.spec.task);
  const aliases = aliasesOf(subject).flatMap(({ alias, network }) => [
    ...(hasVirtualIp(subject) ? [] : [`${alias}.${network}`]),
    `tasks.${alias}.${network}`,
    `${alias}.${ownNetworkOf(subject)}`,
  ]);
  const numbered = hasReplicaServices(subject) ? [] : replicaAliases(subject, '#');
  const spec = { clusterIP: 'None', ...ipFamilyFields(networks) };
  return namedService(subject, { suffix: '', aliases: [...aliases, ...numbered], options, spec });
}

function replicaAliases(subject: Subject, number: string): readonly string[] {
  const { replicaName } = subject.spec;
  return replicaName ? searchedNetworks(subject).map((name) => `${replicaName.toLowerCase()}-${number}.${name}`) : [];
}

/** True if the service has several replicas that keep their numbers. DNS can only number addresses by their order. */
function hasReplicaServices(subject: Subject): boolean {
  const { replicaName, replicas = 1 } = subject.spec;
  return replicaName !== undefined && replicas > 1 && !isGlobal(subject.spec) && hasWorkloadPerReplica(subject);
}

/** Returns a headless Service for each replica, so that `shop-web-2` is the replica of that name in `compose ps`. */
function replicaServices(subject: Subject): readonly Service[] {
  const networks = networkAttachmentsOf(subject.spec.task);
  if (!hasReplicaServices(subject) || networks.length === 0) return [];
  return numberedSlots(subject.spec).map((slot) => {
    const service = namedService(subject, {
      suffix: `-dns-${slot}`,
      aliases: replicaAliases(subject, slot),
      options: {},
      spec: { clusterIP: 'None', ...ipFamilyFields(networks) },
    });
    return { ...service, spec: { ...service.spec, selector: { ...service.spec.selector, [slotLabel]: slot } } };
  });
}

function ipFamilyFields(networks: readonly NetworkAttachment[]): Pick<Service['spec'], 'ipFamilyPolicy'> {
  return networks.some(({ ipv6 }) => ipv6) ? { ipFamilyPolicy: 'PreferDualStack' } : {};
}

function virtualIpServices(subject: Subject): readonly Service[] {
  if (!hasVirtualIp(subject)) return [];
  const { replicaName, replicas = 1, task } = subject.spec;
  // If there is exactly one replica, its name also resolves to the virtual IP, so that it stays valid when the pod is
  // replaced, as the service's name does.
  const soleReplica =
    replicaName && replicas === 1 && !isGlobal(subject.spec) ? [`${replicaName.toLowerCase()}-1`] : [];
  const [all, names] = [networkAttachmentsOf(task), aliasesOf(subject)];
  // Create one Service for the networks without a fixed address, and one per fixed address. `clusterIP` is immutable,
  // so a hash of a fixed address goes into the Service's name; a new address then creates a new Service.
  return [...new Set([undefined, ...all.map(({ address }) => address)])].map((clusterIP) => {
    const networks = all.filter(({ address }) => address === clusterIP);
    const aliases = networks.flatMap(({ name }) => {
      const own = names.flatMap(({ alias, network }) => (network === name ? alias : []));
      return [...own, ...soleReplica].map((alias) => `${alias}.${name}`);
    });
    return namedService(subject, {
      suffix: clusterIP === undefined ? virtualIpSuffix : `${virtualIpSuffix}-${shortHash(clusterIP, 6)}`,
      aliases,
      options: { allPorts: true },
      // The port is only a placeholder, because a Service with a cluster IP must declare at least one. The `allPorts`
      // option makes it forward all ports.
      spec: { clusterIP, ...ipFamilyFields(networks), ports: [{ name: 'all', port: 1 }] },
    });
  });
}

/** Returns the fixed IP addresses that the service requests but cannot get because it has no virtual IP. */
export function findUnservedAddresses(subject: Subject): readonly string[] {
  return hasVirtualIp(subject) ? [] : networkAttachmentsOf(subject.spec.task).flatMap(({ address }) => address ?? []);
}

interface NamedService extends Pick<Service, 'spec'> {
  readonly suffix: string;
  readonly aliases: readonly string[];
  readonly options: DockerServiceOptions;
}

function namedService(subject: Subject, { suffix, aliases, options, spec }: NamedService): Service {
  const publishNotReadyAddresses = subject.spec.task.onUnhealthy !== 'restart';
  return portService(
    subject,
    suffix,
    { ...spec, publishNotReadyAddresses },
    { ...options, aliases: [...new Set(aliases)] },
  );
}

/** Docker publishes a port regardless of the container's health. Only Swarm waits for the health check. */
function publishedService(subject: Subject, suffix: string, spec: Service['spec']): Service {
  return portService(subject, suffix, spec, { servesUnhealthy: subject.spec.task.onUnhealthy !== 'restart' });
}

function portService(subject: Subject, suffix: string, spec: Service['spec'], options: DockerServiceOptions): Service {
  return {
    apiVersion: 'v1',
    kind: 'Service',
    metadata: { ...serviceObjectMetadata(subject, suffix), annotations: encodeDockerServiceOptions(options) },
    spec: { ...spec, selector: serviceSelector(subject) },
  };
}

function servicePort({ target, published = target, protocol = 'TCP' }: PublishedPort): ServicePort {
  return { name: `${protocol.toLowerCase()}-${published}`, protocol, port: published, targetPort: target };
}

function policyOf(subject: Subject): NetworkPolicy {
  const { task, ports = [] } = subject.spec;
  const networks = networkAttachmentsOf(task);
  const membersOf = (network: string) => subject.cluster.membersOf?.(network) ?? [];
  const podsOn = (network: string) => ({ podSelector: { matchLabels: { [networkLabel(network)]: '' } } });
  const peers = networks.flatMap(({ name }): readonly NetworkPolicyPeer[] => [
    podsOn(name),
    ...membersOf(name).map(({ namespace, network }) => ({ ...inNamespace(namespace), ...podsOn(network) })),
  ]);
  const isPrivate = ({ hostIP }: PublishedPort): boolean => hostIP !== undefined && isLoopbackAddress(hostIP);
  const targets = (some: readonly PublishedPort[]) =>
    some.map(({ target, protocol = 'TCP' }) => ({ port: target, protocol }));
  const [open, closed] = [ports.filter((port) => !isPrivate(port)), ports.filter(isPrivate)];
  const gateway = subject.cluster.host?.gateway;
  // Restrict egress if all the service's networks are internal, or if `networkMode` is set. In the latter case the
  // pod's own interface should be unused; if a node uses it anyway, no traffic may leave through it.
  const isInternal =
    task.networkMode !== undefined ||
    (networks.length > 0 &&
      networks.every(({ name, internal }) => internal === true || membersOf(name).some((one) => one.isInternal)));
  return {
    apiVersion: 'networking.k8s.io/v1',
    kind: 'NetworkPolicy',
    metadata: serviceObjectMetadata(subject),
    spec: {
      podSelector: { matchLabels: serviceSelector(subject) },
      policyTypes: isInternal ? ['Ingress', 'Egress'] : ['Ingress'],
      // Omit rules that would be empty, because an empty list of peers or ports allows all traffic. Traffic from the
      // pod's own node is always allowed.
      ingress: [
        ...(peers.length > 0 ? [{ from: peers }] : []),
        ...(open.length > 0 ? [{ ports: targets(open) }] : []),
        ...(closed.length > 0 && gateway
          ? [{ from: [{ ipBlock: { cidr: `${gateway}/32` } }], ports: targets(closed) }]
          : []),
      ],
      ...(isInternal && peers.length > 0 && { egress: [{ to: [...peers, clusterDns] }] }),
    },
  };
}
