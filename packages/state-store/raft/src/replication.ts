/**
 * The leader's side of log replication (Raft paper 5.3, thesis 10.2). Appends are computed from the current state when
 * a Ready is taken, not in response to each event. So everything proposed, committed and acknowledged since the last
 * Ready becomes one message per follower. Followers at the same index share the array of entries.
 */
import type { Entry, NodeId, SnapshotMeta } from './entry.ts';
import { invariant } from './invariant.ts';
import type { ConfigSince, Member } from './member.ts';
import { configIndex } from './member.ts';
import type { AppendResponse, HeartbeatResponse } from './message.ts';
import type { Progress } from './progress.ts';
import { quorumIndex } from './quorum.ts';
import { confirmRound } from './read-index.ts';
import { finishTransferIfCaughtUp } from './transfer.ts';

const noData = new Uint8Array(0);
const noEntries: readonly Entry[] = [];

/**
 * Appends a new leader's no-op entry. Entries of earlier terms can commit, and reads can begin, only after an entry of
 * the leader's own term commits (Raft paper 5.4.2 and 8).
 */
export function appendNoop(member: Member): void {
  appendData(member, [noData]);
}

/**
 * Appends one entry for each item of `data`. Returns false, and appends nothing, if they would exceed
 * `maxUncommittedBytes`.
 */
export function appendProposals(member: Member, data: readonly Uint8Array[]): boolean {
  const bytes = data.reduce((sum, one) => sum + one.length, 0);
  // A leader without uncommitted entries accepts a batch of any size. Otherwise a batch above the limit could never be
  // proposed.
  if (member.uncommittedBytes > 0 && member.uncommittedBytes + bytes > member.limits.maxUncommittedBytes) return false;
  appendData(member, data);
  return true;
}

/** Appends a conf change. The size limit does not apply, because only one conf change is pending at a time. */
export function appendConfChange(member: Member, data: Uint8Array): void {
  appendEntries(member, [{ term: member.term, index: member.log.lastIndex + 1, type: 'confChange', data }]);
}

/** Whether the leader has something to send to `peer` now. */
export function appendDue(member: Member, peer: Progress): boolean {
  const { log } = member;
  if (peer.state === 'snapshot' || peer.paused) return false;
  // A snapshot is expensive, so it is sent only to a member that has answered recently.
  if (needsSnapshot(member, peer)) return peer.recentActive;
  if (peer.state === 'probe' || peer.nudged) return true;
  if (peer.next <= log.lastIndex && !peer.inflights.full) return true;
  return peer.sentCommit < Math.min(log.committed, peer.next - 1);
}

/** Sends each follower the appends or the snapshot that it needs. */
export function replicate(member: Member): void {
  for (const [id, peer] of member.progress) {
    if (id === member.id) continue;
    while (appendDue(member, peer)) sendNext(member, id, peer);
  }
}

/** Advances the leader's own match index to the end of its durable log, which may advance the commit index. */
export function ownLogSynced(member: Member): void {
  member.progress.get(member.id)?.accepted(member.log.synced);
  advanceCommit(member);
}

export function handleAppendResponse(member: Member, message: AppendResponse): void {
  const peer = member.progress.get(message.from);
  if (peer === undefined) return;
  peer.recentActive = true;
  if (message.rejected) {
    peer.rejected({ index: message.index, hint: agreementBound(member, message) });
    return;
  }
  invariant(message.index <= member.log.lastIndex, 'a member confirmed more than this log holds');
  const news = peer.accepted(message.index);
  // A response to a probe matters even if `match` did not increase, because it confirms where the logs match.
  if (!news && !(peer.state === 'probe' && peer.match === message.index)) return;
  leaveWaitingState(member, peer);
  if (news) advanceCommit(member);
  finishTransferIfCaughtUp(member, { id: message.from, match: peer.match });
}

export function handleHeartbeatResponse(member: Member, { from, round }: HeartbeatResponse): void {
  const peer = member.progress.get(from);
  if (peer === undefined) return;
  peer.heartbeatAnswered({ behind: peer.match < member.log.lastIndex });
  confirmRound(member, { peer, round });
}

function appendData(member: Member, data: readonly Uint8Array[]): void {
  const { log, term } = member;
  const first = log.lastIndex + 1;
  appendEntries(
    member,
    data.map((one, i) => ({ term, index: first + i, type: 'normal', data: one })),
  );
}

