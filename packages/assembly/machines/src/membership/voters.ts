/**
 * Contains the pure functions that decide when store members in a cluster of machines are promoted to voters, and when
 * they may be removed.
 */
import type { Member } from '@flotilla/store-client';

/**
 * The voter counts that promotions aim for. They are odd, because an even number of voters tolerates no more failures
 * than one voter fewer, and adds a machine that can fail.
 */
const voterCounts = [5, 3];

export const votingMembers = (members: readonly Member[]): readonly Member[] =>
  members.filter(({ isLearner }) => !isLearner);

/**
 * Returns the learners to promote now, so that the store reaches 3 or 5 voters. For example, with one voter, a single
 * candidate stays a learner, and both candidates are promoted once there is a second one.
 * @param candidates the learners that have completed their join and are responding
 */
export function promotionsDue(members: readonly Member[], candidates: readonly Member[]): readonly Member[] {
  const voters = votingMembers(members).length;
  const target = voterCounts.find((count) => count <= voters + candidates.length) ?? 0;
  return candidates.slice(0, Math.max(0, target - voters));
}

/**
 * Returns the reason why a member must not be removed, or undefined if the removal is safe. A responding voter may be
 * removed only if all remaining voters respond. An unresponsive voter contributes nothing to the quorum, so it may be
 * removed if a majority of the remaining voters respond.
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

/**
 * Returns a sentence for the user, without a final period, that states how many server failures the store tolerates.
 */
export function faultTolerance(members: readonly Pick<Member, 'isLearner'>[]): string {
  const voters = members.filter(({ isLearner }) => !isLearner).length;
  const [learners, failures] = [members.length - voters, Math.floor((voters - 1) / 2)];
  const count = (n: number, noun: string): string => `${n} ${noun}${n === 1 ? '' : 's'}`;
  const store = `the store has ${count(voters, 'voter')}${learners > 0 ? ` and ${count(learners, 'learner')}` : ''}`;
  if (failures > 0) return `${store}, and tolerates the failure of ${count(failures, 'server')}`;
  return `${store}, and tolerates no failure until there are three servers`;
}
