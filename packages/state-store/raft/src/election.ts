/**
 * Implements leader election (Raft paper 5.2 and 5.4.1; thesis 9.6 for pre-vote). A candidate sends its vote requests,
 * and counts its own vote, only once its term and vote are durable. Otherwise a candidate could forget a campaign in a
 * crash, and then be elected by late responses to that campaign although its log is now shorter. A pre-vote promises
 * nothing, so neither its request nor its response waits for the disk.
 */
import type { EntryId, NodeId } from './entry.ts';
import { noNode } from './entry.ts';
import { invariant } from './invariant.ts';
import type { Member } from './member.ts';
import { becomeFollower, configIndex, resetRole, trackMembers } from './member.ts';
import type { VoteMessage, VoteResponse } from './message.ts';
import { isVoter, allMemberIds, voteResult } from './quorum.ts';
import { appendNoop } from './replication.ts';

/**
 * Returns true if this member may campaign: it must be a voter, and must have applied every conf change that it knows
 * to be committed. A quorum of an older configuration might not overlap with the quorum of a leader that is two changes
 * ahead.
 */
export function mayCampaign(member: Member): boolean {
  const { role, config, id, log } = member;
  if (role === 'leader' || !isVoter(config, id)) return false;
  const next = log.confChangeAfter(configIndex(member));
  return next === undefined || next > log.committed;
}

/** Starts a campaign, with a pre-vote first if `preVote` is on. */
export function campaign(member: Member): void {
  if (!mayCampaign(member)) return;
  // This candidate's vote is not durable yet, so its vote requests have not been sent. Starting a new campaign now
  // would only discard the votes that those requests will bring.
  if (member.role === 'candidate' && !member.votes.has(member.id)) return;
  if (member.limits.preVote || member.preVoteTerm === member.term) startPreVote(member);
  else startElection(member, { transfer: false });
}

/** Makes this member a candidate: increments the term, votes for itself, and requests the other voters' votes. */
export function startElection(member: Member, { transfer }: { transfer: boolean }): void {
  invariant(member.role !== 'leader', 'a leader never campaigns');
  resetRole(member, { term: member.term + 1 });
  member.role = 'candidate';
  member.vote = member.id;
  askForVotes(member, { type: 'vote', term: member.term, transfer });
}

/** Counts the candidate's own vote. Called when that vote has become durable. */
export function ownVoteSynced(member: Member): void {
  recordVote(member, { from: member.id, granted: true });
}

/**
 * Returns true if `checkQuorum` is on and this member has heard from a leader within the election timeout. The member
 * then refuses votes and pre-votes, so that a working leader is not disrupted.
 */
export function hearsLeader(member: Member): boolean {
  const { checkQuorum, electionTimeoutTicks } = member.limits;
  return checkQuorum && member.leader !== noNode && member.electionElapsed < electionTimeoutTicks;
}

export function handleVoteRequest(member: Member, message: VoteMessage): void {
  const { lastIndex, lastTerm, from, committed } = message;
  if (committed !== undefined) learnCommitted(member, committed);
  const complete = member.log.isUpToDate({ index: lastIndex, term: lastTerm });
  const granted = complete && mayVoteFor(member, message);
  const answer = { from: member.id, to: from, granted, ...lastCommitted(member) };
  if (message.type === 'preVote') {
    // A granted pre-vote carries the requested term. A rejection carries this member's term, so that a candidate with a
    // stale term catches up.
    member.messages.push({ ...answer, type: 'preVoteResponse', term: granted ? message.term : member.term });
    // Two members whose pre-vote requests cross would both become candidates, and split the votes.
    const givesWay = granted && member.role === 'preCandidate' && from < member.id;
    if (givesWay) becomeFollower(member, { term: member.term, leader: noNode });
    return;
  }
  const response = { ...answer, type: 'voteResponse', term: member.term } as const;
  if (!granted) {
    member.messages.push(response);
    return;
  }
  member.vote = from;
  member.electionElapsed = 0;
  member.held.push(response);
}

/**
 * Lets a candidate from an earlier term catch up, if this member may have missed that the candidate became a voter. Such
 * a candidate gets no vote requests from this member, and so would never learn the term. Without pre-vote, this member's
 * failed campaigns would also keep raising that term, although only the candidate may be able to win.
 */
export function waitForUnknownCandidate(member: Member, { from, lastIndex, lastTerm }: VoteMessage): void {
  if (isVoter(member.config, from) || !member.log.isUpToDate({ index: lastIndex, term: lastTerm })) return;
  member.preVoteTerm = member.term;
  member.messages.push({ type: 'voteResponse', from: member.id, to: from, term: member.term, granted: false });
}

