/**
 * This component maintains the API objects that machines need in order to join the cluster. It runs on every server,
 * and all servers write the same objects.
 */
import { setMaxListeners } from 'node:events';
import { readFile } from 'node:fs/promises';
import { configMaps } from '@flotilla/api';
import { type ApiClient, unlessNotFound } from '@flotilla/api-client';
import { allEnded, createTaskGroup, errorMessageOf, repeat } from '@flotilla/base';
import { type Component, adminApi } from '@flotilla/cluster';
import { splitHostPort } from '@flotilla/api-client/daemon';
import { ensureObject } from '@flotilla/cluster/objects';
import { clusterInfo, readClusterInfo } from '../trust/cluster-info.ts';
import { type JoinSettings, joinObjects as wantedObjects } from '../trust/objects.ts';
import { apiServers } from '../trust/tokens.ts';

export interface JoinObjectsOptions extends JoinSettings {
  /** `host:port` of this machine's API server. */
  readonly address: string;
  /** Path of the cluster's CA certificate. */
  readonly authorityFile: string;
}

const intervalMs = 30_000;
/** Each further failure in a row adds this much to the pause before the next attempt. */
const backoffStepMs = 500;

export const joinObjects: Component<JoinObjectsOptions> = {
  start(options, context) {
    const [api, logger] = [adminApi(context), context.logger()];
    const group = createTaskGroup();
    // The listener limit is lifted because all objects are read concurrently, and each request listens to this signal.
    setMaxListeners(0, group.signal);
    let failures = 0;
    const round = async () => {
      const reason = await reconcile(api, options, group.signal).then(() => undefined, errorMessageOf);
      failures = reason === undefined ? 0 : failures + 1;
      if (reason === undefined || group.signal.aborted) return undefined;
      logger.warn('failed to reconcile the objects for joining', { reason });
      return { delayMs: Math.min(failures * backoffStepMs, intervalMs) };
    };
    group.run('join objects', (signal) => repeat(round, { clock: context.clock, signal, periodMs: intervalMs }));
    return Promise.resolve({ close: () => group.close() });
  },
};

async function reconcile(api: ApiClient, options: JoinObjectsOptions, signal: AbortSignal): Promise<void> {
  const authority = await readFile(options.authorityFile, 'utf8');
  const objects = wantedObjects(options, { server: await publishedServer(api, options, signal), authority });
  await allEnded(objects.slice(0, -1).map((wanted) => ensureObject(api, wanted, signal)));
  for (const last of objects.slice(-1)) await ensureObject(api, last, signal);
}

/**
 * Returns the API server URL to publish in `cluster-info`, which can hold only one. This is the virtual address if
 * there is one. Otherwise the currently published server is kept as long as it is up.
 */
async function publishedServer(api: ApiClient, options: JoinObjectsOptions, signal: AbortSignal): Promise<string> {
  const { address, virtualAddress } = options;
  if (virtualAddress !== undefined) return `https://${virtualAddress}:${splitHostPort(address).port}`;
  const present = readClusterInfo((await unlessNotFound(api.resource(configMaps).get(clusterInfo, { signal }))) ?? {});
  const servers = ((await apiServers(api)) ?? []).map((one) => `https://${one}`);
  return servers.find((server) => server === present?.server) ?? `https://${address}`;
}
