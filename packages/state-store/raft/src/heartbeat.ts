/** Sends the leader's heartbeats, which maintain its leadership and confirm ReadIndex rounds. */
import type { Member } from './member.ts';

/**
 * Sends a heartbeat to every other member, with the number of the newest ReadIndex round (a batch of reads that the
 * heartbeat responses confirm).
 */
export function broadcastHeartbeat(member: Member): void {
  const { id: from, term, round, log } = member;
  for (const [to, peer] of member.progress) {
    if (to === from) continue;
    // Cap the commit index at the follower's match index. Beyond it, the follower may hold conflicting entries that it
    // must not commit.
    const commit = Math.min(peer.match, log.committed);
    member.messages.push({ type: 'heartbeat', from, to, term, commit, round });
  }
}
