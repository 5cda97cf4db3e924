/** Serves `leader`, `kill` and `restart` of a replicated test cluster, in the process of its supervisor. */
import { OperatingError, errorMessageOf, sleep, systemClock, timeoutSignal } from '@flotilla/base';
import { openElectionReader } from '@flotilla/cluster/observe';
import type { LocalCluster } from '@flotilla/local-cluster';
import { findLeader, leaderRoles } from '@flotilla/local-cluster/leaders';

export interface FailoverRequest {
  readonly type: 'leader' | 'kill' | 'restart';
  /** An election for `leader`, and a process for the others. */
  readonly name: string;
}

const leaderTimeoutMs = 120_000;
const pollMs = 50;

/** @returns the leader's name, or the empty string for the other requests */
export async function serveFailover(cluster: LocalCluster, { type, name }: FailoverRequest): Promise<string> {
  if (type === 'leader') return await untilLeader(cluster, name);
  const control = cluster.control(name);
  await (type === 'kill' ? control.kill() : control.restart());
  return '';
}

async function untilLeader({ admin, processes }: LocalCluster, election: string): Promise<string> {
  const signal = timeoutSignal(leaderTimeoutMs);
  const elections = openElectionReader(admin.access);
  const role = leaderRoles.find((one) => one === election);
  const ask = async (): Promise<string | undefined> => {
    if (!role)
      return (await elections.read(signal)).find((one) => one.name === election && one.state === 'leading')?.holder;
    // The API server may not have noticed yet that a leader was killed.
    const leader = await findLeader(role, { admin, elections, processes: processes(), signal });
    return processes().find(({ name, state }) => name === leader?.name && state === 'ready')?.name;
  };
  let reason = 'no candidate leads';
  try {
    while (!signal.aborted) {
      const leader = await ask().catch((error: unknown) => void (signal.aborted || (reason = errorMessageOf(error))));
      if (leader !== undefined) return leader;
      await sleep(systemClock, pollMs, signal);
    }
  } finally {
    elections.close();
  }
  throw new OperatingError('NO_LEADER', `${election} has no leader after ${leaderTimeoutMs / 1000} s: ${reason}`);
}
