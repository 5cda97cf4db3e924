/**
 * The public API of the Raft consensus core. The core is pure and deterministic: it does no I/O, reads no clock, and
 * gets its randomness from the caller.
 */
export {
  ConfChangeFormatError,
  decodeConfChange,
  encodeConfChange,
  maxChangedMembers,
  maxContextBytes,
} from './conf-change.ts';
export type { ConfChange, MemberChange, Transition } from './conf-change.ts';
export { decodeConfig, encodeConfig } from './config-codec.ts';
export { configProblem, isJoint, nextConfig } from './config.ts';
export { noNode } from './entry.ts';
export type { Config, Entry, EntryId, HardState, NodeId, SnapshotMeta } from './entry.ts';
export type { AppendMessage, Message, ProposeMessage, SnapshotMessage, VoteMessage } from './message.ts';
export { CommittedEntryConflict } from './follower.ts';
export { InvariantFailure } from './invariant.ts';
export type { InitialState, RaftOptions } from './options.ts';
export { isVoter, allMemberIds, quorumIndex, voteResult } from './quorum.ts';
export { createRaft } from './raft-member.ts';
export type { Acceptance, ConfChangeAcceptance, ProgressStatus, Raft, RaftStatus } from './raft.ts';
export type { ReadState, Ready, Role, SoftState } from './ready.ts';
