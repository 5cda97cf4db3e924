/**
 * Provides the objects from which DNS records are derived: Services, EndpointSlices and Namespaces. Informers keep them
 * in sync with the API server.
 */
import {
  type EndpointSlice,
  type Service,
  dockerServiceOptionsOf,
  endpointSlices,
  findNetworkMembers,
  listDockerNetworks,
  namespaces,
  services,
} from '@flotilla/api';
import { type ApiClient, createInformer, nameKey } from '@flotilla/api-client';
import { type Clock, type Logger, type TaskGroup, markHandled } from '@flotilla/base';

export interface ClusterRecords {
  /** A counter that increases whenever a Service, EndpointSlice or Namespace changes. */
  readonly changes: number;
  hasNamespace(name: string): boolean;
  service(namespace: string, name: string): Service | undefined;
  slicesOf(namespace: string, name: string): readonly EndpointSlice[];
  /**
   * Returns the Services that have the given alias on one of the namespace's Docker networks. This includes Services in
   * other namespaces that have joined the same network.
   */
  aliased(namespace: string, name: { readonly alias: string; readonly network: string }): readonly Service[];
  /** Returns the Services that have this cluster IP. */
  servicesAt(address: string): readonly Service[];
  /** Returns the EndpointSlices that have an endpoint with this address. */
  slicesAt(address: string): readonly EndpointSlice[];
}

export interface FollowedRecords extends ClusterRecords {
  /** Resolves when all informers have synced. */
  readonly synced: Promise<void>;
  readonly hasSynced: () => boolean;
}

const serviceNameLabel = 'kubernetes.io/service-name';
const byService = 'service';
const byAddress = 'address';
const byAlias = 'alias';
const byNetwork = 'network';

export interface FollowOptions {
  readonly client: ApiClient;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Called after each failed list or watch. */
  readonly onFailure?: () => void;
}

export function followCluster(group: TaskGroup, { client, ...options }: FollowOptions): FollowedRecords {
  const spaces = createInformer(client, namespaces, { ...options, indexers: { [byNetwork]: listDockerNetworks } });
  const known = createInformer(client, services, {
    ...options,
    indexers: { [byAddress]: ({ spec }) => spec.clusterIPs ?? [], [byAlias]: aliasesOf },
  });
  const slices = createInformer(client, endpointSlices, {
    ...options,
    indexers: {
      [byService]: ({ metadata }) => [`${metadata.namespace}/${metadata.labels?.[serviceNameLabel] ?? ''}`],
      [byAddress]: ({ endpoints }) => endpoints.flatMap(({ addresses }) => addresses),
    },
  });
  const all = [spaces, known, slices];
  let changes = 0;
  const count = (): void => void changes++;
  for (const informer of all) {
    informer.onChange({ added: count, updated: count, deleted: count });
    informer.start(group);
  }
  const synced = Promise.all(all.map((informer) => informer.waitForSync(group.signal))).then(() => undefined);
  // `synced` rejects if the server is closed before the informers have synced. Without this handler, that rejection
  // would crash a process that does not await the promise.
  markHandled(synced);
  return {
    synced,
    hasSynced: () => all.every((informer) => informer.hasSynced()),
    get changes() {
      return changes;
    },
    hasNamespace: (name) => spaces.get(name) !== undefined,
    service: (namespace, name) => known.get(nameKey({ namespace, name })),
    slicesOf: (namespace, name) => slices.byIndex(byService, `${namespace}/${name}`),
    aliased(namespace, { alias, network }) {
      const others = findNetworkMembers(spaces.get(namespace), network, (name) => spaces.byIndex(byNetwork, name));
      return [{ namespace, network }, ...others].flatMap((member) =>
        known.byIndex(byAlias, `${member.namespace}/${alias}.${member.network}`),
      );
    },
    servicesAt: (address) => known.byIndex(byAddress, address),
    slicesAt: (address) => slices.byIndex(byAddress, address),
  };
}

function aliasesOf({ metadata }: Service): readonly string[] {
  const aliases = dockerServiceOptionsOf({ metadata })?.aliases;
  return aliases?.map((alias) => `${metadata.namespace}/${alias}`) ?? [];
}