function appendEntries(member: Member, entries: readonly Entry[]): void {
  const { log } = member;
  const first = log.lastIndex + 1;
  log.append(entries);
  member.uncommittedBytes += log.bytesOf({ from: first, to: log.lastIndex + 1 });
}

/**
 * Returns true if a follower needs a snapshot. That is the case if its next entry is compacted. It is also the case if
 * its log is empty and the leader has applied conf changes, because a new member does not know the configuration that
 * those changes start from.
 */
function needsSnapshot(member: Member, { next }: Progress): boolean {
  return next <= member.log.compacted.index || (next === 1 && configIndex(member) > 0);
}

function sendNext(member: Member, to: NodeId, peer: Progress): void {
  const { log, term, id: from } = member;
  const prevIndex = peer.next - 1;
  const prevTerm = log.termAt(prevIndex);
  if (prevTerm === undefined || needsSnapshot(member, peer)) {
    sendSnapshot(member, to, peer);
    return;
  }
  const { entries, bytes } = peer.inflights.full ? { entries: noEntries, bytes: 0 } : entriesFrom(member, peer.next);
  member.messages.push({ type: 'append', from, to, term, prevIndex, prevTerm, entries, commit: log.committed });
  const lastIndex = prevIndex + entries.length;
  peer.sent({ lastIndex, count: entries.length, bytes });
  peer.sentCommit = Math.min(log.committed, lastIndex);
}

function sendSnapshot(member: Member, to: NodeId, peer: Progress): void {
  const { log, term, id: from, configs } = member;
  // Choose the snapshot's index: the lowest one, at or after the compaction point, whose configuration is known. A new
  // member needs a snapshot that includes all conf changes.
  const known = peer.next > log.compacted.index ? configIndex(member) : (configs[0] as ConfigSince).index;
  const snapshot = snapshotAt(member, Math.max(log.compacted.index, known));
  peer.becomeSnapshot(snapshot.index);
  member.messages.push({ type: 'snapshot', from, to, term, snapshot });
}

/** Describes a snapshot of the state at `index`. */
export function snapshotAt({ log, configs }: Member, index: number): SnapshotMeta {
  const term = log.termAt(index);
  invariant(term !== undefined && index <= log.applied, 'a snapshot is of an applied entry that is not compacted');
  const since = configs.findLast((one) => one.index <= index);
  invariant(since !== undefined, `the configuration at entry ${index} is not known: the state was newer at the start`);
  return { index, term, config: since.config };
}

function entriesFrom({ log, limits }: Member, from: number): { entries: readonly Entry[]; bytes: number } {
  return log.sliceBytes({ from, to: log.lastIndex + 1, maxBytes: limits.maxMessageBytes });
}

/**
 * Returns the last index at which the leader's log can match that of a follower that rejected an append. Both sides
 * skip whole terms, so each round trip rules out at least one term of either log.
 *
 *     index          1 2 3 4 5 6 7 8    The follower rejects an append after 8 and hints at 6, where it has term 2.
 *     leader's term  1 3 3 3 5 5 5 5    The leader's last entry up to 6 with a term of at most 2 is 1, so the next
 *     follower's     1 1 1 1 2 2        append is after 1.
 */
function agreementBound({ log }: Member, { hintIndex, hintTerm }: AppendResponse): number {
  return hintTerm > 0 ? log.lastIndexWithin({ index: hintIndex, term: hintTerm }) : hintIndex;
}

function leaveWaitingState({ log }: Member, peer: Progress): void {
  if (peer.state === 'probe') peer.becomeReplicate();
  // Resume replication once the follower has reached the compaction point, whichever snapshot it installed, and even
  // before `reportSnapshot` is called.
  if (peer.state === 'snapshot' && peer.match >= log.compacted.index) peer.becomeReplicate();
}

/**
 * Advances the leader's commit index to the highest index that a quorum has stored. Only an entry of the current term
 * is committed by counting replicas; earlier entries are committed with it (Raft paper 5.4.2).
 */
export function advanceCommit(member: Member): void {
  const { log } = member;
  const index = quorumIndex(member.voterProgress, matchOf);
  if (index <= log.committed || log.termAt(index) !== member.term) return;
  member.uncommittedBytes -= log.bytesOf({ from: log.committed + 1, to: index + 1 });
  log.commitTo(index);
}

function matchOf({ match }: Progress): number {
  return match;
}