export function handleVoteResponse(member: Member, { type, from, granted, committed }: VoteResponse): void {
  const awaited = type === 'preVoteResponse' ? 'preCandidate' : 'candidate';
  if (!granted && committed !== undefined) learnCommitted(member, committed);
  if (member.role !== awaited) return;
  recordVote(member, { from, granted });
  // Take the commit index from a granted vote only if this member is still campaigning. A new leader determines the
  // commit index itself.
  if (granted && committed !== undefined && member.role === awaited) learnCommitted(member, committed);
}

/** Returns the id of the last committed entry, which is included in vote requests and vote responses. */
function lastCommitted({ log }: Member): Pick<VoteResponse, 'committed'> {
  const { committed: index } = log;
  const term = log.termAt(index);
  return index > 0 && term !== undefined ? { committed: { index, term } } : {};
}

/**
 * Advances the commit index from the one in a vote message. Without this, a membership change could leave a cluster
 * unable to elect a leader. Each of the three message kinds is needed:
 *
 * A rejected vote. Member 2 leads members 1 and 2, removes itself, applies the removal, and crashes before 1 learns
 * that it is committed. Member 1 keeps requesting 2's vote. Member 2 rejects it because its own log is longer, and does
 * not campaign because it is no longer a voter. The commit index in the rejection makes 1 the only voter.
 *
 * A granted vote. Members 1, 2 and 3 have started, and voters 4 and 5 have not. Member 1 leads, removes itself, and
 * exits when 3 has applied the removal and 2 only has it in its log. Neither 2 nor 3 can get three votes, and 4 and 5
 * cannot start while 2 and 3 report different memberships. The commit index in 3's vote lets 2 apply the removal, which
 * ends the deadlock.
 *
 * A vote request. Member 1 leads alone, promotes 2, applies the promotion, and then, in a power failure, loses entries
 * that 2 already has. Member 2 loses only its knowledge of the commit. Its log is longer, so it rejects 1, and it does
 * not campaign while it still considers itself a learner. The commit index in 1's request tells 2 that it is a voter.
 */
function learnCommitted(member: Member, { index, term }: EntryId): void {
  const { log, role } = member;
  if (role === 'leader' || log.termAt(index) !== term) return;
  log.commitTo(index);
  const campaigning = role === 'candidate' || role === 'preCandidate';
  if (campaigning && !mayCampaign(member)) becomeFollower(member, { term: member.term, leader: noNode });
}

function startPreVote(member: Member): void {
  resetRole(member, { term: member.term });
  member.role = 'preCandidate';
  askForVotes(member, { type: 'preVote', term: member.term + 1, transfer: false });
  recordVote(member, { from: member.id, granted: true });
}

function askForVotes(member: Member, { type, term, transfer }: Pick<VoteMessage, 'type' | 'term' | 'transfer'>): void {
  const outbox = type === 'vote' ? member.held : member.messages;
  const { lastIndex, lastTerm } = member.log;
  const beside = lastCommitted(member);
  for (const to of allMemberIds(member.config)) {
    if (to === member.id || !isVoter(member.config, to)) continue;
    outbox.push({ type, term, transfer, from: member.id, to, lastIndex, lastTerm, ...beside });
  }
}

function mayVoteFor(member: Member, { type, from, term }: VoteMessage): boolean {
  if (member.vote === from) return true;
  if (member.vote === noNode && member.leader === noNode) return true;
  return type === 'preVote' && term > member.term;
}

function recordVote(member: Member, { from, granted }: { from: NodeId; granted: boolean }): void {
  if (!member.votes.has(from)) member.votes.set(from, granted);
  const result = voteResult(member.config, (id) => member.votes.get(id));
  if (result === 'pending') return;
  if (result === 'lost') becomeFollower(member, { term: member.term, leader: noNode });
  else if (member.role === 'preCandidate') startElection(member, { transfer: false });
  else becomeLeader(member);
}

function becomeLeader(member: Member): void {
  const { log } = member;
  invariant(member.role === 'candidate' && member.vote === member.id, 'only a candidate is elected');
  invariant(log.synced === log.lastIndex, 'a candidate whose vote is durable has synced its log');
  resetRole(member, { term: member.term });
  member.role = 'leader';
  member.leader = member.id;
  trackMembers(member, { recentActive: false });
  const own = member.progress.get(member.id);
  invariant(own !== undefined, 'a leader is a member');
  own.becomeReplicate();
  own.accepted(log.synced);
  own.recentActive = true;
  member.uncommittedBytes = log.bytesOf({ from: log.committed + 1, to: log.lastIndex + 1 });
  appendNoop(member);
}
