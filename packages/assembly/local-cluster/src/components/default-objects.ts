/**
 * Components that create a local cluster's default API objects: the default StorageClass and the `kube-dns` Service.
 */
import { endpointSlices, services } from '@flotilla/api';
import type { Component } from '@flotilla/cluster';
import { type WantedObject, defaultStorageClass, keepObjects } from '@flotilla/cluster/objects';
import type { ClusterDns } from '../spec.ts';

export interface DefaultObjectsOptions {
  readonly dns: ClusterDns | undefined;
}

export const defaultObjects: Component<DefaultObjectsOptions> = {
  start: async ({ dns }, context) => (dns ? await keepObjects(dnsService(dns), context) : {}),
};

export const storageClass: Component<object> = {
  start: (_, context) => keepObjects([defaultStorageClass], context),
};

/**
 * Returns the `kube-dns` Service and its EndpointSlice. The slice is written here because the DNS servers are not pods,
 * so no controller would create it.
 */
function dnsService({ address, servers }: ClusterDns): readonly WantedObject[] {
  const [name, namespace, port] = ['kube-dns', 'kube-system', 53];
  const ports = [
    { name: 'dns', port, protocol: 'UDP' },
    { name: 'dns-tcp', port, protocol: 'TCP' },
  ];
  const labels = { 'k8s-app': name, 'kubernetes.io/cluster-service': 'true', 'kubernetes.io/name': 'CoreDNS' };
  const service = {
    metadata: { name, namespace, labels },
    spec: { clusterIP: address, ports: ports.map((one) => ({ ...one, targetPort: port })) },
  };
  const slice = {
    metadata: { name, namespace, labels: { 'kubernetes.io/service-name': name } },
    addressType: 'IPv4',
    ports,
    endpoints: servers.map((server) => ({ addresses: [server], conditions: { ready: true } })),
  };
  return [
    { type: services, object: service, immutable: { spec: { clusterIP: address } } },
    { type: endpointSlices, object: slice },
  ];
}
