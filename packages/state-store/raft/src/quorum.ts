/**
 * Quorum arithmetic: what a majority of the voters agrees on, and in a joint configuration a majority of each half.
 * Learners never count. An empty half agrees to every index and every vote.
 *
 * A leader computes the quorum index at every acknowledgement: nothing is allocated for it.
 */
import type { Config, NodeId } from './entry.ts';

export type VoteResult = 'won' | 'lost' | 'pending';

/** The two halves of a configuration's voters. A `Voter` is an id, or the leader's `Progress` of that member. */
export interface Halves<Voter> {
  readonly voters: readonly Voter[];
  /** Empty outside a joint configuration. */
  readonly votersOutgoing: readonly Voter[];
}

/**
 * Returns the highest index that a quorum has reached. `indexOf` gives one voter's index, and must not call this
 * function.
 */
export function quorumIndex<Voter>(halves: Halves<Voter>, indexOf: (voter: Voter) => number): number {
  const incoming = majorityIndex(halves.voters, indexOf);
  if (halves.votersOutgoing.length === 0) return incoming;
  return Math.min(incoming, majorityIndex(halves.votersOutgoing, indexOf));
}

/** The state of an election, given each voter's response so far (`undefined`: none yet). */
export function voteResult(halves: Halves<NodeId>, voteOf: (id: NodeId) => boolean | undefined): VoteResult {
  const incoming = majorityVote(halves.voters, voteOf);
  const outgoing = majorityVote(halves.votersOutgoing, voteOf);
  if (incoming === outgoing) return incoming;
  if (incoming === 'lost' || outgoing === 'lost') return 'lost';
  return 'pending';
}

/** Whether `id` has a vote in either half. */
export function isVoter(config: Config, id: NodeId): boolean {
  return config.voters.includes(id) || config.votersOutgoing.includes(id);
}

/** All members, each once: voters of both halves, then learners. */
export function allMemberIds(config: Config): NodeId[] {
  return [...new Set([...config.voters, ...config.votersOutgoing, ...config.learners])];
}

/** The buffer in which the indexes of one half are sorted. It grows to the size of the largest half. */
let descending = new Float64Array(8);

/** Example: voters at 3, 7 and 5 have 5 on a majority, the one in the middle. */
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
