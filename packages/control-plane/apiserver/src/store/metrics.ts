/** The number of stored objects and the size of the store. Both are read for a scrape, at most once a minute. */
import { type LiveKinds, type Resource, servesVerb } from '@flotilla/api';
import { type Clock, createTtlCache } from '@flotilla/base';
import { type Metric, buildGauge } from '@flotilla/base/metrics';
import { type EtcdClient, prefixRange } from '@flotilla/etcd-client';

interface Dependencies {
  readonly client: EtcdClient;
  readonly kinds: LiveKinds;
  readonly clock: Clock;
}

const freshMs = 60_000;
/** The other metrics matter most while the store is down, so a scrape does not wait long for it. */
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
  // The versions of a resource share its objects, and so do the two groups of Events.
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

/** Has no sample if no member responds. */
async function storeSize(client: EtcdClient): Promise<Metric> {
  const statuses = client.endpoints.map((endpoint) => client.maintenance.status(endpoint, { timeoutMs }));
  const samples = await Promise.any(statuses).then(
    ({ dbSizeBytes }) => [{ labels: { storage_cluster_id: 'etcd-0' }, value: dbSizeBytes }],
    () => [],
  );
  return buildGauge('apiserver_storage_size_bytes', "Size of the store's database in bytes.", samples);
}
