/**
 * Defines the Services and EndpointSlices for the DNS servers and ingress controllers of a cluster of
 * machines. These components do not run as pods, so Flotilla maintains their endpoints itself.
 */
import { type Node, endpointSlices, internalAddressOf, services } from '@flotilla/api';
import type { WantedObject } from '@flotilla/cluster/objects';
import { dataPlanePorts, ingressService } from '../requirements.ts';

interface Port {
  readonly name: string;
  readonly protocol: string;
  readonly port: number;
  readonly targetPort: number;
}

/**
 * Returns the kube-dns Service and its EndpointSlice. Each proxy normally uses the DNS server on its own machine. The
 * endpoints are used while that server restarts, and by nodes that joined with kubeadm.
 */
export function dnsObjects(clusterIP: string, servers: readonly Node[]): readonly WantedObject[] {
  const ports = [
    { name: 'dns', protocol: 'UDP', port: 53, targetPort: dataPlanePorts.dns },
    { name: 'dns-tcp', protocol: 'TCP', port: 53, targetPort: dataPlanePorts.dns },
  ];
  const name = { namespace: 'kube-system', name: 'kube-dns' };
  const labels = { 'k8s-app': name.name, 'kubernetes.io/cluster-service': 'true', 'kubernetes.io/name': 'CoreDNS' };
  return [
    { type: services, object: { metadata: { ...name, labels }, spec: { clusterIP, ports } } },
    sliceOf(name, ports, servers),
  ];
}

/**
 * Returns the LoadBalancer Service and the EndpointSlice that make every node forward ports 80 and 443 to the ingress
 * controllers on the servers.
 */
export function ingressLoadBalancer(servers: readonly Node[]): readonly WantedObject[] {
  const ports = [
    { name: 'http', protocol: 'TCP', port: 80, targetPort: dataPlanePorts.ingressHttp },
    { name: 'https', protocol: 'TCP', port: 443, targetPort: dataPlanePorts.ingressHttps },
  ];
  const spec = { type: 'LoadBalancer', allocateLoadBalancerNodePorts: false, ports };
  return [{ type: services, object: { metadata: ingressService, spec } }, sliceOf(ingressService, ports, servers)];
}

/**
 * Returns an EndpointSlice with one endpoint per server. The topology hints make each server prefer its own endpoint,
 * which also preserves the client's source address.
 */
function sliceOf(service: typeof ingressService, ports: readonly Port[], servers: readonly Node[]): WantedObject {
  const labels = {
    'kubernetes.io/service-name': service.name,
    'endpointslice.kubernetes.io/managed-by': 'flotilla.dev',
  };
  const endpoints = servers.map((node) => ({
    addresses: [internalAddressOf(node)],
    conditions: { ready: true },
    nodeName: node.metadata.name,
    hints: { forNodes: [{ name: node.metadata.name }] },
  }));
  return {
    type: endpointSlices,
    object: {
      metadata: { ...service, labels },
      addressType: 'IPv4',
      ports: ports.map(({ name, protocol, targetPort }) => ({ name, protocol, port: targetPort })),
      endpoints,
    },
  };
}
