/** The objects through which pods and clients find the data plane of machines. DNS servers and ingress controllers are not pods. */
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

/** The controller records in ConfigMaps of this namespace which namespace used a host first. */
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

/** Each proxy uses its own machine's DNS server. The endpoints here serve while that one restarts, and on nodes that kubeadm joined. */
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

/** Every node takes ports 80 and 443 for the servers' ingress controllers. */
export function ingressLoadBalancer(servers: readonly Node[]): readonly WantedObject[] {
  const ports = [
    { name: 'http', protocol: 'TCP', port: 80, targetPort: dataPlanePorts.ingressHttp },
    { name: 'https', protocol: 'TCP', port: 443, targetPort: dataPlanePorts.ingressHttps },
  ];
  const spec = { type: 'LoadBalancer', allocateLoadBalancerNodePorts: false, ports };
  return [{ type: services, object: { metadata: ingressService, spec } }, sliceOf(ingressService, ports, servers)];
}

/** The hints make a server prefer itself, which also keeps the client's address. */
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
