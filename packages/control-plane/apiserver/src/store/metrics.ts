/**
 * Reports the number of stored objects and the size of the store as metrics. Both are read on a scrape, at most once a
 * minute.
 */
import { type LiveKinds, type Resource, servesVerb } from '@flotilla/api';
import { type Clock, createTtlCache } from '@flotilla/base';
import { type Metric, buildGauge } from '@flotilla/base/metrics';
import { type EtcdClient, prefixRange } from '@flotilla/store-client';

interface Dependencies {
  readonly client: EtcdClient;
  readonly kinds: LiveKinds;
  readonly clock: Clock;
}

const freshMs = 60_000;
/**
 * The timeout for reading the object counts and the database size from the store. It is short, because the other
 * metrics in a scrape matter most while the store is down.
 */
const timeoutMs = 2_000;

export function storageMetrics({
  client,
  kinds,
  clock,
}: Dependencies): () => readonly Metric[] | Promise<readonly Metric[]> {
  const latest = createTtlCache<readonly Metric[]>({ clock, capacity: 1, ttlMs: () => freshMs });
  const read = async (): Promise<readonly Metric[]> => {
    const stored = kinds.current.kinds.filter((kind) => servesVerb(kind, '', 'watch')).map(({ resource }) => resource);
    const [objects, size] = await Promise.all([objectCounts(client, stored), storeSize(client)]);
    return [...objects, size];
  };
  return () => latest.get('', read);
}

async function objectCounts(client: EtcdClient, stored: readonly Resource[]): Promise<readonly Metric[]> {
  // Count each storage prefix once, because all versions of a resource share their objects, as do the two API groups of
  // Events.
  const distinct = new Map(stored.toReversed().map((resource) => [resource.storagePrefix, resource]));
  const counts = await Promise.all(
    [...distinct.values()].map(async ({ group, plural, storagePrefix: prefix }) => {
      const counted = client.kv.range({ ...prefixRange(prefix), countOnly: true }, { timeoutMs });
      return { group, plural, value: await counted.then(({ count }) => count).catch(() => -1) };
    }),
  );
  const help = 'Number of stored objects at the last check; -1 if it failed.';
  return [
    buildGauge(
      'apiserver_storage_objects',
      help,
      counts.map(({ group, plural, value }) => ({
        labels: { resource: group === '' ? plural : `${plural}.${group}` },
        value,
      })),
    ),
    buildGauge(
      'apiserver_resource_objects',
      help,
      counts.map(({ group, plural, value }) => ({ labels: { group, resource: plural }, value })),
    ),
  ];
}

/** Returns the metric for the store's size. It has no sample if no store member responds. */
async function storeSize(client: EtcdClient): Promise<Metric> {
  const statuses = client.endpoints.map((endpoint) => client.maintenance.status(endpoint, { timeoutMs }));
  const samples = await Promise.any(statuses).then(
    ({ dbSizeBytes }) => [{ labels: { storage_cluster_id: 'etcd-0' }, value: dbSizeBytes }],
    () => [],
  );
  return buildGauge('apiserver_storage_size_bytes', "Size of the store's database in bytes.", samples);
}
