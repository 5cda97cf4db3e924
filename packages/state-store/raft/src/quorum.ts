/**
 * Quorum arithmetic: computes the index or the election result on which a majority of the voters agrees. A joint
 * configuration needs a majority of each of its two halves, the old voters and the new voters. Learners never count,
 * and an empty half agrees to every index and every vote.
 *
 * A leader computes the quorum index on every acknowledgement, so that computation allocates nothing.
 */
import type { Config, NodeId } from './entry.ts';

type VoteResult = 'won' | 'lost' | 'pending';

/**
 * A configuration's two sets of voters: the current voters and, in a joint configuration, the outgoing ones. A `Voter`
 * is an id, or the leader's `Progress` of that member.
 */
export interface VoterSets<Voter> {
  readonly voters: readonly Voter[];
  /** The voters from before the change in a joint configuration. Empty otherwise. */
  readonly votersOutgoing: readonly Voter[];
}

/**
 * Returns the highest index that a quorum has reached. `indexOf` returns one voter's index. It must not call this
 * function, which uses a shared buffer.
 */
export function quorumIndex<Voter>(halves: VoterSets<Voter>, indexOf: (voter: Voter) => number): number {
  const incoming = majorityIndex(halves.voters, indexOf);
  if (halves.votersOutgoing.length === 0) return incoming;
  return Math.min(incoming, majorityIndex(halves.votersOutgoing, indexOf));
}

/**
 * Returns whether an election is won, lost or pending. `voteOf` returns a voter's response, or `undefined` if it has
 * not responded yet.
 */
export function voteResult(halves: VoterSets<NodeId>, voteOf: (id: NodeId) => boolean | undefined): VoteResult {
  const incoming = majorityVote(halves.voters, voteOf);
  const outgoing = majorityVote(halves.votersOutgoing, voteOf);
  if (incoming === outgoing) return incoming;
  if (incoming === 'lost' || outgoing === 'lost') return 'lost';
  return 'pending';
}

/** Returns true if `id` is a voter, in either half of a joint configuration. */
export function isVoter(config: Config, id: NodeId): boolean {
  return config.voters.includes(id) || config.votersOutgoing.includes(id);
}

/** Returns the ids of all members, each once: the current and outgoing voters, and then the learners. */
export function allMemberIds(config: Config): NodeId[] {
  return [...new Set([...config.voters, ...config.votersOutgoing, ...config.learners])];
}

/** A reusable buffer for sorting the log indexes that a set of voters has reached. It grows to fit the largest set. */
let descending = new Float64Array(8);

/**
 * Returns the highest index that a majority of `voters` has reached. Example: for voters at 3, 7 and 5, the result is
 * 5.
 */
function majorityIndex<Voter>(voters: readonly Voter[], indexOf: (voter: Voter) => number): number {
  const count = voters.length;
  if (count === 0) return Number.MAX_SAFE_INTEGER;
  if (count > descending.length) descending = new Float64Array(count);
  for (let i = 0; i < count; i++) {
    const index = indexOf(voters[i] as Voter);
    let at = i;
    for (; at > 0 && (descending[at - 1] as number) < index; at--) descending[at] = descending[at - 1] as number;
    descending[at] = index;
  }
  return descending[majority(count) - 1] as number;
}

function majorityVote(voters: readonly NodeId[], voteOf: (id: NodeId) => boolean | undefined): VoteResult {
  if (voters.length === 0) return 'won';
  let granted = 0;
  let rejected = 0;
  for (const voter of voters) {
    const vote = voteOf(voter);
    if (vote === true) granted++;
    if (vote === false) rejected++;
  }
  const needed = majority(voters.length);
  if (granted >= needed) return 'won';
  return voters.length - rejected < needed ? 'lost' : 'pending';
}

function majority(count: number): number {
  return Math.floor(count / 2) + 1;
}
