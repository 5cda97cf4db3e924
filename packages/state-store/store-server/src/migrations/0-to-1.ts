/**
 * Gives a data directory of format 0 its identity. One of format 1 that has lost its identity files looks the same, so
 * the member may not simply invent one. It starts unadmitted with an inherited origin instead, and the ordinary rules
 * of admission decide: a majority of the voters with that origin founds a history, unless a peer has another one.
 *
 * Until then the identity, with its promises to the peers, is kept in the folder `migrating/`, so a member that is never
 * admitted leaves its data as it was. The identity reaches its real place with a history, and the folder is then removed.
 */
import { join } from 'node:path';
import { type Logger, type Randomness, errorCodeOf } from '@flotilla/base';
import type { Membership } from '../cluster/membership.ts';
import type { StoreSettings } from '../config/options.ts';
import {
  type IdentityFile,
  type Place,
  createIdentityFile,
  openIdentityFile,
  readIdentity,
} from '../identity/identity-file.ts';
import { type Identity, createIdentity } from '../identity/identity.ts';
import { type DataDirectory, identityNames } from '../log/data-directory.ts';
import type { MemberIdentity } from '../log/startup-errors.ts';
import { inheritedOrigin } from './0-to-1-admission.ts';

const folderName = 'migrating';

export interface OldDirectory {
  readonly place: Place;
  readonly data: Pick<DataDirectory<unknown>, 'witness' | 'recovered'>;
  readonly settings: StoreSettings;
  readonly randomness: Randomness;
  readonly logger: Logger;
}

/** True if this step has not finished. Damaged identity files outside a migration belong to format 1. */
export async function lacksIdentity(place: Place): Promise<boolean> {
  const names = await place.files.list(place.directory);
  if (!identityNames.some((name) => names.includes(name))) return true;
  return names.includes(folderName) && !(await readIfIntact(place));
}

/**
 * Format 0 took the initial members from the flags at every start. They are the right ones if they yield the stored
 * ids. Otherwise the applied state names the members, as it does for a member that has joined later.
 */
export function inferMembership(flags: Membership, { clusterId, memberId }: MemberIdentity): Membership {
  if (flags.clusterId === clusterId && flags.self.id === memberId) return flags;
  const self = { ...flags.self, id: memberId };
  return { clusterId, members: [self], self, isInitial: false };
}

/** @param nextSteps runs once the directory has format 1, and must be safe to repeat */
export async function addIdentity(old: OldDirectory, nextSteps: () => Promise<void>): Promise<IdentityFile> {
  const { place, logger } = old;
  const { files, directory } = place;
  const folder = { files, directory: join(directory, folderName) };
  let placed: IdentityFile | undefined;
  const finish = async (identity?: Identity): Promise<IdentityFile> => {
    placed ??= await (identity ? replaceIdentity(place, identity) : openIdentityFile(place));
    await files.remove(folder.directory);
    await files.syncDirectory(directory);
    await nextSteps();
    logger.info('migrated the data directory to the newest format', { directory });
    return placed;
  };
  if (!(await lacksIdentity(place))) return await finish();
  const pending = await openPending(old, folder);
  if (pending.identity.history) return await finish(pending.identity);
  // The member must not see its history before the migration has ended, because it then writes to its log.
  let { identity } = pending;
  return {
    get identity() {
      return identity;
    },
    async write(next) {
      await (placed ?? pending).write(next);
      if (next.history && !identity.history) await finish(next);
      identity = next;
    },
  };
}

async function openPending({ place, data, settings, randomness }: OldDirectory, folder: Place): Promise<IdentityFile> {
  const { membership, initialClusterState } = settings;
  const { base, entries } = data.recovered;
  // A member without entries may be one that was emptied, so it must pass the checks for an empty member.
  const origin = base.index === 0 && entries.length === 0 ? '' : inheritedOrigin;
  const begun = await readIfIntact(folder);
  if (begun && (begun.history || begun.origin === origin)) return await openIdentityFile(folder);
  await place.files.makeDirectory(folder.directory);
  await place.files.syncDirectory(place.directory);
  const isFounder = origin === '' && membership.isInitial && initialClusterState === 'new';
  const identity = createIdentity(membership, { origin, mayFound: isFounder, randomness });
  // With data, a member may found a history whatever its flags say, but only under the rules of admission.
  return await replaceIdentity(folder, origin === '' ? identity : { ...identity, mayFound: true });
}

async function replaceIdentity(place: Place, identity: Identity): Promise<IdentityFile> {
  for (const name of identityNames) await place.files.remove(join(place.directory, name));
  return await createIdentityFile(place, identity);
}

async function readIfIntact(place: Place): Promise<Identity | undefined> {
  try {
    return await readIdentity(place);
  } catch (error) {
    if (errorCodeOf(error) === 'DATA_MISSING' || errorCodeOf(error) === 'DATA_CORRUPT') return undefined;
    throw error;
  }
}
