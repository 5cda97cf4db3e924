/**
 * Finds the process in a local cluster that is the current leader of the store, the schedulers or the controller
 * managers.
 */
import { type ElectionStatus, builtinElections } from '@flotilla/api';
import type { AdminClients, RunningProcess } from '@flotilla/cluster';
import type { ElectionReader } from '@flotilla/cluster/observe';

export const leaderRoles = ['store', 'scheduler', 'controllers'] as const;
export type LeaderRole = (typeof leaderRoles)[number];

/** The component kind for each leader role, as used in the catalog and in `RunningProcess.component`. */
export const componentKinds: Readonly<Record<LeaderRole, string>> = {
  store: 'store',
  scheduler: 'scheduler',
  controllers: 'controllers',
};

export interface Leader {
  /** The name of the leader's process. */
  readonly name: string;
  /** The leader's term. It changes with each election, even if the same process wins again. */
  readonly term: number;
}

export interface LeaderSearch {
  readonly admin: AdminClients;
  readonly elections: ElectionReader;
  readonly processes: readonly RunningProcess[];
  /** The name of a store member that is expected not to respond. It gets only a very short timeout. */
  readonly unresponsive?: string | undefined;
  readonly signal: AbortSignal;
}

/**
 * Returns the current leader for a role, or undefined if there is no working leader.
 * @throws OperatingError if no API server responds
 */
export async function findLeader(role: LeaderRole, search: LeaderSearch): Promise<Leader | undefined> {
  const names = search.processes.filter(({ component }) => component === componentKinds[role]).map(({ name }) => name);
  if (role === 'store') return await findStoreLeader(names, search);
  const election = findHeldElection(role, names, await search.elections.read(search.signal));
  return election?.state === 'leading' ? { name: election.holder, term: election.term } : undefined;
}

/**
 * Returns the leader election that one of a component's processes holds, if any. An unrelated Lease could have a holder
 * with the same name. So other elections are considered only if the component's default election is unused, as when a
 * scheduler's configuration renames it.
 * @param names the names of the component's processes
 */
export function findHeldElection(
  role: LeaderRole,
  names: readonly string[],
  elections: readonly ElectionStatus[],
): ElectionStatus | undefined {
  const usual = elections.find(
    ({ name, state, changes }) => name === builtinElections[role] && (state !== 'vacant' || changes.length > 0),
  );
  return (usual ? [usual] : elections).find(({ holder }) => names.includes(holder));
}

/**
 * Asks each store member for its status, and returns the leader of the newest term.
 * @param names the names of the members, in the same order as their endpoints
 */
async function findStoreLeader(
  names: readonly string[],
  { admin, unresponsive, signal }: LeaderSearch,
): Promise<Leader | undefined> {
  const ask = async (endpoint: string, index: number) => {
    const name = names[index] ?? '';
    // Query the unresponsive member too, with a short timeout, because it may have been restarted and reelected.
    const timeoutMs = name === unresponsive ? 50 : 3_000;
    const { header, leader, raftTerm } = await admin.etcd.maintenance.status(endpoint, { timeoutMs, signal });
    return { name, term: raftTerm, leads: leader === header.memberId };
  };
  const results = await Promise.allSettled(admin.endpoints.map(ask));
  const answers = results.flatMap((result) => (result.status === 'fulfilled' ? result.value : []));
  // Only the newest term counts, because a deposed leader may still consider itself the leader of an older term.
  const newestTerm = Math.max(...answers.map(({ term }) => term));
  const leader = answers.find(({ leads, term }) => leads && term === newestTerm);
  return leader && { name: leader.name, term: leader.term };
}
