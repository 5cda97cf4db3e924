/**
 * The network of a service. A headless Service gives it its names, which resolve to its pods and so work on every port. A NetworkPolicy
 * admits the services that share a network with it. Published ports are a LoadBalancer, a NodePort or host ports.
 */
import {
  type NetworkPolicy,
  type NetworkPolicyPeer,
  type Service,
  type ServicePort,
  dockerAnnotations,
} from '@flotilla/api';
import { isLoopbackAddress } from '@flotilla/base';
import { networkLabel, shortHash } from '../stack-service/names.ts';
import type { NetworkAttachment, PublishedPort, Task } from '../stack-service/stack-service.ts';
import { type Subject, metadataOf, selectorOf } from './subject.ts';

export const publishedSuffix = '-published';
const freeSuffix = '-node-ports';
/** Free host ports come from here: below the node ports, and below those of outgoing connections. */
const freeHostPorts = { first: 20_000, count: 10_000 };

const clusterDns: NetworkPolicyPeer = {
  namespaceSelector: { matchLabels: { 'kubernetes.io/metadata.name': 'kube-system' } },
  podSelector: { matchLabels: { 'k8s-app': 'kube-dns' } },
};

export function networksOf({ networks = [], networkMode }: Task): readonly NetworkAttachment[] {
  return networkMode === undefined ? networks.toSorted((a, b) => (a.name < b.name ? -1 : 1)) : [];
}

export function isOnHost({ mode, hostIP }: PublishedPort): boolean {
  return mode === 'host' || hostIP !== undefined;
}

export function hostPortsOf({ namespace, name, spec }: Subject): readonly PublishedPort[] {
  return (spec.ports ?? []).filter(isOnHost).map((port) => {
    const hash = Number.parseInt(shortHash(`${namespace}/${name}:${port.target}`, 8), 16);
    return { ...port, published: port.published ?? freeHostPorts.first + (hash % freeHostPorts.count) };
  });
}

export function networkObjects(subject: Subject): readonly (Service | NetworkPolicy)[] {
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
    headlessService(subject),
    ...(fixed.length > 0
      ? [portService(subject, publishedSuffix, { ...balancer, ports: fixed.map(servicePort) })]
      : []),
    ...(free.length > 0 ? [portService(subject, freeSuffix, { type: 'NodePort', ports: free.map(servicePort) })] : []),
  ];
}

/** The ports of the spec, with the numbers that were chosen for them. */
export function publishedPorts(subject: Subject, services: readonly Service[]): readonly PublishedPort[] {
  const nodePorts = services.find(({ metadata }) => metadata.name === subject.name + freeSuffix)?.spec.ports;
  const nodePortOf = (port: PublishedPort) => nodePorts?.find(({ name }) => name === servicePort(port).name)?.nodePort;
  const everywhere = (subject.spec.ports ?? []).filter((port) => !isOnHost(port));
  return [
    ...everywhere.map((port) => ({ ...port, published: port.published ?? nodePortOf(port) })),
    ...hostPortsOf(subject),
  ];
}

export function headlessService(subject: Subject): Service {
  const { task } = subject.spec;
  const aliases = networksOf(task).flatMap(({ name, aliases: own = [] }) =>
    [subject.name, task.hostname ?? [], own].flat().map((alias) => `${alias.toLowerCase()}.${name}`),
  );
  return {
    apiVersion: 'v1',
    kind: 'Service',
    metadata: { ...metadataOf(subject), annotations: { [dockerAnnotations.aliases]: [...new Set(aliases)].join() } },
    spec: {
      clusterIP: 'None',
      selector: selectorOf(subject),
      publishNotReadyAddresses: task.onUnhealthy !== 'restart',
    },
  };
}

function portService(subject: Subject, suffix: string, spec: Service['spec']): Service {
  return {
    apiVersion: 'v1',
    kind: 'Service',
    metadata: metadataOf(subject, suffix),
    spec: { ...spec, selector: selectorOf(subject) },
  };
}

function servicePort({ target, published = target, protocol = 'TCP' }: PublishedPort): ServicePort {
  return { name: `${protocol.toLowerCase()}-${published}`, protocol, port: published, targetPort: target };
}

function policyOf(subject: Subject): NetworkPolicy {
  const { task, ports = [] } = subject.spec;
  const networks = networksOf(task);
  const peers = networks.map(({ name }) => ({ podSelector: { matchLabels: { [networkLabel(name)]: '' } } }));
  const isPrivate = ({ hostIP }: PublishedPort): boolean => hostIP !== undefined && isLoopbackAddress(hostIP);
  const targets = (some: readonly PublishedPort[]) =>
    some.map(({ target, protocol = 'TCP' }) => ({ port: target, protocol }));
  const [open, closed] = [ports.filter((port) => !isPrivate(port)), ports.filter(isPrivate)];
  const gateway = subject.cluster.host?.gateway;
  const isInternal = task.networkMode === 'none' || (networks.length > 0 && networks.every(({ internal }) => internal));
  return {
    apiVersion: 'networking.k8s.io/v1',
    kind: 'NetworkPolicy',
    metadata: metadataOf(subject),
    spec: {
      podSelector: { matchLabels: selectorOf(subject) },
      policyTypes: isInternal ? ['Ingress', 'Egress'] : ['Ingress'],
      // An empty list of peers or ports would admit all. A pod's own node is always admitted.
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
