/**
 * Implements `--force-new-cluster`: the surviving member of a cluster that has permanently lost its quorum continues as
 * a single-member cluster with its own data. The member id, cluster id, keys, revisions, leases and users are
 * preserved. It begins a new history, so that the former members and this one refuse each other.
 *
 * Log entries that are not known to be committed are kept, because the commit index on disk is only a hint and an
 * acknowledged write may come after it. The member then appends conf changes that make it a voter and remove all other
 * members, in a term that no other member has had, and marks the whole log as committed. The result is the same as if
 * this member had been elected in that term and all other members had accepted the entries.
 *
 * The conf changes must be durable in the log before they reach the state on disk. An interrupted start then leaves
 * either a member of the old cluster, or a member with a new history that cannot commit anything alone. The next start
 * with the flag finishes the work.
 */
import { type Logger, OperatingError, type Randomness, assert } from '@flotilla/base';
import {
  type ConfChange,
  type Config,
  type Entry,
  type MemberChange,
  type NodeId,
  decodeConfChange,
  decodeConfig,
  encodeConfChange,
  encodeConfig,
  isVoter,
  nextConfig,
} from '@flotilla/raft';
import { type MembershipEntryType, type Store, encodeEntry, buildEntrySource } from '@flotilla/mvcc';
import { etcdserverpb, fromUnsignedId } from '@flotilla/wire';
import type { IdentityFile } from '../identity/identity-file.ts';
import { foundAlone } from '../identity/identity.ts';
import type { DurableLog } from '../log/durable-log.ts';
import type { Files } from '../log/files.ts';
import type { RecoveredLog } from '../log/recovery.ts';
import { idText } from '../log/startup-errors.ts';
import type { StoreSettings } from '../config/options.ts';
import { readStoredMembership } from './stored-membership.ts';

/**
 * Returns the settings with the membership from the data directory.
 * @throws OperatingError `FORCE_REFUSED` if the member has no data.
 */
export async function settleAlone(settings: StoreSettings, files: Files): Promise<StoreSettings> {
  const membership = await readStoredMembership(settings, files);
  if (!membership) throw rejected(`${settings.dataDir} contains no member data`);
  return { ...settings, membership };
}

/** The part of a recovered Raft log that is consistent with the applied state and continues it. */
export type FittingLog = Pick<RecoveredLog, 'hardState' | 'base' | 'entries'>;

export interface ForcedMember {
  readonly self: NodeId;
  readonly directory: string;
  readonly store: Store;
  readonly log: DurableLog;
  readonly identityFile: IdentityFile;
  readonly randomness: Randomness;
  readonly logger: Logger;
}

/**
 * Makes this member the only member of its cluster, both in the Raft log and in the applied state. Idempotent.
 * @returns the resulting log, with all entries committed and applied
 * @throws OperatingError `FORCE_REFUSED` if the member was removed, or has not yet received the membership.
 */
export async function forceNewCluster(found: FittingLog, member: ForcedMember): Promise<FittingLog> {
  const { self, directory, store, log, identityFile, randomness, logger } = member;
  const { identity } = identityFile;
  const { base, entries, hardState } = found;
  const first = entries.findIndex(({ index }) => index > store.appliedIndex);
  if (first >= 0) applyAll(store, entries.slice(first));
  const { members, removed } = store.membership;
  if (removed.has(self)) throw rejected(`the member ${idText(self)} in ${directory} was removed from its cluster`);
  if (!members.has(self) || (!identity.history && identity.origin === ''))
    throw rejected(`the member ${idText(self)} in ${directory} never received the cluster's data`);
  const others = [...members.keys()].filter((id) => id !== self);
  const term = hardState.term + 1;
  const last = log.synced.index;
  const forced = changesTo(member).map((change, i): Entry => {
    return { type: 'confChange', term, index: last + 1 + i, data: encodeConfChange(change) };
  });
  logger.warn(
    '--force-new-cluster: this member continues alone; all others are permanently removed and must never run again. Omit the ' +
      'flag on later starts',
    { directory, member: idText(self), removed: others.map(idText), lastIndex: last },
  );
  await identityFile.write(foundAlone(identity, randomness));
  // The entries and the new commit index are written in two separate appends. A crash may persist an append's hard
  // state but lose its entries, so the first append must not advance the commit index.
  await log.append({ hardState: { term, vote: self, commit: hardState.commit }, entries: forced });
  await log.append({ hardState: { term, vote: self, commit: log.synced.index } });
  applyAll(store, forced);
  return { base, entries: [...entries, ...forced], hardState: log.hardState };
}

/** Returns the conf changes that turn the applied Raft configuration into one with this member as the only voter. */
function changesTo({ self, store, randomness }: ForcedMember): readonly ConfChange[] {
  const source = buildEntrySource({ memberId: self, run: Buffer.from(randomness.bytes(4)).readUInt32BE() });
  const change = (type: MembershipEntryType, body: Uint8Array, member: MemberChange): ConfChange => {
    const context = encodeEntry({ type, source, requestId: 0, body });
    return { kind: 'change', transition: 'auto', members: [member], context };
  };
  const promotion = (): ConfChange => {
    const body = etcdserverpb.MemberPromoteRequest.encode({ ID: fromUnsignedId(self) }).finish();
    return change('memberPromote', body, { type: 'voter', id: self });
  };
  const removal = (id: NodeId): ConfChange => {
    const body = etcdserverpb.MemberRemoveRequest.encode({ ID: fromUnsignedId(id) }).finish();
    return change('memberRemove', body, { type: 'remove', id });
  };
  const config = configOf(store);
  const others = [...store.membership.members.keys()].filter((id) => id !== self);
  const changes = [...(isVoter(config, self) ? [] : [promotion()]), ...others.map(removal)];
  const { voters, votersOutgoing, learners } = changes.reduce(following, config);
  const isAlone = voters.length === 1 && voters[0] === self && votersOutgoing.length + learners.length === 0;
  if (!isAlone) throw rejected('the members in its data do not match its Raft configuration');
  return changes;
}

/** Applies entries to the store as a running member does, but without responding to any client. */
export function applyAll(store: Store, entries: readonly Entry[]): void {
  for (const entry of entries) {
    if (entry.type === 'normal') {
      store.apply([entry]);
      continue;
    }
    const change = decodeConfChange(entry.data);
    const config = configOf(store);
    store.applyConfChange({ ...entry, data: change.context }, (isAccepted) =>
      encodeConfig(isAccepted ? following(config, change) : config),
    );
  }
}

function following(config: Config, change: ConfChange): Config {
  const next = nextConfig(config, change);
  assert('config' in next, `a conf change of the log does not fit: ${'rejected' in next ? next.rejected : ''}`);
  return next.config;
}

/**
 * Returns the Raft configuration recorded in the applied state.
 * @throws OperatingError `FORCE_REFUSED` if the state has none yet.
 */
function configOf({ membership }: Store): Config {
  if (!membership.config) throw rejected("the member never received its cluster's data");
  return decodeConfig(membership.config);
}

function rejected(why: string): OperatingError {
  return new OperatingError(
    'FORCE_REFUSED',
    `--force-new-cluster creates a new cluster from a surviving member's data, but ${why}. Set --data-dir to that of a ` +
      'member that has the data, or omit the flag',
  );
}
