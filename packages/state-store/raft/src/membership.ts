/**
 * Implements membership changes (Raft thesis chapter 4) in etcd's variant, where a conf change takes effect when it is
 * applied, not when it is appended. These rules keep that safe:
 *
 * - A leader appends a conf change only after it has applied all other conf changes in its log. So any member that can
 *   still win an election uses the newest committed configuration or the one before it, and the quorums of those two
 *   overlap.
 * - The leader must also have committed an entry of its own term. The thesis needs this rule for changes that take
 *   effect when they are appended. In this variant safety does not depend on it, but it costs nothing (proof in
 *   README.md, model in test/change-rules.test.ts).
 * - A member does not campaign until it has applied every conf change that it knows to be committed (`mayCampaign`).
 * - A log with two conf changes proves that the first is committed (`RaftLog.provenCommit`), even if a crash lost the
 *   commit index.
 */
import { type ConfChange, decodeConfChange, encodeConfChange } from './conf-change.ts';
import { configProblem, nextConfig } from './config.ts';
import { mayCampaign, startElection } from './election.ts';
import type { Config, Entry, SnapshotMeta } from './entry.ts';
import { noNode } from './entry.ts';
import { invariant } from './invariant.ts';
import type { ConfigSince, Member } from './member.ts';
import { configIndex, trackMembers } from './member.ts';
import { isVoter } from './quorum.ts';
import type { ConfChangeAcceptance } from './raft.ts';
import { settleReads } from './read-index.ts';
import { advanceCommit, appendConfChange } from './replication.ts';
import { handOver } from './transfer.ts';

const noContext = new Uint8Array(0);

/** Appends a conf change to a leader's log. */
export function proposeConfChange(member: Member, change: ConfChange): ConfChangeAcceptance {
  if (member.role !== 'leader') return 'notLeader';
  if (member.transferee !== noNode) return 'dropped';
  if (!confChangeFits(member)) return 'pending';
  if ('rejected' in nextConfig(member.config, change)) return 'invalid';
  appendConfChange(member, encodeConfChange(change));
  return 'accepted';
}

/** Whether this leader should now propose to leave the joint configuration (`autoLeave`). */
export function autoLeaveDue(member: Member): boolean {
  const { config, role, transferee } = member;
  return config.autoLeave === true && role === 'leader' && transferee === noNode && confChangeFits(member);
}

export function autoLeave(member: Member): void {
  appendConfChange(member, encodeConfChange({ kind: 'leave', context: noContext }));
}

/** Returns true if the log has a conf change that is not applied yet. */
export function confChangePending(member: Member): boolean {
  return member.log.confChangeAfter(configIndex(member)) !== undefined;
}

/** Applies a conf change entry. The change takes effect unless the state machine refused it. */
export function applyConfChange(member: Member, entry: Entry, { rejected }: { rejected: boolean }): void {
  const { log, config, configs } = member;
  invariant(entry.type === 'confChange', `entry ${entry.index} is no conf change`);
  // Skip a conf change that an installed snapshot already includes.
  if (entry.index <= configIndex(member)) return;
  invariant(entry.index === log.confChangeAfter(configIndex(member)), 'conf changes are applied in order, each once');
  invariant(member.role === 'follower' || member.role === 'leader', 'nobody campaigns before it has applied these');
  log.appliedTo(entry.index);
  const next = rejected ? { config } : nextConfig(config, decodeConfChange(entry.data));
  invariant('config' in next, `conf change ${entry.index} does not fit: ${'rejected' in next ? next.rejected : ''}`);
  configs.push({ index: entry.index, config: next.config });
  member.config = next.config;
  if (member.role === 'leader') leadUnder(member);
  if (member.campaignOwed && mayCampaign(member)) startElection(member, { transfer: true });
}

/** Adopts a snapshot's configuration as of the snapshot's index, and discards all earlier configurations. */
export function adoptSnapshot(member: Member, { index, config }: SnapshotMeta): void {
  const problem = configProblem(config);
  invariant(problem === undefined, `the configuration of snapshot ${index} makes no sense: ${problem}`);
  member.configs = [{ index, config }];
  member.config = config;
}

/** Forgets the configurations that were replaced before `index`. */
export function forgetConfigs(member: Member, index: number): void {
  const kept = member.configs.findLastIndex((one) => one.index <= index);
  if (kept > 0) member.configs.splice(0, kept);
}

/** Returns the configuration with which a member starts, and the log index from which it applies. */
export function configAtStart(log: Member['log'], { compacted, current }: StartConfigs): ConfigSince {
  const since = log.confChangeUpTo(log.applied);
  invariant(
    since === undefined || current !== undefined,
    `a conf change, entry ${since}, is applied already: the configuration after it must be given`,
  );
  const config = current ?? compacted;
  const problem = configProblem(config);
  invariant(problem === undefined, `the configuration makes no sense: ${problem}`);
  return { index: since ?? log.compacted.index, config };
}

interface StartConfigs {
  /** The configuration at the log's compaction point. */
  readonly compacted: Config;
  /** The configuration at the last applied entry, if the driver supplied it. */
  readonly current: Config | undefined;
}

/**
 * Updates a leader after its configuration has changed. It stops tracking removed members and starts tracking new ones,
 * and re-evaluates the commit index and pending reads, because the quorum may now be smaller.
 */
function leadUnder(member: Member): void {
  // Mark new members as recently active, so that the next quorum check does not count them as unresponsive before they
  // can respond.
  trackMembers(member, { recentActive: true });
  advanceCommit(member);
  settleReads(member);
  if (!isVoter(member.config, member.transferee)) member.transferee = noNode;
  if (!isVoter(member.config, member.id) && member.transferee === noNode) handOver(member);
}

function confChangeFits(member: Member): boolean {
  const { log, term } = member;
  return !confChangePending(member) && log.termAt(log.committed) === term;
}
