/** The objects that a local cluster creates for itself: a default StorageClass, and the Service `kube-dns`. */
import { type KubeObject, endpointSlices, localProvisioner, services, storageClasses } from '@flotilla/api';
import { type ApiClient, type ResourceType, apiUnreachable } from '@flotilla/api-client';
import { codeOf } from '@flotilla/base';
import type { ClusterDns } from '../../spec.ts';
import type { WantedObject } from '../../trust/objects.ts';
import { type Component, adminApi } from '../component.ts';
import { ensure } from '../ensure-object.ts';

export interface DefaultObjectsOptions {
  readonly dns: ClusterDns | undefined;
}

export const defaultObjects: Component<DefaultObjectsOptions> = {
  async start({ dns }, context) {
    if (dns) await applyDnsService(adminApi(context), dns);
    return {};
  },
};

export const storageClass: Component<object> = {
  async start(_, context) {
    await retryUnreachable(() => ensure(adminApi(context), defaultStorageClass));
    return {};
  },
};

/** Its volumes are directories. An existing class is left as it is. */
export const defaultStorageClass: WantedObject = {
  type: storageClasses,
  object: {
    metadata: { name: 'standard', annotations: { 'storageclass.kubernetes.io/is-default-class': 'true' } },
    provisioner: localProvisioner,
    reclaimPolicy: 'Delete',
    volumeBindingMode: 'WaitForFirstConsumer',
    allowVolumeExpansion: true,
  },
  isEditable: true,
};

/** The DNS servers are not pods, so their EndpointSlice is written here too. */
async function applyDnsService(client: ApiClient, { address, servers }: ClusterDns): Promise<void> {
  const [name, namespace, port] = ['kube-dns', 'kube-system', 53];
  const ports = [
    { name: 'dns', port, protocol: 'UDP' },
    { name: 'dns-tcp', port, protocol: 'TCP' },
  ];
  const labels = { 'k8s-app': name, 'kubernetes.io/cluster-service': 'true', 'kubernetes.io/name': 'CoreDNS' };
  await forceApply(client, services, {
    metadata: { name, namespace, labels },
    spec: { clusterIP: address, ports: ports.map((one) => ({ ...one, targetPort: port })) },
  });
  await forceApply(client, endpointSlices, {
    metadata: { name, namespace, labels: { 'kubernetes.io/service-name': name } },
    addressType: 'IPv4',
    ports,
    endpoints: servers.map((server) => ({ addresses: [server], conditions: { ready: true } })),
  });
}

/** Server-side apply that takes over conflicting fields. */
export async function forceApply<T extends KubeObject>(
  client: ApiClient,
  type: ResourceType<T> & { readonly apiVersion: string },
  object: Omit<T, 'apiVersion' | 'kind'> & Pick<KubeObject, 'metadata'>,
): Promise<void> {
  const body = { apiVersion: type.apiVersion, kind: type.kind, ...object };
  await retryUnreachable(() =>
    client.resource(type).patch(object.metadata, { type: 'application/apply-patch+yaml', body, force: true }),
  );
}

const maxAttempts = 4;

/** A lost connection, as after a stall of the machine, must not end the cluster's start. @param write is idempotent */
async function retryUnreachable(write: () => Promise<unknown>): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      await write();
      return;
    } catch (error) {
      if (codeOf(error) !== apiUnreachable || attempt === maxAttempts) throw error;
    }
  }
}
