/**
 * Decides which connections test a Service. Tenants write Services and may write EndpointSlices, so no address is taken
 * from them: a node connects only to its own pods and to nodes, and the checks themselves only to loopback addresses.
 */
import { type Node, type Pod, type Service, type ServicePort, internalAddressOf, namedPort } from '@flotilla/api';
import { serviceUrls } from '@flotilla/api/urls';
import { addressAndPort } from './node-report.ts';

/** One connection on the way from a visitor to a pod. */
export interface Hop {
  /**
   * `pod`: from a node to its own pod, which no NetworkPolicy prevents. `published`: to a published port, from its own
   * machine. `firewall`: to that port from another machine, which passes through the firewall.
   */
  readonly type: 'pod' | 'published' | 'firewall';
  /** The node that connects. Undefined for the machine of a local cluster. */
  readonly from: string | undefined;
  /** `address:port`. */
  readonly target: string;
  /** The name of the pod or machine at the target. */
  readonly owner: string;
}

const maxPorts = 20;
const maxPods = 10;
const maxNodes = 10;

export const tcpPortsOf = ({ spec }: Service): readonly ServicePort[] =>
  (spec.ports ?? []).filter(({ protocol = 'TCP' }) => protocol === 'TCP').slice(0, maxPorts);

export function findTargetPort(pod: Pod, { port, targetPort = port }: ServicePort): number | undefined {
  return typeof targetPort === 'number' ? targetPort : namedPort(pod, { name: targetPort, protocol: 'TCP' });
}

/**
 * MySQL and MariaDB block a host after `max_connect_errors` connections without data, and clients behind a published
 * port have the address of the node that would probe it. So a port with their number or name is never probed.
 */
function looksLikeMysql(...marks: readonly (string | number | undefined)[]): boolean {
  return marks.some((mark) => mark === 3306 || /mysql|mariadb/i.test(String(mark)));
}

export function leadsToMysql(port: ServicePort, selected: readonly Pod[]): boolean {
  const ofPods = selected.flatMap((pod) => {
    const target = findTargetPort(pod, port);
    const declared = pod.spec.containers.flatMap(({ ports = [] }) => ports);
    return [target, declared.find(({ containerPort }) => containerPort === target)?.name];
  });
  return looksLikeMysql(port.port, port.name, port.appProtocol, ...ofPods);
}

export function planPodHops(ports: readonly ServicePort[], ready: readonly Pod[]): readonly Hop[] {
  const toHop = (pod: Pod, port: ServicePort): Hop => ({
    type: 'pod',
    from: pod.spec.nodeName ?? '',
    target: `${pod.status?.podIP}:${findTargetPort(pod, port)}`,
    owner: pod.metadata.name,
  });
  return ready
    .slice(0, maxPods)
    .flatMap((pod) => ports.map((port) => toHop(pod, port)))
    .filter(({ target }) => addressAndPort.test(target));
}

export function planLocalHops(service: Service): readonly Hop[] {
  return serviceUrls(service)
    .flatMap((url) => /^https?:\/\/(127\.[\d.]+:\d+)\/$/.exec(url)?.[1] ?? [])
    .slice(0, maxPorts)
    .map((target) => ({ type: 'published', from: undefined, target, owner: 'this machine' }));
}

/**
 * @param nodes the Ready nodes
 * @param ready the Service's ready pods
 */
export function planMachineHops(service: Service, nodes: readonly Node[], ready: readonly Pod[]): readonly Hop[] {
  const { spec, status } = service;
  const addresses = status?.loadBalancer?.ingress ?? [];
  const isBuiltIn = spec.loadBalancerClass === undefined && addresses[0]?.ipMode === 'Proxy' && !spec.loadBalancerIP;
  const ports = tcpPortsOf(service).flatMap(({ port, nodePort }) => (isBuiltIn ? port : (nodePort ?? [])));
  return nodes
    .slice(0, maxNodes)
    .flatMap((node, index) => {
      const [owner, address] = [node.metadata.name, internalAddressOf(node)];
      if (isExcludedFromBalancers(node)) return [];
      if (spec.externalTrafficPolicy === 'Local' && !ready.some((pod) => pod.spec.nodeName === owner)) return [];
      const neighbor = nodes.at(index - 1)?.metadata.name;
      // A firewall may rightly close an address that is not the one given to visitors.
      const triesFirewall =
        neighbor !== owner && (spec.type === 'NodePort' || addresses.some(({ ip }) => ip === address));
      return ports.flatMap((port): Hop[] => {
        const own: Hop = { type: 'published', from: owner, target: `${address}:${port}`, owner };
        return triesFirewall ? [own, { ...own, type: 'firewall', from: neighbor }] : [own];
      });
    })
    .filter(({ target }) => addressAndPort.test(target));
}

export function isExcludedFromBalancers({ metadata }: Node): boolean {
  return metadata.labels?.['node.kubernetes.io/exclude-from-external-load-balancers'] !== undefined;
}

export function planHostPortHops({ spec, status, metadata }: Pod): readonly Hop[] {
  return (
    spec.containers
      .flatMap(({ ports = [] }) => ports)
      // On the host's network, every declared port counts as a host port, whether or not it is meant for visitors.
      .filter(({ hostPort, protocol = 'TCP' }) => hostPort && protocol === 'TCP' && status?.podIP !== status?.hostIP)
      .filter(({ name, containerPort, hostPort }) => !looksLikeMysql(name, containerPort, hostPort))
      .slice(0, maxPorts)
      .map(({ containerPort }): Hop => ({
        type: 'pod',
        from: spec.nodeName ?? '',
        target: `${status?.podIP}:${containerPort}`,
        owner: metadata.name,
      }))
      .filter(({ target }) => addressAndPort.test(target))
  );
}
