/** Reads a member's current status, for programs that embed the member and for its metrics. */
import type { Member } from './member/member.ts';
import type { MemberGauges } from './metrics/member-gauges.ts';
import { isLearner } from './services/learner-rules.ts';

/** A member's identity, and its current view of leadership and progress. */
export interface StoreStatus {
  readonly clusterId: bigint;
  readonly memberId: bigint;
  readonly name: string;
  /** Number of known cluster members, including learners. */
  readonly memberCount: number;
  /** The id of the current leader, or 0n if no leader is known. */
  readonly leaderId: bigint;
  readonly isLeader: boolean;
  readonly term: number;
  readonly revision: number;
  readonly appliedIndex: number;
}

export function readMemberStatus({ settings, leadership, raft, machine }: Member): StoreStatus {
  const { membership } = settings;
  return {
    clusterId: membership.clusterId,
    memberId: membership.self.id,
    name: settings.name,
    memberCount: machine.store.membership.members.size,
    leaderId: leadership.leader,
    isLeader: leadership.leads,
    term: raft.term,
    revision: machine.store.revision,
    appliedIndex: machine.store.appliedIndex,
  };
}

export function readMemberGauges(member: Member): MemberGauges {
  const { settings, leadership, raft, machine, proposals, reads } = member;
  const { store, state, watchHub, counts } = machine;
  return {
    hasLeader: leadership.known,
    isLeader: leadership.leads,
    isLearner: isLearner({ machine, settings }),
    leaderChanges: leadership.changes,
    proposalsPending: proposals.pendingCount,
    proposalsCommitted: raft.commit,
    proposalsApplied: store.appliedIndex,
    proposalsFailed: proposals.failedCount,
    slowReadRounds: reads.slowRounds,
    failedReadRounds: reads.failedRounds,
    installsSnapshot: member.installsSnapshot,
    quotaBytes: settings.quotaBytes,
    dbSizeBytes: state.sizeBytes,
    dbSizeInUseBytes: state.sizeInUseBytes,
    currentRevision: store.revision,
    compactRevision: Math.max(0, store.compactRevision),
    authRevision: store.auth.revision,
    keys: store.keyCount,
    ranges: counts.ranges,
    puts: counts.puts,
    putBytes: counts.putBytes,
    deletes: counts.deletes,
    txns: counts.txns,
    compactedChanges: counts.compacted,
    watchStreams: watchHub.streamCount,
    watchers: watchHub.watcherCount,
    slowWatchers: watchHub.slowWatcherCount,
    sentEvents: watchHub.takenEvents - watchHub.pendingEvents,
    pendingEvents: watchHub.pendingEvents,
    leases: store.leases.size,
  };
}
