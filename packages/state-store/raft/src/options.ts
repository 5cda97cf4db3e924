/**
 * Defines the options of a Raft member and their defaults, and creates a member from them and from the state that it
 * saved before a restart.
 */
import type { Config, Entry, HardState, NodeId, SnapshotMeta } from './entry.ts';
import { noNode } from './entry.ts';
import { invariant } from './invariant.ts';
import { RaftLog } from './log.ts';
import type { Limits, Member } from './member.ts';
import { becomeFollower } from './member.ts';
import { configAtStart } from './membership.ts';

/** The state that survived a restart. Omit `snapshot`, or give it index 0, when the log starts at entry 1. */
export interface InitialState {
  readonly hardState?: HardState;
  /**
   * The compaction point, which is the entry before `entries[0]`. If its index is not 0, its config overrides
   * `RaftOptions.config`.
   */
  readonly snapshot?: SnapshotMeta;
  /** The contiguous durable log after the compaction point. Raft keeps the entries in memory until `compact`. */
  readonly entries?: readonly Entry[];
  /** The index of the last entry that the state machine has applied. It is at least the compaction point. */
  readonly applied?: number;
  /**
   * The configuration after entry `applied`, as `applyConfChange` returned it. Required if `entries` contains a conf
   * change at or before `applied`.
   */
  readonly config?: Config;
}

export interface RaftOptions {
  readonly id: NodeId;
  /** The cluster's initial configuration; empty for a member that joins a running cluster. */
  readonly config: Config;
  /**
   * Ticks without a leader before a member campaigns. The actual timeout is randomized between this value and twice
   * this value. Must exceed `heartbeatTimeoutTicks`.
   */
  readonly electionTimeoutTicks: number;
  /** Ticks between heartbeats. Default: 1. */
  readonly heartbeatTimeoutTicks?: number;
  /** Returns a uniform random number in [0, 1). It is Raft's only source of randomness. */
  readonly random: () => number;
  /** Maximum number of unacknowledged appends per follower. Default: 256. */
  readonly maxInflightMessages?: number;
  /** Maximum size of unacknowledged entries per follower. Default: 64 MiB. */
  readonly maxInflightBytes?: number;
  /** Maximum size of the entries in one append; a single larger entry is still sent. Default: 1 MiB. */
  readonly maxMessageBytes?: number;
  /** Maximum size of the committed entries in one Ready; a single larger entry is still returned. Default: 16 MiB. */
  readonly maxCommittedBytes?: number;
  /** Maximum size of a leader's uncommitted entries; further proposals are dropped. Default: 64 MiB. */
  readonly maxUncommittedBytes?: number;
  /** Maximum number of reads awaiting confirmation on a leader; further reads are dropped. Default: 65,536. */
  readonly maxPendingReads?: number;
  /** Whether a pre-vote is held before the term is raised. Default: true. */
  readonly preVote?: boolean;
  /**
   * If true, a leader that loses contact with a quorum steps down, and a follower in contact with a leader rejects
   * votes. Default: true.
   */
  readonly checkQuorum?: boolean;
  readonly initial?: InitialState;
}

const mebibyte = 1024 * 1024;

/** Creates a member from its saved state. It starts as a follower that knows no leader. */
export function newMember(options: RaftOptions): Member {
  const { hardState, snapshot, entries = [], applied = 0 } = options.initial ?? {};
  const compacted = { index: snapshot?.index ?? 0, term: snapshot?.term ?? 0 };
  const committed = hardState?.commit ?? 0;
  const log = new RaftLog({ compacted, entries, committed, applied: Math.max(applied, compacted.index) });
  log.commitTo(log.provenCommit);
  const config = configAtStart(log, {
    compacted: snapshot !== undefined && snapshot.index > 0 ? snapshot.config : options.config,
    current: options.initial?.config,
  });
  const member: Member = {
    id: options.id,
    limits: limitsOf(options),
    random: options.random,
    log,
    config: config.config,
    configs: [config],
    term: hardState?.term ?? 0,
    vote: hardState?.vote ?? noNode,
    leader: noNode,
    role: 'follower',
    electionElapsed: 0,
    electionTimeout: 0,
    heartbeatElapsed: 0,
    votes: new Map(),
    progress: new Map(),
    voterProgress: { voters: [], votersOutgoing: [] },
    uncommittedBytes: 0,
    transferee: noNode,
    campaignOwed: false,
    preVoteTerm: undefined,
    waitingReads: [],
    readRounds: [],
    pendingReads: 0,
    round: 0,
    installing: undefined,
    messages: [],
    held: [],
    readStates: [],
  };
  invariant(member.id !== noNode, 'a member needs an id other than 0');
  invariant(member.log.lastTerm <= member.term, `the log ends in term ${member.log.lastTerm}, after the hard state's`);
  becomeFollower(member, { term: member.term, leader: noNode });
  return member;
}

function limitsOf(options: RaftOptions): Limits {
  const limits: Limits = {
    electionTimeoutTicks: options.electionTimeoutTicks,
    heartbeatTimeoutTicks: options.heartbeatTimeoutTicks ?? 1,
    maxInflightMessages: options.maxInflightMessages ?? 256,
    maxInflightBytes: options.maxInflightBytes ?? 64 * mebibyte,
    maxMessageBytes: options.maxMessageBytes ?? mebibyte,
    maxCommittedBytes: options.maxCommittedBytes ?? 16 * mebibyte,
    maxUncommittedBytes: options.maxUncommittedBytes ?? 64 * mebibyte,
    maxPendingReads: options.maxPendingReads ?? 65_536,
    preVote: options.preVote ?? true,
    checkQuorum: options.checkQuorum ?? true,
  };
  for (const [name, value] of Object.entries(limits)) {
    if (typeof value === 'boolean') continue;
    invariant(Number.isSafeInteger(value) && value > 0, `${name} must be a positive integer, not ${value}`);
  }
  invariant(
    limits.heartbeatTimeoutTicks < limits.electionTimeoutTicks,
    'heartbeatTimeoutTicks must be below electionTimeoutTicks',
  );
  return limits;
}
