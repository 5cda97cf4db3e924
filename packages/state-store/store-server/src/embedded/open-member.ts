/**
 * Opens the member of `startMember`. A joining member takes the member list from the running store, and not from its
 * options, so that all new members can have the same `peers` and start in any order. `bootstrap/joining.ts` then has a
 * quorum confirm that list.
 */
import { dirname } from 'node:path';
import {
  type Logger,
  OperatingError,
  errorCodeOf,
  errorMessageOf,
  systemClock,
  unlessAborted,
  retry,
} from '@flotilla/base';
import { rejectLostData } from '../bootstrap/founded-marker.ts';
import { askMembers } from '../bootstrap/members-query.ts';
import { readStoredMembership } from '../bootstrap/stored-membership.ts';
import { type StoreOptionValues, type StoreSettings, storeSettings } from '../config/options.ts';
import { rejectOtherStores } from '../log/other-stores.ts';
import { idText } from '../log/startup-errors.ts';
import { createSystemFiles } from '../log/system-files.ts';
import { type Store, startStore } from '../store.ts';
import type { CallerTls } from '../tls/caller-tls.ts';
import { openMemberTls } from '../tls/member-tls.ts';

interface Opening {
  readonly logger: Logger;
  readonly signal: AbortSignal;
}

export async function openMember(flags: StoreOptionValues, { logger, signal }: Opening): Promise<Store> {
  const settings = storeSettings(flags);
  const files = createSystemFiles();
  const directory = dirname(settings.dataDir);
  await rejectOtherStores(files, directory, { names: await files.list(directory), expected: 'an embedded member' });
  const stored = await readStoredMembership(settings, files);
  await rejectLostData(settings, files);
  const mayJoin = settings.initialClusterState === 'existing' && !settings.forceNewCluster;
  if (!mayJoin || stored) return await startStore({ settings, logger });
  if (settings.membership.members.length > 1) return await join(flags, { logger, signal });
  throw new OperatingError(
    'NOT_FOUNDED',
    `${directory} holds no data, and \`peers\` lists no other member to join. If its disk is not mounted, mount it. ` +
      'To found a new store, pass `bootstrap: true` for this one start',
  );
}

async function join(flags: StoreOptionValues, { logger, signal }: Opening): Promise<Store> {
  const settings = storeSettings(flags);
  const { caller } = await openMemberTls(settings, logger);
  const peerUrl = settings.membership.self.peerUrls.join();
  const remedy = `Call addMember('${peerUrl}') on a running member, or pass \`bootstrap: true\` to found a new store`;
  const attempt = async (): Promise<Store> => {
    const members = await unlessAborted(findMemberList(settings, caller), signal);
    return startStore({ settings: storeSettings({ ...flags, 'initial-cluster': members }), logger });
  };
  // An aborted signal fails the next attempt, with the code `ABORTED`.
  return retry(attempt, {
    clock: systemClock,
    backoff: 500,
    wakeSignals: [signal],
    retries: (error) => errorCodeOf(error) === 'JOIN_FAILED',
    warning: { logger, message: 'waiting to join the store', fields: { remedy } },
  });
}

/**
 * Returns the members, in the format of `--initial-cluster`, according to the first peer that lists this member.
 * @throws OperatingError `JOIN_FAILED` if no peer does.
 */
async function findMemberList({ membership }: StoreSettings, tls: CallerTls | undefined): Promise<string> {
  const names = new Map(membership.members.map(({ name, peerUrls }) => [peerUrls.join(), name]));
  const ownUrl = membership.self.peerUrls.join();
  const otherUrls = [...names.keys()].filter((url) => url !== ownUrl);
  const ask = async (peerUrl: string): Promise<string> => {
    const { members } = await askMembers(peerUrl, tls);
    if (!members.some(({ peerUrls }) => peerUrls.join() === ownUrl)) throw new Error('this member has not been added');
    return members
      .flatMap(({ id, peerUrls }) => peerUrls.map((url) => `${names.get(peerUrls.join()) ?? idText(id)}=${url}`))
      .join();
  };
  try {
    return await Promise.any(otherUrls.map(ask));
  } catch (error) {
    if (!(error instanceof AggregateError)) throw error;
    const reasons = error.errors.map((one, i) => `${otherUrls[i]}: ${errorMessageOf(one)}`);
    throw new OperatingError('JOIN_FAILED', reasons.join('; '));
  }
}
