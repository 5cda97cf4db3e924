/**
 * Persists the order in which namespaces claimed Ingress hosts (see `claims.ts`) in the cluster, so that all
 * controllers agree on it and it survives restarts. Each namespace with an Ingress has one ConfigMap in `kube-system`,
 * where tenants cannot write. A namespace with too many hosts can therefore fill only its own ConfigMap.
 */
import { type ConfigMap, type Ingress, type Label, configMaps, hostRecordPrefix, ingresses } from '@flotilla/api';
import { type ApiClient, createInformer, isAlreadyExists, isConflict, isNotFound } from '@flotilla/api-client';
import type { Clock, Logger } from '@flotilla/base';
import { type HostRecords, anyHost, claimedHosts } from './claims.ts';

const recordsNamespace = 'kube-system';
/** The label that marks a ConfigMap as a host record. Its value is the namespace whose hosts the ConfigMap lists. */
const recordLabel = 'flotilla.dev/ingress-hosts-of' satisfies Label<{
  on: 'ConfigMap';
  namespace: 'kube-system';
  value: 'text';
  writer: 'administrator';
  isPublic: false;
}>;
/**
 * The maximum size of the record that lists the hosts which a namespace has claimed, chosen to stay below the 1 MiB
 * limit of a ConfigMap. The newest hosts that do not fit are not recorded, and so count as claimed later than all
 * recorded hosts.
 */
const recordMaxBytes = 900_000;
const anyHostText = '(any)';

type HostRecord = ReadonlyMap<string, number>;

interface RecordStoreOptions {
  readonly client: ApiClient;
  /** Returns the subset of the given Ingresses that this controller serves. */
  selectOwn(all: readonly Ingress[]): readonly Ingress[];
  readonly clock: Clock;
  readonly logger: Logger;
}

/**
 * Creates the store that reads and writes the host records, which are ConfigMaps that list the hosts that each
 * namespace has claimed. The caller must start the returned informer.
 */
export function createRecordStore({ client, selectOwn, clock, logger }: RecordStoreOptions) {
  const resource = client.resource(configMaps);
  const scope = { namespace: recordsNamespace, labelSelector: recordLabel };
  const informer = createInformer(client, configMaps, { ...scope, clock, logger });

  /**
   * Returns true if an Ingress of the namespace still uses one of the hosts. It reads from the API server, because the
   * informer cache may be older than a record that another controller has written.
   */
  const isAnyUsed = async (namespace: string, hosts: readonly string[]): Promise<boolean> => {
    if (hosts.length === 0) return false;
    const { items } = await client.resource(ingresses).list({ namespace });
    const used = new Set(selectOwn(items).flatMap(claimedHosts));
    return hosts.some((host) => used.has(host));
  };

  const write = async (namespace: string, stored: ConfigMap | undefined, wanted: HostRecord | undefined) => {
    const hosts = wanted && formatRecord(wanted);
    if (hosts === stored?.data?.['hosts']) return;
    const released = [...parseRecord(stored).keys()].filter((host) => wanted?.has(host) !== true);
    if (await isAnyUsed(namespace, released)) return;
    const name = { namespace: recordsNamespace, name: hostRecordPrefix + namespace };
    if (hosts === undefined) {
      await resource.delete(name, { preconditions: { resourceVersion: stored?.metadata.resourceVersion ?? '' } });
    } else if (stored) {
      await resource.update({ ...stored, data: { hosts } });
    } else {
      const metadata = { ...name, labels: { [recordLabel]: namespace } };
      await resource.create({ apiVersion: 'v1', kind: 'ConfigMap', metadata, data: { hosts } });
    }
  };

  return {
    informer,
    /**
     * Returns the cached records of the Ingress hosts that each namespace has claimed, and a function that overwrites
     * them only if their resourceVersions are unchanged.
     */
    read(): { readonly records: HostRecords; readonly replace: (wanted: HostRecords) => Promise<void> } {
      const stored = new Map(informer.list().map((one) => [one.metadata.labels?.[recordLabel] ?? '', one]));
      return {
        records: new Map([...stored].map(([namespace, one]) => [namespace, parseRecord(one)])),
        async replace(wanted) {
          for (const namespace of new Set([...wanted.keys(), ...stored.keys()])) {
            await write(namespace, stored.get(namespace), wanted.get(namespace)).catch((error: unknown) => {
              // These errors mean that another writer has changed the ConfigMap. They can be ignored, because its watch
              // event triggers another sync.
              if (!isConflict(error) && !isAlreadyExists(error) && !isNotFound(error)) throw error;
            });
          }
        },
      };
    },
  };
}

/**
 * Serializes the hosts that a namespace has claimed. Each line has a host's position in the order of claims, and its
 * host key. The lines are sorted, so that all controllers write the same text.
 */
function formatRecord(record: HostRecord): string {
  let bytes = 0;
  const lines = [...record].map(([host, position]) => `${position} ${host || anyHostText}\n`);
  return lines
    .filter((line) => (bytes += line.length) <= recordMaxBytes)
    .sort()
    .join('');
}

function parseRecord(stored: ConfigMap | undefined): HostRecord {
  const lines = (stored?.data?.['hosts'] ?? '').matchAll(/^(\d+) (\S+)$/gmu);
  return new Map(
    [...lines].map(([, position, host = '']) => [host === anyHostText ? anyHost : host, Number(position)]),
  );
}
