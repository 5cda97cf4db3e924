/** Finds the process of a local cluster that leads the store, the scheduler or the controllers. */
import { type ElectionStatus, builtinElections } from '@flotilla/api';
import type { AdminClients, RunningProcess } from '@flotilla/cluster';
import type { ElectionReader } from '@flotilla/cluster/observe';

export const leaderRoles = ['store', 'scheduler', 'controllers'] as const;
export type LeaderRole = (typeof leaderRoles)[number];

/** The kinds of these components in the catalog, and in `RunningProcess.component`. */
export const componentKinds: Readonly<Record<LeaderRole, string>> = {
  store: 'brain',
  scheduler: 'scheduler',
  controllers: 'controllers',
};

export interface Leader {
  /** The name of its process. */
  readonly name: string;
  /** Differs between two leaderships, even of the same process. */
  readonly term: number;
}

export interface LeaderSearch {
  readonly admin: AdminClients;
  readonly elections: ElectionReader;
  readonly processes: readonly RunningProcess[];
  /** A member of the store whose silence is expected, and is not waited for. */
  readonly unresponsive?: string | undefined;
  readonly signal: AbortSignal;
}

/** Returns undefined while no working process leads. @throws OperatingError if no API server answers */
export async function findLeader(role: LeaderRole, search: LeaderSearch): Promise<Leader | undefined> {
  const names = search.processes.filter(({ component }) => component === componentKinds[role]).map(({ name }) => name);
  if (role === 'store') return await findStoreLeader(names, search);
  const election = findHeldElection(role, names, await search.elections.read(search.signal));
  return election?.state === 'leading' ? { name: election.holder, term: election.term } : undefined;
}

/**
 * Returns the election of a component, if one of its processes holds it. Anybody's Lease may have a holder of the same name, so other
 * elections count only if the usual one is not in use, as when a scheduler's configuration renames it.
 * @param names the component's processes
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

/** @param names the members, in the order of their endpoints */
async function findStoreLeader(
  names: readonly string[],
  { admin, unresponsive, signal }: LeaderSearch,
): Promise<Leader | undefined> {
  const ask = async (endpoint: string, index: number) => {
    const name = names[index] ?? '';
    // The member may have been restarted and elected again, so it is still asked.
    const timeoutMs = name === unresponsive ? 50 : 3_000;
    const { header, leader, raftTerm } = await admin.etcd.maintenance.status(endpoint, { timeoutMs, signal });
    return { name, term: raftTerm, leads: leader === header.memberId };
  };
  const results = await Promise.allSettled(admin.endpoints.map(ask));
  const answers = results.flatMap((result) => (result.status === 'fulfilled' ? result.value : []));
  // A deposed leader may still believe in an older term.
  const newestTerm = Math.max(...answers.map(({ term }) => term));
  const leader = answers.find(({ leads, term }) => leads && term === newestTerm);
  return leader && { name: leader.name, term: leader.term };
}
