/**
 * Defines the complete mutable state of one Raft member. The algorithm consists of plain functions over this state,
 * with one file per subject. Only `raft-member.ts` exposes it to callers, one input at a time.
 */
import type { Config, NodeId, SnapshotMeta } from './entry.ts';
import { noNode } from './entry.ts';
import { Inflights } from './inflights.ts';
import type { RaftLog } from './log.ts';
import type { Message } from './message.ts';
import { Progress } from './progress.ts';
import { type VoterSets, allMemberIds, voteResult } from './quorum.ts';
import type { ReadState, Role } from './ready.ts';

/** The options with their defaults filled in. */
export interface Limits {
  readonly electionTimeoutTicks: number;
  readonly heartbeatTimeoutTicks: number;
  readonly maxInflightMessages: number;
  readonly maxInflightBytes: number;
  readonly maxMessageBytes: number;
  readonly maxCommittedBytes: number;
  readonly maxUncommittedBytes: number;
  readonly maxPendingReads: number;
  readonly preVote: boolean;
  readonly checkQuorum: boolean;
}

/** A pending ReadIndex request: its context, and the member that requested it. */
export interface PendingRead {
  readonly context: string;
  readonly from: NodeId;
}

/** The reads that one round of heartbeats confirms, with the commit index at the time that round was sent. */
export interface ReadRound {
  readonly round: number;
  readonly index: number;
  readonly reads: readonly PendingRead[];
}

/**
 * A Raft configuration, and the log index from which it applies. That is the index of the conf change that created it
 * or, if this member did not learn it from a log entry, the log's compaction point at that time.
 */
export interface ConfigSince {
  readonly index: number;
  readonly config: Config;
}

export interface Member {
  readonly id: NodeId;
  readonly limits: Limits;
  readonly random: () => number;
  readonly log: RaftLog;
  /** The current configuration, as of the last applied conf change. It is the last element of `configs`. */
  config: Config;
  /**
   * The membership configurations that the log contains, oldest first. The list starts with the one that was in effect
   * at the compaction point, if that is known. Never empty.
   */
  configs: ConfigSince[];

  /** The current term. It never decreases. */
  term: number;
  /** The member that got this member's vote in `term`. Invariant: set at most once a term. */
  vote: NodeId;
  /** The leader of `term`; `noNode` if it is unknown or `releaseLeader` was called. */
  leader: NodeId;
  role: Role;

  /**
   * Ticks since this member last heard from the leader, granted a vote or began a campaign. On a leader, ticks since
   * the last quorum check.
   */
  electionElapsed: number;
  /**
   * The randomized election timeout in ticks. It is redrawn from [t, 2t) at each role change, so that members rarely
   * campaign simultaneously.
   */
  electionTimeout: number;
  heartbeatElapsed: number;

  /**
   * The responses to this member's vote requests, by voter. Its own vote is added once that vote is durable, or
   * immediately in a pre-vote.
   */
  readonly votes: Map<NodeId, boolean>;
  /** The leader's replication progress for each member, including itself. Empty on a non-leader. */
  readonly progress: Map<NodeId, Progress>;
  /** The entries of `progress` that belong to voters. Quorums are computed from them. */
  voterProgress: VoterSets<Progress>;
  /** The total size in bytes of the leader's uncommitted entries. */
  uncommittedBytes: number;
  /** The target of the leadership transfer in progress, or `noNode`. */
  transferee: NodeId;
  /** True on a follower that was told to campaign (`timeoutNow`), but must first apply a committed conf change. */
  campaignOwed: boolean;
  /** While the member is in this term, it campaigns with a pre-vote even if `preVote` is off. */
  preVoteTerm: number | undefined;

  /** The reads that arrived since the last ReadIndex round began. They join the next round. */
  waitingReads: PendingRead[];
  /** The ReadIndex rounds that a quorum has not confirmed yet, oldest first. */
  readRounds: ReadRound[];
  /** The number of reads in `waitingReads` and `readRounds` together. */
  pendingReads: number;
  /** The number of the newest ReadIndex round since this member became leader. */
  round: number;

  /** A received snapshot whose installation is not durable yet. */
  installing: SnapshotMeta | undefined;

  /** Outgoing messages that may be sent immediately. */
  messages: Message[];
  /** Outgoing messages of the current term that may be sent only once this member's log and hard state are durable. */
  held: Message[];
  readStates: ReadState[];
}

const noVoters: VoterSets<Progress> = { voters: [], votersOutgoing: [] };

/**
 * Clears all state of a candidate or leader. A new term also clears the vote and the old term's messages that were
 * waiting for a disk sync.
 */
export function resetRole(member: Member, { term }: { term: number }): void {
  if (term !== member.term) {
    member.term = term;
    member.vote = noNode;
    // Drop the unsent acknowledgements of the old term, because the entries that they confirm may be truncated before
    // the next write.
    member.held = [];
  }
  member.leader = noNode;
  member.transferee = noNode;
  member.campaignOwed = false;
  member.electionElapsed = 0;
  member.heartbeatElapsed = 0;
  member.electionTimeout = drawElectionTimeout(member);
  member.votes.clear();
  member.progress.clear();
  member.voterProgress = noVoters;
  member.uncommittedBytes = 0;
  member.waitingReads = [];
  member.readRounds = [];
  member.pendingReads = 0;
  member.round = 0;
}

export function becomeFollower(member: Member, { term, leader }: { term: number; leader: NodeId }): void {
  resetRole(member, { term });
  member.role = 'follower';
  member.leader = leader;
}

/**
 * Returns the log index from which the current configuration applies, which is normally that of the last applied conf
 * change.
 */
export function configIndex({ configs }: Pick<Member, 'configs'>): number {
  return (configs.at(-1) as ConfigSince).index;
}

/** Returns a new `Progress` for a member whose log is unknown. The first append starts at `next`. */
function newProgress(member: Member, { next }: { next: number }): Progress {
  const { maxInflightMessages, maxInflightBytes } = member.limits;
  return new Progress({
    next,
    inflights: new Inflights({ maxMessages: maxInflightMessages, maxBytes: maxInflightBytes }),
  });
}

/** Updates a leader's `progress` so that it has exactly one entry for each member of the configuration. */
export function trackMembers(member: Member, { recentActive }: { recentActive: boolean }): void {
  const { config, log, progress } = member;
  const ids = allMemberIds(config);
  for (const id of progress.keys()) if (!ids.includes(id)) progress.delete(id);
  for (const id of ids) {
    if (progress.has(id)) continue;
    const peer = newProgress(member, { next: log.lastIndex + 1 });
    peer.recentActive = recentActive;
    progress.set(id, peer);
  }
  const progressOf = (id: NodeId): Progress => progress.get(id) as Progress;
  const { voters, votersOutgoing } = config;
  member.voterProgress = { voters: voters.map(progressOf), votersOutgoing: votersOutgoing.map(progressOf) };
}

/** Returns true if a quorum has responded to this leader since its last quorum check. */
export function quorumActive(member: Member): boolean {
  return voteResult(member.config, (id) => member.progress.get(id)?.recentActive ?? false) === 'won';
}

function drawElectionTimeout({ limits, random }: Member): number {
  return limits.electionTimeoutTicks + Math.floor(random() * limits.electionTimeoutTicks);
}
