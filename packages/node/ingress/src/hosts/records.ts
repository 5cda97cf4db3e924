/**
 * Keeps the positions of `claims.ts` in the cluster, so that all controllers agree on them and a restart forgets nothing. Each
 * namespace with an Ingress has one ConfigMap in `kube-system`, where tenants can't write. So a namespace with too many hosts
 * fills only its own record.
 */
import { type ConfigMap, type Ingress, configMaps, ingresses } from '@flotilla/api';
import { type ApiClient, createInformer, isAlreadyExists, isConflict, isNotFound } from '@flotilla/api-client';
import type { Clock, Logger } from '@flotilla/base';
import { type HostRecords, anyHost, claimedHosts } from './claims.ts';

const recordsNamespace = 'kube-system';
/** Its value is the namespace whose hosts the ConfigMap records. */
const recordLabel = 'flotilla.dev/ingress-hosts-of';
/** Stays below the 1 MiB of a ConfigMap. The latest hosts beyond it get no position, and so rank after all that have one. */
const recordMaxBytes = 900_000;
const anyHostText = '(any)';

type HostRecord = ReadonlyMap<string, number>;

interface RecordStoreOptions {
  readonly client: ApiClient;
  /** Returns those of the Ingresses that this controller serves. */
  selectOwn(all: readonly Ingress[]): readonly Ingress[];
  readonly clock: Clock;
  readonly logger: Logger;
}

/** The caller starts the informer. */
export function createRecordStore({ client, selectOwn, clock, logger }: RecordStoreOptions) {
  const resource = client.resource(configMaps);
  const scope = { namespace: recordsNamespace, labelSelector: recordLabel };
  const informer = createInformer(client, configMaps, { ...scope, clock, logger });

  /** The cache of Ingresses may be older than a record that another controller wrote, so a host is released only after a fresh read. */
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
    const name = { namespace: recordsNamespace, name: `ingress-hosts-${namespace}` };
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
    /** Returns the records in the cache, and a function that replaces exactly those versions. */
    read(): { readonly records: HostRecords; readonly replace: (wanted: HostRecords) => Promise<void> } {
      const stored = new Map(informer.list().map((one) => [one.metadata.labels?.[recordLabel] ?? '', one]));
      return {
        records: new Map([...stored].map(([namespace, one]) => [namespace, parseRecord(one)])),
        async replace(wanted) {
          for (const namespace of new Set([...wanted.keys(), ...stored.keys()])) {
            await write(namespace, stored.get(namespace), wanted.get(namespace)).catch((error: unknown) => {
              // The record has changed, so its event starts the next pass.
              if (!isConflict(error) && !isAlreadyExists(error) && !isNotFound(error)) throw error;
            });
          }
        },
      };
    },
  };
}

/** One line for each host: its position and its key. The lines are sorted, so that all controllers write the same text. */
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
