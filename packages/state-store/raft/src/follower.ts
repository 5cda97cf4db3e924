/**
 * The follower's side of log replication (Raft paper 5.3 and 7): handles appends, heartbeats and snapshots from the
 * current leader.
 */
import type { EntryId } from './entry.ts';
import { invariant } from './invariant.ts';
import type { Member } from './member.ts';
import { adoptSnapshot } from './membership.ts';
import type { AppendMessage, HeartbeatMessage, SnapshotMessage } from './message.ts';

/**
 * Thrown when the leader's log contradicts an entry that this member knows to be committed. That is possible only after
 * some member has forgotten a promise. This member must stop, because it may have the last copy of the entry.
 */
export class CommittedEntryConflict extends Error {
  override readonly name = 'CommittedEntryConflict';
}

export function handleAppend(member: Member, message: AppendMessage): void {
  const { log } = member;
  const { prevIndex, prevTerm, entries } = message;
  defendCommitted(member, { index: prevIndex, term: prevTerm });
  // This append is delayed or duplicated. Committed entries always match the leader's log, so acknowledge up to the
  // commit index.
  if (prevIndex < log.committed) {
    for (const entry of entries) defendCommitted(member, entry);
    acknowledge(member, log.committed);
    return;
  }
  if (log.termAt(prevIndex) !== prevTerm) {
    reject(member, message);
    return;
  }
  log.merge(prevIndex, entries);
  const lastIndex = prevIndex + entries.length;
  // Commit only up to this message's last entry, because this member's log may continue with entries that the leader
  // does not have.
  log.commitTo(Math.min(message.commit, lastIndex));
  invariant(log.committed >= log.provenCommit, 'a leader appended a conf change before the one before was committed');
  acknowledge(member, lastIndex);
}

export function handleHeartbeat(member: Member, { commit, round }: HeartbeatMessage): void {
  member.log.commitTo(commit);
  const { id: from, leader: to, term } = member;
  member.messages.push({ type: 'heartbeatResponse', from, to, term, round });
}

/** Replaces the log with the snapshot, unless the log already holds everything that the snapshot covers. */
export function handleSnapshot(member: Member, { snapshot }: SnapshotMessage): void {
  const { log } = member;
  defendCommitted(member, snapshot);
  if (log.termAt(snapshot.index) === snapshot.term) log.commitTo(snapshot.index);
  if (snapshot.index > log.committed) {
    log.restore(snapshot);
    adoptSnapshot(member, snapshot);
    member.installing = snapshot;
  }
  acknowledge(member, log.committed);
}

/** Throws if an entry of the leader's log differs from this member's committed entry at the same index. */
function defendCommitted({ log }: Member, { index, term }: EntryId): void {
  if (index > log.committed) return;
  // Terms never decrease along a log, which gives a bound for the term of a compacted entry.
  if (index < log.compacted.index ? term <= log.compacted.term : term === log.termAt(index)) return;
  throw new CommittedEntryConflict(`the leader's entry ${index} of term ${term} contradicts a committed entry`);
}

/**
 * Queues an append response that acknowledges `index`, to be sent once the log is durable. It replaces an earlier
 * acknowledgement that is still queued.
 */
function acknowledge(member: Member, index: number): void {
  const { id: from, leader: to, term, held } = member;
  const waiting = held.at(-1);
  let highest = index;
  if (waiting?.type === 'appendResponse') {
    highest = Math.max(index, waiting.index);
    held.pop();
  }
  held.push({ type: 'appendResponse', from, to, term, index: highest, rejected: false, hintIndex: 0, hintTerm: 0 });
}

function reject(member: Member, { prevIndex, prevTerm }: AppendMessage): void {
  const { id: from, leader: to, term, log } = member;
  const hintIndex = log.lastIndexWithin({ index: prevIndex, term: prevTerm });
  const hintTerm = log.termAt(hintIndex) ?? 0;
  member.messages.push({
    type: 'appendResponse',
    from,
    to,
    term,
    index: prevIndex,
    rejected: true,
    hintIndex,
    hintTerm,
  });
}
