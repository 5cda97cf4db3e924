/**
 * Reconciles a ConfigMap in `kube-system` that the API servers own. Several servers may reconcile the same ConfigMap
 * concurrently.
 */
import { type ConfigMap, type Kind, configMaps, deepEqual, isReason } from '@flotilla/api';
import type { Clock, Logger, NextRound } from '@flotilla/base';
import type { ClusterReader } from '../admission/plugin.ts';
import { type StoreWatch, repeatOnChanges } from '../cache/store-watch.ts';
import { buildCreateWrite, buildMergePatchWrite } from './own-writes.ts';
import type { Registry } from './registry.ts';
import type { WriteContext } from './request.ts';

export interface Keeping {
  readonly registry: Registry;
  readonly storeWatch: StoreWatch;
  readonly reader: ClusterReader;
  readonly context: WriteContext;
  readonly clock: Clock;
  readonly logger: Logger;
}

export type Data = Readonly<Record<string, string>>;

const namespace = 'kube-system';
/**
 * Interval between periodic reconciliations. They are needed because the desired data can depend on the time, for
 * example when certificates expire.
 */
const lookEveryMs = 3_600_000;

/**
 * Keeps a ConfigMap in `kube-system` up to date, until the context's signal is aborted.
 * @param wanted computes the desired data from the current data, which is empty if the ConfigMap is missing. The result
 *   must contain every current key.
 */
export async function keepSystemConfigMap(
  name: string,
  wanted: (present: Data) => Data,
  { registry, storeWatch, reader, context, clock, logger }: Keeping,
): Promise<void> {
  const { signal } = context;
  const target = { kind: configMaps as unknown as Kind, namespace, name };
  const write = async (): Promise<void> => {
    const present = await reader.get<ConfigMap>(configMaps, name, namespace);
    const data = wanted(present?.data ?? {});
    const { apiVersion, kind } = configMaps;
    if (!present)
      await registry.write(buildCreateWrite(target, { apiVersion, kind, metadata: { name }, data }), context);
    else if (!deepEqual(present.data ?? {}, data)) {
      const { resourceVersion } = present.metadata;
      await registry.write(buildMergePatchWrite(target, { metadata: { resourceVersion }, data }), context);
    }
  };
  const backoff = 1_000;
  const reconcile = (): Promise<NextRound> =>
    write().catch((error: unknown) => {
      // Another API server has written first, and the watch event for that write starts the next round at once.
      if (isReason(error, 'AlreadyExists') || isReason(error, 'Conflict')) return { delayMs: backoff };
      throw error;
    });
  const warning = { logger, message: 'failed to reconcile a ConfigMap', fields: { name } };
  const prefixes = [`${configMaps.resource.storagePrefix}${namespace}/`];
  await repeatOnChanges(reconcile, { storeWatch, prefixes, clock, signal, periodMs: lookEveryMs, backoff, warning });
}
