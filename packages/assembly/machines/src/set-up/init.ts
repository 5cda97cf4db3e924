/** Contains the steps that are specific to `flotilla init`, and are not shared with `join`. */
import { errorMessageOf, shellWord } from '@flotilla/base';
import type { MachineRecord } from '@flotilla/cluster';
import { openStoreClient } from '@flotilla/cluster/observe';
import { prefixRange } from '@flotilla/store-client';
import type { MachineContext } from '../context.ts';
import type { Datastore } from '../datastore.ts';
import { overlappingRanges } from '../system/addresses.ts';
import { virtualAddressProblems } from '../virtual-address/checks.ts';
import { throwOnProblems, settingsProblems } from './preflight.ts';
import { type InitRequest, newRecord, initialClusterSettings } from './request.ts';

/** The etcd key prefixes under which the API server stores its objects, and its elections and endpoints. */
const clusterPrefixes = ['/registry/', '/flotilla/'];

/**
 * Runs the preflight checks for `init` without changing anything, and returns the record for the new machine.
 * @throws OperatingError `PREFLIGHT_FAILED` if a check fails
 */
export async function checkInit(request: InitRequest, context: MachineContext): Promise<MachineRecord> {
  const settings = initialClusterSettings(request);
  const overlaps = await overlappingRanges(settings);
  const isFromBackup = request.backup !== undefined && request.virtualIp === undefined;
  const hint = isFromBackup ? '. The backup has this address: give --virtual-ip another, or `none`' : '';
  throwOnProblems([
    ...settingsProblems(settings),
    ...(await virtualAddressProblems(settings, context)).map((problem) => problem + hint),
    ...overlaps.map((problem) => `${problem}: choose another with --pod-cidr or --service-cidr`),
    ...(request.datastore ? await datastoreProblems(request.datastore, context.signal) : []),
  ]);
  return await newRecord(request, context);
}

async function datastoreProblems(datastore: Datastore, signal: AbortSignal): Promise<readonly string[]> {
  const flag = `--datastore-endpoint ${shellWord(datastore.endpoints.join())}`;
  try {
    const etcd = openStoreClient(datastore);
    const asked = etcd.kv.range({ ...prefixRange('/registry/'), countOnly: true }, { signal, timeoutMs: 5_000 });
    const { count } = await asked.finally(() => etcd.close());
    return count === 0 ? [] : [`${flag} holds a cluster already: join that one, or delete the keys below /registry/`];
  } catch (error) {
    return [`${flag} can't be used: ${errorMessageOf(error)}`];
  }
}

/**
 * Deletes the keys that a failed `init` wrote to an external etcd. The etcd is known to have held no cluster before.
 */
export async function emptyDatastore(datastore: Datastore): Promise<void> {
  const etcd = openStoreClient(datastore);
  const success = clusterPrefixes.map((prefix) => ({ type: 'deleteRange', ...prefixRange(prefix) }) as const);
  await etcd.kv.txn({ success }).finally(() => etcd.close());
}
