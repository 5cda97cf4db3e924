/** Loads the store's server only when a program starts one, so that a client alone needs none of its files. */
import type { EmbeddedMember, StartMemberOptions, StartStoreOptions, Store } from '@flotilla/store-server/embedded';
import { checkHost } from '@flotilla/store-server/embedded-host';

/**
 * Starts a store whose members all run in this process, and resolves when it serves. If the start fails, no member is
 * left running.
 * @throws OperatingError `INVALID_OPTIONS`, listing every problem; or a member's own error if a data directory is lost,
 *   corrupt, in use or belongs to another cluster.
 */
export async function startStore(options?: StartStoreOptions): Promise<Store> {
  return await (await loadServer()).startStore(options);
}

/**
 * Starts one member of a store that spans several processes, and resolves when it votes and serves clients. That needs a
 * quorum, for which it waits without a time limit. If the start fails, nothing is left running.
 * @throws OperatingError `INVALID_OPTIONS`; `ABORTED`; `LISTEN_FAILED`; `NOT_FOUNDED` if the member has no data, no peer
 *   and no `bootstrap`; `DATA_LOST`, `DATA_FOREIGN` or another error of the data directory.
 */
export async function startMember(options: StartMemberOptions): Promise<EmbeddedMember> {
  return await (await loadServer()).startMember(options);
}

function loadServer() {
  checkHost();
  return import('@flotilla/store-server/embedded');
}
