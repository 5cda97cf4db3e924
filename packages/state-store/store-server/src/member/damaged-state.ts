/**
 * Lets a member rebuild its damaged applied state from its own Raft log. That needs a log that still begins with the
 * first entry. The member then starts with an empty state and applies the log again, as it does after any crash that
 * left the state behind the log. Its votes and acknowledgements are in the log, so it forgets none of them.
 */
import { type Logger, errorCodeOf, errorMessageOf } from '@flotilla/base';
import { type StateDirectory, openStateDirectory as openOnDisk } from '@flotilla/mvcc';
import type { Membership } from '../cluster/membership.ts';
import type { StatePlace } from '../log/data-directory.ts';

interface DamagedState {
  readonly place: StatePlace;
  readonly membership: Membership;
  readonly openStateDirectory: ((path: string) => StateDirectory) | undefined;
  readonly logger: Logger;
}

/**
 * Empties the state directory, and keeps its files beside it. A crash afterwards leaves a missing or unfinished state,
 * which the next start sets aside in turn.
 * @param error the reason why the state could not be opened
 * @throws `error` unless it reports damage that the log can make up for.
 */
export async function setDamagedStateAside(
  error: unknown,
  { place, membership, openStateDirectory = openOnDisk, logger }: DamagedState,
): Promise<void> {
  const isDamage = errorCodeOf(error) === 'STATE_DAMAGED' || errorCodeOf(error) === 'DATA_MISSING';
  const log = isDamage ? await place.peekLog() : undefined;
  // A compaction, a restore and a received snapshot all remove the first segment.
  if (log?.segments[0]?.number !== 1) throw error;
  // The entries apply on top of the cluster's initial members, which a member that joined later does not know.
  if (log.entries.length > 0 && !membership.isInitial) throw error;
  const keptIn = await openStateDirectory(place.directory).setAside();
  // The error goes on to recommend replacing the member, which is not needed here.
  const [reason] = errorMessageOf(error).split(/\. (?:Replace this member|Nothing was changed)/);
  logger.warn('the applied state is damaged; rebuilding it from the log', { reason, ...(keptIn && { keptIn }) });
}
