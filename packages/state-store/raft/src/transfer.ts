/**
 * Implements leadership transfer (Raft thesis 3.10). The leader stops accepting proposals, lets the target catch up,
 * and tells it to campaign immediately. The target's vote requests are flagged, so that voters may grant them although
 * they are still in contact with the old leader. The leader aborts the transfer after an election timeout.
 */
import type { NodeId } from './entry.ts';
import { noNode } from './entry.ts';
import type { Member } from './member.ts';

/** Starts a leadership transfer to a voter. Passing the leader's own id cancels a transfer in progress. */
export function startTransfer(member: Member, to: NodeId): void {
  if (to === member.transferee) return;
  member.transferee = to === member.id ? noNode : to;
  member.electionElapsed = 0;
  finishTransferIfCaughtUp(member, { id: to, match: member.progress.get(to)?.match ?? 0 });
}

/**
 * Starts a transfer to the most up-to-date voter, for a leader that is no longer a voter itself (Raft thesis 4.2.2).
 * This spares the cluster an election timeout. The leader keeps leading meanwhile, does not count toward the quorum,
 * and steps down after an election timeout.
 */
export function handOver(member: Member): void {
  const matchOf = (id: NodeId): number => member.progress.get(id)?.match ?? 0;
  const [first = noNode, ...others] = member.config.voters;
  startTransfer(
    member,
    others.reduce((best, id) => (matchOf(id) > matchOf(best) ? id : best), first),
  );
}

/**
 * Sends `timeoutNow` to the transfer's target once it has the whole log. A later call sends it again if the target has
 * not campaigned.
 */
export function finishTransferIfCaughtUp(member: Member, { id, match }: { id: NodeId; match: number }): void {
  if (id !== member.transferee || match !== member.log.lastIndex) return;
  member.messages.push({ type: 'timeoutNow', from: member.id, to: id, term: member.term });
}
