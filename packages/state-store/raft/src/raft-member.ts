/**
 * Implements the `Raft` interface: passes each input to the algorithm, and collects the results in a Ready. This file
 * decides what is written, and when each message may be sent. The algorithm itself is in the other files.
 */
import type { ConfChange } from './conf-change.ts';
import { campaign, ownVoteSynced } from './election.ts';
import type { Config, Entry, HardState, NodeId, SnapshotMeta } from './entry.ts';
import { noNode } from './entry.ts';
import { invariant } from './invariant.ts';
import type { Member } from './member.ts';
import { configIndex } from './member.ts';
import {
  applyConfChange,
  autoLeave,
  autoLeaveDue,
  confChangePending,
  forgetConfigs,
  proposeConfChange,
} from './membership.ts';
import type { Message } from './message.ts';
import { newMember } from './options.ts';
import type { RaftOptions } from './options.ts';
import { isVoter } from './quorum.ts';
import { enqueueRead, openReadRound, readRoundDue } from './read-index.ts';
import type { Acceptance, ConfChangeAcceptance, ProgressStatus, Raft, RaftStatus } from './raft.ts';
import type { Ready, Role, SoftState } from './ready.ts';
import { appendDue, ownLogSynced, replicate, snapshotAt } from './replication.ts';
import { proposeAsLeader, step } from './step.ts';
import { tick, tickHeartbeat } from './tick.ts';
import { startTransfer } from './transfer.ts';

/** Starts a member as a follower, from its saved state. Throws when that state is inconsistent. */
export function createRaft(options: RaftOptions): Raft {
  return new RaftMember(newMember(options));
}

/** The parts of a Ready that must be written. */
type Write = Pick<Ready, 'snapshot' | 'entries' | 'hardState' | 'mustSync' | 'messagesAfterSync'>;

const nothing: readonly never[] = [];

class RaftMember implements Raft {
  readonly #member: Member;
  /**
   * The Ready whose write the driver has not confirmed yet. There is at most one, so a confirmation is never ambiguous.
   */
  #outstanding: Ready | undefined;
  /** The hard state that was last handed to the driver in a Ready. */
  #hardState: HardState;
  #softState: SoftState;

  constructor(member: Member) {
    this.#member = member;
    this.#hardState = { term: member.term, vote: member.vote, commit: member.log.committed };
    this.#softState = { leader: member.leader, role: member.role };
  }

  get id(): NodeId {
    return this.#member.id;
  }

  get term(): number {
    return this.#member.term;
  }

  get leader(): NodeId {
    return this.#member.leader;
  }

  get role(): Role {
    return this.#member.role;
  }

  get commit(): number {
    return this.#member.log.committed;
  }

  get lastIndex(): number {
    return this.#member.log.lastIndex;
  }

  get syncedIndex(): number {
    return this.#member.log.synced;
  }

  get config(): Config {
    return this.#member.config;
  }

