/**
 * Opens clients for the store and the API server with the administrator's credentials, and shares them with the other
 * components of the process.
 */
import { readFileSync } from 'node:fs';
import { createRenewableClient } from '@flotilla/api-client';
import { followKubeconfig, loadKubeconfig } from '@flotilla/base/kubeconfig';
import { type EtcdClient, createEtcdClient } from '@flotilla/store-client';
import type { StoreTlsFiles } from '../spec.ts';
import type { AdminClients, Component } from '../manager/component.ts';
import { callObserver } from '@flotilla/api-client/daemon';

export interface StoreAccess {
  readonly endpoints: readonly string[];
  /** The TLS files for connecting to the store. Undefined if the store uses plain HTTP. */
  readonly tls: StoreTlsFiles | undefined;
  /** Whether the client prefers the first endpoint. See `EtcdClientOptions`. */
  readonly prefersFirst?: boolean;
  readonly timeoutMs?: number;
}

export interface AdminOptions {
  readonly kubeconfig: string;
  /** The API server's URL. Default: the URL in the kubeconfig. */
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
    onCall: callObserver('flotilla'),
  });
  // The store's client certificate is renewed just before the kubeconfig's certificate, so the store client is reopened
  // at the same time.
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
