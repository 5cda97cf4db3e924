/**
 * Implements the `leader`, `kill` and `restart` methods of a replicated test cluster. This code runs in the cluster's
 * supervisor process.
 */
import { OperatingError, errorMessageOf, systemClock, timeoutSignal, poll } from '@flotilla/base';
import { openElectionReader } from '@flotilla/cluster/observe';
import type { LocalCluster } from '@flotilla/local-cluster';
import { findLeader, leaderRoles } from '@flotilla/local-cluster/leaders';

export interface FailoverRequest {
  readonly type: 'leader' | 'kill' | 'restart';
  /** The name of an election for a `leader` request, or the name of a process for `kill` and `restart`. */
  readonly name: string;
}

const leaderTimeoutMs = 120_000;
const pollMs = 50;

/**
 * Handles one `leader`, `kill` or `restart` request.
 * @returns the leader's name for `leader`, and an empty string for the other requests
 */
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
    // The leader counts only if its process is ready, because the API server may not have noticed yet that the process
    // was killed.
    const leader = await findLeader(role, { admin, elections, processes: processes(), signal });
    return processes().find(({ name, state }) => name === leader?.name && state === 'ready')?.name;
  };
  let reason = 'no candidate is the leader';
  try {
    const check = () => ask().catch((error: unknown) => void (signal.aborted || (reason = errorMessageOf(error))));
    const leader = await poll(check, { clock: systemClock, interval: pollMs, timeoutMs: leaderTimeoutMs });
    if (typeof leader === 'string') return leader;
  } finally {
    elections.close();
  }
  throw new OperatingError('NO_LEADER', `${election} has no leader after ${leaderTimeoutMs / 1000} s: ${reason}`);
}
