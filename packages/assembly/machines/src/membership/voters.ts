/** The rules by which the store's voters grow and shrink on machines. Pure. */
import type { Member } from '@flotilla/etcd-client';

/** An even number of voters tolerates no more failures than one voter less, and has one more machine that can fail. */
const voterCounts = [5, 3];

export const votingMembers = (members: readonly Member[]): readonly Member[] =>
  members.filter(({ isLearner }) => !isLearner);

/**
 * Returns the learners to promote now, so that the voters reach 3 or 5. With one voter, a single candidate stays a
 * learner; a second one gets both promoted.
 * @param candidates learners that have completed their join and answer
 */
export function promotionsDue(members: readonly Member[], candidates: readonly Member[]): readonly Member[] {
  const voters = votingMembers(members).length;
  const target = voterCounts.find((count) => count <= voters + candidates.length) ?? 0;
  return candidates.slice(0, Math.max(0, target - voters));
}

/**
 * Says why a member must not be removed; undefined if it may be. A voter that answers may go only if all the remaining
 * ones answer. One that is silent counts for nothing, so a majority of the remaining ones is enough.
 */
export function removalProblem(
  member: Member,
  { members, answering }: { readonly members: readonly Member[]; readonly answering: readonly Member[] },
): string | undefined {
  if (member.isLearner) return undefined;
  const remaining = votingMembers(members).filter((voter) => voter !== member);
  if (remaining.length === 0) return "it is the store's only voter, and no other server answers";
  const silent = remaining.filter((voter) => !answering.includes(voter));
  const isSafe = answering.includes(member) ? silent.length === 0 : 2 * silent.length < remaining.length;
  if (isSafe) return undefined;
  const names = silent.map(({ name }) => name).join(', ');
  return `the store would depend on ${names}, which ${silent.length === 1 ? 'does' : 'do'} not answer: bring back or remove the dead servers first`;
}

/** A sentence for the user, without a full stop. */
export function faultTolerance(members: readonly Pick<Member, 'isLearner'>[]): string {
  const voters = members.filter(({ isLearner }) => !isLearner).length;
  const [learners, failures] = [members.length - voters, Math.floor((voters - 1) / 2)];
  const count = (n: number, noun: string): string => `${n} ${noun}${n === 1 ? '' : 's'}`;
  const store = `the store has ${count(voters, 'voter')}${learners > 0 ? ` and ${count(learners, 'learner')}` : ''}`;
  if (failures > 0) return `${store}, and tolerates the failure of ${count(failures, 'server')}`;
  return `${store}, and tolerates no failure until there are three servers`;
}
