/**
 * Changes the membership of the store in a cluster of machines. A server joins as a learner, and becomes a candidate
 * for promotion only after its join is complete, so a failed join can never break the quorum. A single lock in the
 * store serializes all membership changes.
 */
import {
  type Clock,
  OperatingError,
  errorCodeOf,
  errorMessageOf,
  shellWord,
  withAnySignal,
  retry,
  poll,
} from '@flotilla/base';
import type { StoreTlsFiles } from '@flotilla/cluster';
import { type EtcdClient, type Member, prefixRange, tryLock } from '@flotilla/store-client';
import { openMemberStatuses } from './member-statuses.ts';
import { promotionsDue, removalProblem, votingMembers } from './voters.ts';

export interface StoreAdmin {
  readonly etcd: EtcdClient;
  /** The TLS files for direct connections to members that are not among the endpoints of the `etcd` client. */
  readonly tls: StoreTlsFiles | undefined;
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

/** The store, for the holder of the membership lock. Its `signal` is aborted when the lock is lost. */
export interface LockedStore extends StoreAdmin {
  /**
   * Raft's membership calls can't be fenced, so each one is preceded by this check.
   * @throws OperatingError `MEMBERS_LOCK_LOST` if the lock is no longer held
   */
  checkLock(): Promise<void>;
}

export interface OwnMember {
  readonly name: string;
  readonly peerUrl: string;
}

const lockKey = '/flotilla/members/lock';
const lockTtlSeconds = 15;
const lockPollMs = 100;
/** The store refuses to remove a voter until the others have been connected for 5 s, so a refusal is retried. */
const removalAttempts = 21;
const candidatePrefix = '/flotilla/members/candidates/';
const candidateKey = ({ id }: Member): string => candidatePrefix + id.toString(16);

export function listMembers({ etcd, signal }: StoreAdmin): Promise<readonly Member[]> {
  return etcd.cluster.memberList({ linearizable: true, signal });
}

/**
 * Acquires the membership lock, and holds it while `work` runs. If the holder is killed, the lock expires with its
 * lease.
 * @throws OperatingError `MEMBERS_LOCK_LOST` if the lock is lost before `work` has made its changes
 */
export async function withMembersLock<T>(store: StoreAdmin, work: (locked: LockedStore) => Promise<T>): Promise<T> {
  const take = () => tryLock(store.etcd, { key: lockKey, ttlSeconds: lockTtlSeconds, signal: store.signal });
  const lock = await poll(take, { clock: store.clock, interval: lockPollMs, wakeSignals: [store.signal] });
  const { lost, isHeld, release } = lock;
  const checkLock = async (): Promise<void> => {
    if (!(await isHeld())) throw lockLostError();
  };
  try {
    return await withAnySignal([store.signal, lost], (signal) => work({ ...store, signal, checkLock }));
  } catch (cause) {
    throw lost.aborted && !store.signal.aborted ? lockLostError(cause) : cause;
  } finally {
    await release();
  }
}

function lockLostError(cause?: unknown): OperatingError {
  const text = "stopped changing the store's members, because the membership lock has expired: try again";
  return new OperatingError('MEMBERS_LOCK_LOST', text, { cause });
}

/**
 * Adds a learner to the store, replacing any learner from an earlier attempt. The caller must hold the membership lock
 * until the learner has started, because the learner refuses to start if the member list changes in between. Any
 * learner that has not started is therefore a leftover from a killed join, and is removed.
 * @returns the `--initial-cluster` value for the new learner
 * @throws OperatingError `MEMBER_EXISTS` if another member has the same name or peer URL
 */
export async function addLearner(store: LockedStore, { name, peerUrl }: OwnMember): Promise<string> {
  const members = await listMembers(store);
  const leftovers = members.filter((member) => member.isLearner && (member.name === '' || member.name === name));
  const others = members.filter((member) => !leftovers.includes(member));
  const clash = others.find((member) => member.name === name || member.peerUrls.includes(peerUrl));
  if (clash) {
    const text = `the store still has the member ${clash.name} at ${clash.peerUrls.join()}: if that machine is gone, run \`flotilla node remove ${shellWord(clash.name)}\` on a server`;
    throw new OperatingError('MEMBER_EXISTS', text);
  }
  for (const leftover of leftovers) await dropMember(store, leftover);
  await store.checkLock();
  await store.etcd.cluster.memberAdd({ peerUrls: [peerUrl], isLearner: true }, { signal: store.signal });
  const peers = others.flatMap((member) => member.peerUrls.map((url) => `${member.name}=${url}`));
  return [...peers, `${name}=${peerUrl}`].join(',');
}

/** Undoes `addLearner`, whether or not the learner has started. */
export async function removeLearner(store: StoreAdmin, { name, peerUrl }: OwnMember): Promise<void> {
  const isOwn = (member: Member): boolean =>
    member.isLearner && [name, ''].includes(member.name) && member.peerUrls.includes(peerUrl);
  if (!(await listMembers(store)).some(isOwn)) return;
  await withMembersLock(store, async (locked) => {
    for (const member of (await listMembers(locked)).filter(isOwn)) await dropMember(locked, member);
  });
}

export async function markCandidate({ etcd, signal }: StoreAdmin, learner: Member): Promise<void> {
  await etcd.kv.put({ key: candidateKey(learner) }, { signal });
}

/** Returns the learners that `promoteLearners` would promote now. */
export async function learnersDue(store: StoreAdmin, members: readonly Member[]): Promise<readonly Member[]> {
  const learners = members.filter(({ isLearner }) => isLearner);
  // This cheap check avoids querying the members in the common case that there are too few learners for a promotion.
  if (promotionsDue(members, learners).length === 0) return [];
  return promotionsDue(members, await answeringAmong(store, await candidatesAmong(store, learners)));
}

export function promoteLearners(store: StoreAdmin): Promise<void> {
  return withMembersLock(store, async (locked) => {
    for (const learner of await learnersDue(locked, await listMembers(locked))) await promote(locked, learner);
  });
}

/**
 * Checks that the named store member can be removed safely, without removing it.
 * @throws OperatingError `REMOVAL_UNSAFE` in the same cases as `removeMember`
 */
export async function checkRemoval(store: StoreAdmin, name: string): Promise<void> {
  await planRemoval(store, name);
}

/**
 * Removes the named store member, if it exists. If it is the only voter, a learner is promoted first to take over.
 * @returns true if the member existed
 * @throws OperatingError `REMOVAL_UNSAFE` if the removal would endanger the quorum
 */
export function removeMember(store: StoreAdmin, name: string): Promise<boolean> {
  return withMembersLock(store, async (locked) => {
    const { member, heir } = await planRemoval(locked, name);
    if (heir) await promote(locked, heir);
    if (member) await dropMember(locked, member);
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

async function promote({ etcd, signal, checkLock }: LockedStore, learner: Member): Promise<void> {
  await checkLock();
  await etcd.cluster.memberPromote(learner.id, { signal });
  await etcd.kv.deleteRange({ key: candidateKey(learner) }, { signal });
}

// oxlint-disable-next-line mechanisms/no-error-text -- etcd gives this refusal no code of its own
const isUnhealthy = (error: unknown): boolean => errorMessageOf(error).includes('etcdserver: unhealthy cluster');

function dropMember(store: LockedStore, member: Member): Promise<void> {
  const { clock, signal } = store;
  const options = { clock, signal, backoff: 500, maxAttempts: removalAttempts, retries: isUnhealthy };
  return retry((attempt) => tryToDrop(store, member, attempt === removalAttempts), options);
}

async function tryToDrop({ etcd, signal, checkLock }: LockedStore, member: Member, isLast: boolean): Promise<void> {
  await etcd.kv.deleteRange({ key: candidateKey(member) }, { signal });
  await checkLock();
  try {
    await etcd.cluster.memberRemove(member.id, { signal });
  } catch (error) {
    if (errorCodeOf(error) === 'ETCD_MEMBER_NOT_FOUND') return;
    if (!isLast && isUnhealthy(error)) throw error;
    // A member that removes itself may shut down before it responds, so the member list decides whether the removal
    // succeeded.
    const members = await etcd.cluster.memberList({ linearizable: true, signal });
    if (members.some(({ id }) => id === member.id)) throw error;
  }
}

async function candidatesAmong({ etcd, signal }: StoreAdmin, members: readonly Member[]): Promise<readonly Member[]> {
  const { kvs } = await etcd.kv.range(prefixRange(candidatePrefix), { signal });
  const keys = new Set(kvs.map(({ key }) => Buffer.from(key).toString()));
  return members.filter((member) => member.isLearner && keys.has(candidateKey(member)));
}

/** Returns the members that respond to a status request and report that they have a leader. */
async function answeringAmong(store: StoreAdmin, members: readonly Member[]): Promise<readonly Member[]> {
  const asking = openMemberStatuses(store.tls);
  const statuses = await asking.ask(members, store.signal).finally(() => asking.close());
  return members.filter((_, i) => (statuses[i]?.leader ?? 0n) !== 0n);
}
