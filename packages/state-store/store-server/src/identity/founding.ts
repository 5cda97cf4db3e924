/**
 * Founds a cluster: a majority of its initial members agrees on one history before Raft begins. This is single-decree
 * Paxos (Lamport, "Paxos Made Simple"), in which each member reads the promises and acceptances of the others from
 * their introductions. Ballot b belongs to the initial member at position b modulo their number. Everyone begins with
 * a promise for ballot 0, so the first phase usually needs no write.
 *
 * Members that lose their disks can choose a second history. That is harmless, because two histories never mix.
 */
import type { Randomness } from '@flotilla/base';
import { type History, type Identity, type Introduction, randomId } from './identity.ts';

type IsMajority = (count: number) => boolean;

/**
 * Returns this member's identity after its next step in the founding, or the same object if it has to wait.
 * @param peers the reachable members that may found the cluster, and have the same origin
 */
export function stepFounding(own: Introduction, peers: readonly Introduction[], randomness: Randomness): Identity {
  const ids = own.identity.firstMembers.map(({ id }) => id);
  const voters = peers.filter(({ id }) => ids.includes(id));
  const others = voters.map(({ identity }) => identity);
  const position = ids.indexOf(own.id);
  if (position < 0) return own.identity;
  const isMajority: IsMajority = (count) => 2 * count > ids.length;
  let next = others.reduce(follow, own.identity);
  if (!findChosen([next, ...others], isMajority) && isMajority(1 + others.length)) {
    const isFirst = voters.every(({ id }) => ids.indexOf(id) > position);
    const round = Math.floor(next.ballot / ids.length);
    if (next.ballot % ids.length === position && !isSplit([next, ...others]))
      next = propose(next, others, { isMajority, randomness });
    else if (isFirst) next = { ...next, ballot: (round + 1) * ids.length + position };
  }
  const history = findChosen([next, ...others], isMajority);
  return history?.founders.includes(next.incarnation) === true ? { ...next, history } : next;
}

/** Acts as an acceptor: accepts the other member's proposal unless a promise forbids it, and adopts a higher ballot. */
function follow(own: Identity, { ballot, proposal }: Identity): Identity {
  if (proposal && proposal.ballot >= own.ballot && proposal.ballot !== own.proposal?.ballot) {
    return { ...own, ballot, proposal };
  }
  return ballot > own.ballot ? { ...own, ballot } : own;
}

/** Once a majority has promised this member's ballot, proposes the history that they accepted last, or a new one. */
function propose(
  own: Identity,
  others: readonly Identity[],
  { isMajority, randomness }: { readonly isMajority: IsMajority; readonly randomness: Randomness },
): Identity {
  const { ballot, origin } = own;
  const promised = [own, ...others].filter((one) => one.ballot === ballot);
  if (own.proposal?.ballot === ballot || !isMajority(promised.length)) return own;
  const [last] = promised.flatMap(({ proposal }) => proposal ?? []).sort((a, b) => b.ballot - a.ballot);
  const founders = [own, ...others].map(({ incarnation }) => incarnation);
  return { ...own, proposal: { ballot, history: last?.history ?? { id: randomId(randomness), origin, founders } } };
}

/** Returns the history that a majority has accepted in one ballot. */
function findChosen(members: readonly Identity[], isMajority: IsMajority): History | undefined {
  const proposals = members.flatMap(({ proposal }) => proposal ?? []);
  return proposals.find(({ ballot, history }) =>
    isMajority(proposals.filter((one) => one.ballot === ballot && one.history.id === history.id).length),
  )?.history;
}

/** True if the highest ballot has two proposals, because its owner has lost its disk and used the ballot again. */
function isSplit(members: readonly Identity[]): boolean {
  const highest = Math.max(...members.map(({ ballot }) => ballot));
  return new Set(members.flatMap(({ proposal }) => (proposal?.ballot === highest ? proposal.history.id : []))).size > 1;
}
