/**
 * The whole mutable state of one member. The algorithm is plain functions over it, one file for each subject; only
 * `raft-member.ts` shows it to the outside, one input at a time.
 */
import type { Config, NodeId, SnapshotMeta } from './entry.ts';
import { noNode } from './entry.ts';
import { Inflights } from './inflights.ts';
import type { RaftLog } from './log.ts';
import type { Message } from './message.ts';
import { Progress } from './progress.ts';
import { type Halves, allMemberIds, voteResult } from './quorum.ts';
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

/** A read and who asked for it. */
export interface PendingRead {
  readonly context: string;
  readonly from: NodeId;
}

/** Reads that one round of heartbeats confirms, and the commit index when that round left. */
export interface ReadRound {
  readonly round: number;
  readonly index: number;
  readonly reads: readonly PendingRead[];
}

/** A configuration, and the index from which it holds: that of its conf change, or the first one this member knows. */
export interface ConfigSince {
  readonly index: number;
  readonly config: Config;
}

export interface Member {
  readonly id: NodeId;
  readonly limits: Limits;
  readonly random: () => number;
  readonly log: RaftLog;
  /** As of the last applied conf change: the last of `configs`. */
  config: Config;
  /** The configurations of the log, oldest first, back to the one at the compaction point if that is known. Never empty. */
  configs: ConfigSince[];

  /** Never regresses. */
  term: number;
  /** The member that got this member's vote in `term`. Invariant: set at most once a term. */
  vote: NodeId;
  /** The leader of `term`; `noNode` if it is unknown or `releaseLeader` was called. */
  leader: NodeId;
  role: Role;

  /** Ticks since the leader was heard, a vote was given or a campaign began; on a leader, since it last checked its quorum. */
  electionElapsed: number;
  /** Drawn from [t, 2t) at each change of role, so that members rarely campaign together. */
  electionTimeout: number;
  heartbeatElapsed: number;

  /** The answers to this member's campaign. Its own vote is included once that vote counts. */
  readonly votes: Map<NodeId, boolean>;
  /** The leader's view of all members, itself included; empty on others. */
  readonly progress: Map<NodeId, Progress>;
  /** The entries of `progress` that belong to voters. Quorums are computed from them. */
  voterProgress: Halves<Progress>;
  /** Bytes of the leader's entries above the commit index. */
  uncommittedBytes: number;
  /** The member to which leadership is being handed over. */
  transferee: NodeId;
  /** On a follower: the leader told it to campaign, but it must first apply a committed conf change. */
  campaignOwed: boolean;

  /** Reads that arrived since the last round opened. */
  waitingReads: PendingRead[];
  /** Rounds not confirmed yet, oldest first. */
  readRounds: ReadRound[];
  /** The number of reads in `waitingReads` and `readRounds` together. */
  pendingReads: number;
  /** The number of the newest read round since this member became leader. */
  round: number;

  /** A received snapshot whose installation is not durable yet. */
  installing: SnapshotMeta | undefined;

  /** Messages that may leave at once. */
  messages: Message[];
  /** Messages of this term that may leave once all of this member's state is durable. */
  held: Message[];
  readStates: ReadState[];
}

const noVoters: Halves<Progress> = { voters: [], votersOutgoing: [] };

/** Clears all state of a candidate or leader. A new term also clears the vote and the held messages of the old term. */
export function resetRole(member: Member, { term }: { term: number }): void {
  if (term !== member.term) {
    member.term = term;
    member.vote = noNode;
    // An acknowledgement must not outlive its term: what it confirms may be cut off before the next write.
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

/** The last conf change that has taken effect, or where the first known configuration begins. */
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

/** On a leader: makes `progress` hold exactly the members of the configuration. */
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

/** On a leader: whether a quorum has answered since the last check. */
export function quorumActive(member: Member): boolean {
  return voteResult(member.config, (id) => member.progress.get(id)?.recentActive ?? false) === 'won';
}

function drawElectionTimeout({ limits, random }: Member): number {
  return limits.electionTimeoutTicks + Math.floor(random() * limits.electionTimeoutTicks);
}
