/**
 * Changes the members of a store that runs on machines. A server joins as a learner, and becomes a candidate for promotion
 * only when its join is complete: a join that fails never costs a quorum. One lock in the store serializes all changes.
 */
import { type Clock, OperatingError, errorCodeOf, sleep } from '@flotilla/base';
import type { StoreTlsFiles } from '@flotilla/cluster';
import { type EtcdClient, type Member, prefixRange } from '@flotilla/etcd-client';
import { openMemberStatuses } from './member-statuses.ts';
import { promotionsDue, removalProblem, votingMembers } from './voters.ts';

export interface StoreAdmin {
  readonly etcd: EtcdClient;
  /** For connections to members that `etcd` does not know. */
  readonly tls: StoreTlsFiles | undefined;
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

export interface OwnMember {
  readonly name: string;
  readonly peerUrl: string;
}

const lockKey = '/flotilla/members/lock';
const lockTtlSeconds = 15;
const lockPollMs = 100;
const candidatePrefix = '/flotilla/members/candidates/';
const candidateKey = ({ id }: Member): string => candidatePrefix + id.toString(16);
const answerTimeoutMs = 3_000;

export function listMembers({ etcd, signal }: StoreAdmin): Promise<readonly Member[]> {
  return etcd.cluster.memberList({ linearizable: true, signal });
}

/** Waits for the lock, and holds it while `work` runs. That of a killed process expires. */
export async function withMembersLock<T>({ etcd, clock, signal }: StoreAdmin, work: () => Promise<T>): Promise<T> {
  const { id: lease, ttlSeconds } = await etcd.lease.grant({ ttlSeconds: lockTtlSeconds }, { signal });
  const keeper = etcd.lease.keepAlive(lease, { ttlSeconds });
  const take = {
    compare: [{ key: lockKey, target: 'createRevision', result: 'equal', operand: 0 }],
    success: [{ type: 'put', key: lockKey, lease }],
  } as const;
  try {
    while (!(await etcd.kv.txn(take, { signal })).succeeded) await sleep(clock, lockPollMs, signal);
    return await work();
  } finally {
    // A lease that can't be revoked expires, and the outcome of the work matters more.
    await Promise.allSettled([keeper.close(), etcd.lease.revoke(lease, { timeoutMs: answerTimeoutMs })]);
  }
}

/**
 * Adds a learner, in place of one from an earlier attempt. Hold the lock until it has started: it refuses to start if
 * the member list changes meanwhile. So a learner that has not started is left from a join that was killed.
 * @returns its `--initial-cluster`
 * @throws OperatingError `MEMBER_EXISTS`
 */
export async function addLearner(store: StoreAdmin, { name, peerUrl }: OwnMember): Promise<string> {
  const members = await listMembers(store);
  const leftovers = members.filter((member) => member.isLearner && (member.name === '' || member.name === name));
  const others = members.filter((member) => !leftovers.includes(member));
  const clash = others.find((member) => member.name === name || member.peerUrls.includes(peerUrl));
  if (clash) {
    const text = `the store still has the member ${clash.name} at ${clash.peerUrls.join()}: if that machine is gone, run \`flotilla node remove ${clash.name}\` on a server`;
    throw new OperatingError('MEMBER_EXISTS', text);
  }
  for (const leftover of leftovers) await dropMember(store, leftover);
  await store.etcd.cluster.memberAdd({ peerUrls: [peerUrl], isLearner: true }, { signal: store.signal });
  const peers = others.flatMap((member) => member.peerUrls.map((url) => `${member.name}=${url}`));
  return [...peers, `${name}=${peerUrl}`].join(',');
}

/** Undoes `addLearner`, whether or not the learner has started. */
export async function removeLearner(store: StoreAdmin, { name, peerUrl }: OwnMember): Promise<void> {
  const isOwn = (member: Member): boolean =>
    member.isLearner && [name, ''].includes(member.name) && member.peerUrls.includes(peerUrl);
  for (const member of (await listMembers(store)).filter(isOwn)) await dropMember(store, member);
}

export async function markCandidate({ etcd, signal }: StoreAdmin, learner: Member): Promise<void> {
  await etcd.kv.put({ key: candidateKey(learner) }, { signal });
}

/** The learners that `promoteLearners` would promote now. */
export async function learnersDue(store: StoreAdmin, members: readonly Member[]): Promise<readonly Member[]> {
  const learners = members.filter(({ isLearner }) => isLearner);
  // Most calls end here, without asking anybody.
  if (promotionsDue(members, learners).length === 0) return [];
  return promotionsDue(members, await answeringAmong(store, await candidatesAmong(store, learners)));
}

export function promoteLearners(store: StoreAdmin): Promise<void> {
  return withMembersLock(store, async () => {
    for (const learner of await learnersDue(store, await listMembers(store))) await promote(store, learner);
  });
}

/** @throws OperatingError `REMOVAL_UNSAFE` if `removeMember` would */
export async function checkRemoval(store: StoreAdmin, name: string): Promise<void> {
  await planRemoval(store, name);
}

/**
 * Removes the member of this name, if there is one. The only voter hands over to a learner first.
 * @returns whether there was one
 * @throws OperatingError `REMOVAL_UNSAFE`
 */
export function removeMember(store: StoreAdmin, name: string): Promise<boolean> {
  return withMembersLock(store, async () => {
    const { member, heir } = await planRemoval(store, name);
    if (heir) await promote(store, heir);
    if (member) await dropMember(store, member);
    return member !== undefined;
  });
}

async function planRemoval(store: StoreAdmin, name: string): Promise<{ member?: Member; heir?: Member }> {
  const members = await listMembers(store);
  const member = members.find((one) => one.name === name);
  if (!member) return {};
  const answering = await answeringAmong(store, members);
  const isOnlyVoter = votingMembers(members).every((voter) => voter === member);
  const [heir] = isOnlyVoter ? await candidatesAmong(store, answering) : [];
  if (heir) return { member, heir };
  const problem = removalProblem(member, { members, answering });
  if (problem !== undefined) throw new OperatingError('REMOVAL_UNSAFE', `${name} can't be removed: ${problem}`);
  return { member };
}

async function promote({ etcd, signal }: StoreAdmin, learner: Member): Promise<void> {
  await etcd.cluster.memberPromote(learner.id, { signal });
  await etcd.kv.deleteRange({ key: candidateKey(learner) }, { signal });
}

async function dropMember({ etcd, signal }: StoreAdmin, member: Member): Promise<void> {
  await etcd.kv.deleteRange({ key: candidateKey(member) }, { signal });
  try {
    await etcd.cluster.memberRemove(member.id, { signal });
  } catch (error) {
    if (errorCodeOf(error) === 'ETCD_MEMBER_NOT_FOUND') return;
    // A member that removes itself may stop before it answers.
    const members = await etcd.cluster.memberList({ linearizable: true, signal });
    if (members.some(({ id }) => id === member.id)) throw error;
  }
}

async function candidatesAmong({ etcd, signal }: StoreAdmin, members: readonly Member[]): Promise<readonly Member[]> {
  const { kvs } = await etcd.kv.range(prefixRange(candidatePrefix), { signal });
  const keys = new Set(kvs.map(({ key }) => Buffer.from(key).toString()));
  return members.filter((member) => member.isLearner && keys.has(candidateKey(member)));
}

/** The members that answer and know a leader. */
async function answeringAmong(store: StoreAdmin, members: readonly Member[]): Promise<readonly Member[]> {
  const asking = openMemberStatuses(store.tls);
  const statuses = await asking.ask(members, store.signal).finally(() => asking.close());
  return members.filter((_, i) => (statuses[i]?.leader ?? 0n) !== 0n);
}
