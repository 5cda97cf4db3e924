/**
 * Defines the Services, EndpointSlices and RBAC objects for the DNS servers and ingress controllers of a cluster of
 * machines. These components do not run as pods, so Flotilla maintains their endpoints itself.
 */
import { type Node, endpointSlices, internalAddressOf, roleBindings, roles, services } from '@flotilla/api';
import { defaultIngressClass } from '@flotilla/cluster/ingress-class';
import { type WantedObject, grantClusterRole, userSubject } from '@flotilla/cluster/objects';
import { dataPlanePorts, ingressService, ingressUser } from '../requirements.ts';

interface Port {
  readonly name: string;
  readonly protocol: string;
  readonly port: number;
  readonly targetPort: number;
}

/**
 * The Role that lets the ingress controller manage ConfigMaps in kube-system, where it records which namespace first
 * used each host name.
 */
const ingressRole = { namespace: 'kube-system', name: ingressUser };

export const ingressObjects: readonly WantedObject[] = [
  defaultIngressClass,
  ...grantClusterRole(ingressUser, userSubject(ingressUser), [
    { verbs: ['list', 'watch'], apiGroups: [''], resources: ['namespaces', 'nodes', 'pods', 'secrets', 'services'] },
    { verbs: ['list', 'watch'], apiGroups: ['discovery.k8s.io'], resources: ['endpointslices'] },
    {
      verbs: ['list', 'watch'],
      apiGroups: ['networking.k8s.io'],
      resources: ['ingresses', 'ingressclasses', 'servicecidrs'],
    },
    { verbs: ['update'], apiGroups: ['networking.k8s.io'], resources: ['ingresses/status'] },
    { verbs: ['create', 'patch', 'update'], apiGroups: ['', 'events.k8s.io'], resources: ['events'] },
  ]),
  {
    type: roles,
    object: {
      metadata: ingressRole,
      rules: [{ verbs: ['create', 'delete', 'list', 'update', 'watch'], apiGroups: [''], resources: ['configmaps'] }],
    },
  },
  {
    type: roleBindings,
    object: {
      metadata: ingressRole,
      roleRef: { apiGroup: 'rbac.authorization.k8s.io', kind: 'Role', name: ingressRole.name },
      subjects: [userSubject(ingressUser)],
    },
  },
];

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
