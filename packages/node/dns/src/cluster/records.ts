/** The objects from which DNS names are made: services, their endpoints and namespaces. Caches keep them up to date with the API server. */
import {
  type EndpointSlice,
  type Service,
  dockerAnnotations,
  endpointSlices,
  findNetworkMembers,
  listDockerNetworks,
  namespaces,
  services,
} from '@flotilla/api';
import { type ApiClient, createInformer, nameKey } from '@flotilla/api-client';
import { type Clock, type Logger, type TaskGroup, markHandled } from '@flotilla/base';

export interface ClusterRecords {
  /** The number of changes so far. */
  readonly changes: number;
  hasNamespace(name: string): boolean;
  service(namespace: string, name: string): Service | undefined;
  slicesOf(namespace: string, name: string): readonly EndpointSlice[];
  /** The Services with an alias on a network of the namespace, also those of the other namespaces on that network. */
  aliased(namespace: string, name: { readonly alias: string; readonly network: string }): readonly Service[];
  /** The Services that own this address. */
  servicesAt(address: string): readonly Service[];
  /** The EndpointSlices that have an endpoint with this address. */
  slicesAt(address: string): readonly EndpointSlice[];
}

export interface FollowedRecords extends ClusterRecords {
  /** Resolves when all caches show the cluster. */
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
  // If the server is closed early, `synced` rejects. Without this handler, that would end a process which does not await it.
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
  const aliases = metadata.annotations?.[dockerAnnotations.aliases];
  return aliases?.split(',').map((alias) => `${metadata.namespace}/${alias}`) ?? [];
}