  tick(): void {
    tick(this.#member);
  }

  tickHeartbeat(): void {
    tickHeartbeat(this.#member);
  }

  step(message: Message): void {
    invariant(message.to === this.#member.id, 'a message for another member');
    step(this.#member, message);
  }

  propose(data: readonly Uint8Array[]): Acceptance {
    const { id, role, leader, term, messages } = this.#member;
    invariant(
      data.every((one) => one.length > 0),
      'a proposal without data looks like a no-op',
    );
    if (data.length === 0) return 'accepted';
    if (role === 'leader') return proposeAsLeader(this.#member, data) ? 'accepted' : 'dropped';
    if (leader === noNode) return 'noLeader';
    messages.push({ type: 'propose', from: id, to: leader, term, data });
    return 'accepted';
  }

  proposeConfChange(change: ConfChange): ConfChangeAcceptance {
    return proposeConfChange(this.#member, change);
  }

  readIndex(context: string): Acceptance {
    const { id, role, leader, term, messages } = this.#member;
    if (role === 'leader') return enqueueRead(this.#member, { context, from: id }) ? 'accepted' : 'dropped';
    if (leader === noNode) return 'noLeader';
    messages.push({ type: 'readIndex', from: id, to: leader, term, context });
    return 'accepted';
  }

  transferLeadership(to: NodeId): 'accepted' | 'notLeader' | 'notVoter' {
    if (this.#member.role !== 'leader') return 'notLeader';
    if (!isVoter(this.#member.config, to)) return 'notVoter';
    startTransfer(this.#member, to);
    return 'accepted';
  }

  campaign(): void {
    campaign(this.#member);
  }

  releaseLeader(leader: NodeId): void {
    if (this.#member.role === 'follower' && this.#member.leader === leader) this.#member.leader = noNode;
  }

  compact(index: number): void {
    this.#member.log.compactTo(index);
    forgetConfigs(this.#member, index);
  }

  snapshotMeta(index: number): SnapshotMeta {
    return snapshotAt(this.#member, index);
  }

  reportSnapshot(id: NodeId, ok: boolean): void {
    const peer = this.#member.progress.get(id);
    if (peer?.state === 'snapshot') peer.snapshotDone({ ok });
  }

  reportUnreachable(id: NodeId): void {
    const peer = this.#member.progress.get(id);
    if (peer?.state === 'replicate') peer.becomeProbe();
  }

  hasReady(): boolean {
    const member = this.#member;
    return (
      member.messages.length > 0 ||
      member.readStates.length > 0 ||
      this.#softStateChanged() ||
      this.#committedDue() ||
      (this.#outstanding === undefined && (this.#writeDue() || this.#hardStateChanged() || member.held.length > 0)) ||
      readRoundDue(member) ||
      autoLeaveDue(member) ||
      this.#replicationDue()
    );
  }

  ready(): Ready | undefined {
    if (!this.hasReady()) return undefined;
    const member = this.#member;
    if (readRoundDue(member)) openReadRound(member);
    if (autoLeaveDue(member)) autoLeave(member);
    replicate(member);
    const { snapshot, entries, hardState, mustSync, messagesAfterSync } = this.#takeWrite();
    const ready: Ready = {
      snapshot,
      entries,
      hardState,
      mustSync,
      messagesAfterSync,
      messages: member.messages,
      committed: this.#takeCommitted(),
      readStates: member.readStates,
      softState: this.#takeSoftState(),
    };
    member.messages = [];
    member.readStates = [];
    if (mustSync) this.#outstanding = ready;
    return ready;
  }

  synced(ready: Ready): void {
    const member = this.#member;
    const { log, installing } = member;
    invariant(ready === this.#outstanding, 'synced what is not being written');
    this.#outstanding = undefined;
    log.markWriteDurable();
    if (ready.snapshot !== undefined && ready.snapshot === installing) {
      log.appliedTo(installing.index);
      member.installing = undefined;
    }
    if (member.role === 'leader') ownLogSynced(member);
    if (member.role === 'candidate' && ready.hardState?.term === member.term) ownVoteSynced(member);
  }

  applied(index: number): void {
    const { log } = this.#member;
    const confChange = log.confChangeAfter(configIndex(this.#member)) ?? Infinity;
    invariant(index < confChange, `entry ${confChange}, a conf change, counts as applied only by applyConfChange`);
    log.appliedTo(index);
  }

  applyConfChange(entry: Entry): Config {
    applyConfChange(this.#member, entry, { rejected: false });
    return this.#member.config;
  }

  rejectConfChange(entry: Entry): Config {
    applyConfChange(this.#member, entry, { rejected: true });
    return this.#member.config;
  }

  status(): RaftStatus {
    const { id, term, vote, leader, role, log, config, transferee } = this.#member;
    const progress = new Map<NodeId, ProgressStatus>();
    for (const [peerId, { match, next, state, recentActive, inflights }] of this.#member.progress) {
      progress.set(peerId, { match, next, state, recentActive, inflight: inflights.count });
    }
    return {
      id,
      term,
      vote,
      leader,
      role,
      transferee,
      progress,
      config,
      confChangePending: confChangePending(this.#member),
      commit: log.committed,
      applied: log.applied,
      lastIndex: log.lastIndex,
      syncedIndex: log.synced,
      compactedIndex: log.compacted.index,
    };
  }

  /**
   * Collects everything that is not durable yet into one write, with the messages that must wait for that write.
   * Returns an empty write while an earlier one is outstanding.
   */
  #takeWrite(): Write {
    const member = this.#member;
    const mustSync = this.#outstanding === undefined && this.#writeDue();
    const write: Write = {
      snapshot: mustSync ? member.installing : undefined,
      entries: mustSync ? member.log.takeUnwritten() : nothing,
      hardState: this.#outstanding === undefined ? this.#takeHardState() : undefined,
      mustSync,
      messagesAfterSync: mustSync ? member.held : nothing,
    };
    if (this.#outstanding !== undefined) return write;
    // `held` contains the messages that wait for a disk sync. If nothing needs a sync, everything that they acknowledge
    // is already durable, so they can be sent now.
    if (!mustSync) for (const message of member.held) member.messages.push(message);
    member.held = [];
    return write;
  }

  #takeCommitted(): readonly Entry[] {
    const { log, limits } = this.#member;
    return this.#committedDue() ? log.takeCommitted({ maxBytes: limits.maxCommittedBytes }) : nothing;
  }

  #takeHardState(): HardState | undefined {
    if (!this.#hardStateChanged()) return undefined;
    const { term, vote, log } = this.#member;
    this.#hardState = { term, vote, commit: log.committed };
    return this.#hardState;
  }

  #takeSoftState(): SoftState | undefined {
    if (!this.#softStateChanged()) return undefined;
    this.#softState = { leader: this.#member.leader, role: this.#member.role };
    return this.#softState;
  }

  /**
   * Returns true if committed entries are ready to be applied. Entries that follow a snapshot must wait until the
   * snapshot is installed.
   */
  #committedDue(): boolean {
    const { log, installing } = this.#member;
    return log.applying < log.committed && installing === undefined;
  }

  #writeDue(): boolean {
    const { log, installing, term, vote } = this.#member;
    const promised = term !== this.#hardState.term || vote !== this.#hardState.vote;
    return promised || log.written < log.lastIndex || installing !== undefined;
  }

  #hardStateChanged(): boolean {
    const { term, vote, log } = this.#member;
    const { term: oldTerm, vote: oldVote, commit } = this.#hardState;
    return term !== oldTerm || vote !== oldVote || log.committed !== commit;
  }

  #softStateChanged(): boolean {
    return this.#member.leader !== this.#softState.leader || this.#member.role !== this.#softState.role;
  }

  #replicationDue(): boolean {
    for (const [id, peer] of this.#member.progress) {
      if (id !== this.#member.id && appendDue(this.#member, peer)) return true;
    }
    return false;
  }
}
