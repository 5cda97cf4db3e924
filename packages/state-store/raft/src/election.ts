/**
 * Elections (paper section 5.2, 5.4.1; thesis 9.6 for pre-vote). A candidate asks for votes only once its own vote and
 * term are durable, and counts itself at the same moment: a candidate that forgets a campaign in a crash must not be
 * elected by the late answers to it with a log that is shorter now. A pre-vote promises nothing, so neither side of it
 * waits for a disk.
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
 * Only a voter campaigns, and only under the newest configuration that it knows to be committed: a quorum of an older
 * configuration might share no member with a quorum of a leader that is two changes ahead.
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
  // The candidate's vote requests have not been sent yet. A new campaign would only lose the votes that they will
  // bring.
  if (member.role === 'candidate' && !member.votes.has(member.id)) return;
  if (member.limits.preVote) startPreVote(member);
  else startElection(member, { transfer: false });
}

/** Raises the term, votes for itself and asks for the others' votes. */
export function startElection(member: Member, { transfer }: { transfer: boolean }): void {
  invariant(member.role !== 'leader', 'a leader never campaigns');
  resetRole(member, { term: member.term + 1 });
  member.role = 'candidate';
  member.vote = member.id;
  askForVotes(member, { type: 'vote', term: member.term, transfer });
}

/** This candidate's own vote became durable. */
export function ownVoteSynced(member: Member): void {
  recordVote(member, { from: member.id, granted: true });
}

/**
 * Whether `checkQuorum` is on and this member has recently heard from a leader. It then refuses votes and pre-votes, so
 * a working leader stays.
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
    // A grant carries the requested term. A rejection carries our term, so that a candidate that is behind catches up.
    member.messages.push({ ...answer, type: 'preVoteResponse', term: granted ? message.term : member.term });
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

export function handleVoteResponse(member: Member, { type, from, granted, committed }: VoteResponse): void {
  const awaited = type === 'preVoteResponse' ? 'preCandidate' : 'candidate';
  if (!granted && committed !== undefined) learnCommitted(member, committed);
  if (member.role !== awaited) return;
  recordVote(member, { from, granted });
  // A new leader finds the commit index itself; a member that still campaigns takes it from the answer.
  if (granted && committed !== undefined && member.role === awaited) learnCommitted(member, committed);
}

/** Returns the last committed entry, which a request for a vote and its answer carry. */
function lastCommitted({ log }: Member): Pick<VoteResponse, 'committed'> {
  const { committed: index } = log;
  const term = log.termAt(index);
  return index > 0 && term !== undefined ? { committed: { index, term } } : {};
}

/**
 * Takes the commit index from a vote message. Without this, a membership change could leave nobody to elect. Member 2
 * leads 1 and 2, removes itself, applies that, and crashes before 1 knows that it is committed. Member 1 goes on asking
 * 2 for its vote, 2 refuses because its log is longer, and does not campaign because it is no voter any more. What 1
 * learns from the rejection makes it the only voter.
 *
 * A granted vote carries the index too. Members 1, 2 and 3 have begun, and voters 4 and 5 have not; 1 leads, removes
 * itself and is gone when 3 has applied that, and 2 has it in its log. Neither finds three votes, and 4 and 5 can't
 * begin as long as 2 and 3 tell them of different members. What 2 learns from the vote of 3 is all that was missing.
 *
 * A vote request carries it as well. Member 1 leads alone, promotes 2, applies that, and then loses power with entries
 * that 2 has already. Member 2 loses no more than its knowledge of the commit: its log is the longer one, so it refuses
 * 1, and does not campaign as long as it knows itself as a learner.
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
