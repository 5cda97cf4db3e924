/** Clients of the store and the API server with the administrator's credentials. */
import { readFileSync } from 'node:fs';
import { createRenewableClient } from '@flotilla/api-client';
import { followKubeconfig, loadKubeconfig } from '@flotilla/base/kubeconfig';
import { type EtcdClient, createEtcdClient } from '@flotilla/etcd-client';
import type { StoreTlsFiles } from '../spec.ts';
import type { AdminClients, Component } from '../manager/component.ts';

export interface StoreAccess {
  readonly endpoints: readonly string[];
  /** Undefined if the store speaks plain HTTP. */
  readonly tls: StoreTlsFiles | undefined;
  /** See `EtcdClientOptions`. */
  readonly prefersFirst?: boolean;
  readonly timeoutMs?: number;
}

export interface AdminOptions {
  readonly kubeconfig: string;
  /** The API server's URL. Default: that of the kubeconfig. */
  readonly server?: string;
  readonly store: StoreAccess;
}

export const adminClients: Component<AdminOptions> = {
  async start(options) {
    const admin = await openAdminClients(options);
    return { close: () => Promise.resolve(admin.close()), shared: { admin } };
  },
};

export async function openAdminClients({
  kubeconfig,
  server,
  store,
}: AdminOptions): Promise<AdminClients & { close(): void }> {
  const loaded = await loadKubeconfig(kubeconfig);
  let access = { ...loaded, server: server ?? loaded.server };
  let etcd = openStoreClient(store);
  const { client: api, renew } = createRenewableClient({
    ...access,
    transport: 'grpc',
    grpcEngine: 'builtin',
    fieldManager: 'flotilla',
  });
  // The certificate for the store is renewed just before the kubeconfig's.
  const renewals = followKubeconfig(kubeconfig, loaded, (credential) => {
    renew(credential);
    access = { ...access, ...(access.tls && { tls: { ...access.tls, ...credential } }) };
    etcd.close();
    etcd = openStoreClient(store);
  });
  return {
    get access() {
      return access;
    },
    api,
    get etcd() {
      return etcd;
    },
    endpoints: store.endpoints,
    close() {
      renewals?.cancel();
      api.close();
      etcd.close();
    },
  };
}

export function openStoreClient({ tls: files, ...options }: StoreAccess): EtcdClient {
  if (!files) return createEtcdClient(options);
  const tls = {
    ca: readFileSync(files.authority),
    ...(files.certificate !== undefined && { cert: readFileSync(files.certificate) }),
    ...(files.key !== undefined && { key: readFileSync(files.key) }),
  };
  return createEtcdClient({ ...options, tls });
}
