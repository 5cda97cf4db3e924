/**
 * Handles a tick of logical time. A follower campaigns when its election timeout passes. A leader sends heartbeats, and
 * checks that a quorum still responds and that it is still a voter itself.
 */
import { campaign, mayCampaign } from './election.ts';
import { noNode } from './entry.ts';
import { broadcastHeartbeat } from './heartbeat.ts';
import type { Member } from './member.ts';
import { becomeFollower, quorumActive } from './member.ts';
import { isVoter } from './quorum.ts';

export function tick(member: Member): void {
  if (member.role === 'leader') tickLeader(member);
  else tickFollower(member);
}

function tickFollower(member: Member): void {
  member.electionElapsed++;
  // A member that may not campaign still counts ticks. Another candidate may need its vote, and it grants votes only
  // after an election timeout without a leader.
  if (member.electionElapsed < member.electionTimeout || !mayCampaign(member)) return;
  member.electionElapsed = 0;
  campaign(member);
}

function tickLeader(member: Member): void {
  member.electionElapsed++;
  if (member.electionElapsed >= member.limits.electionTimeoutTicks) {
    member.electionElapsed = 0;
    member.transferee = noNode;
    if (!isVoter(member.config, member.id)) return becomeFollower(member, { term: member.term, leader: noNode });
    if (member.limits.checkQuorum && !checkQuorum(member)) return;
  }
  tickHeartbeat(member);
}

export function tickHeartbeat(member: Member): void {
  if (member.role !== 'leader') return;
  member.heartbeatElapsed++;
  if (member.heartbeatElapsed < member.limits.heartbeatTimeoutTicks) return;
  member.heartbeatElapsed = 0;
  for (const peer of member.progress.values()) peer.heartbeatTick();
  broadcastHeartbeat(member);
}

/**
 * Makes the leader step down if a quorum has not responded for an election timeout (Raft thesis 6.2). Returns true if
 * it is still the leader.
 */
function checkQuorum(member: Member): boolean {
  if (!quorumActive(member)) {
    becomeFollower(member, { term: member.term, leader: noNode });
    return false;
  }
  for (const [id, peer] of member.progress) peer.recentActive = id === member.id;
  return true;
}
