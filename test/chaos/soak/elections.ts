/**
 * Causes elections without ending a process, because a restart would free what the process has leaked.
 *
 * A new leadership term also frees what the old term's controllers have leaked, so the soak test's two clusters find
 * different leaks. In the three-server cluster another replica takes over, which shows leaks at the start and end of a
 * term. In the single-machine cluster the only replica wins again and continues its term, which shows leaks within a
 * term.
 */
import { persist, runOn } from './actions.ts';
import type { SoakCluster, SoakMachine } from './clusters.ts';

const componentElections = ['kube-scheduler', 'kube-controller-manager'];

/**
 * Forces leader elections. On a single machine, it does so for both the scheduler and the controller manager. With
 * several servers it forces one election per round, rotating among the scheduler, the controller manager and the store.
 */
export async function churnElections({ machines }: SoakCluster, roundNumber: number): Promise<void> {
  const [first] = machines;
  if (machines.length === 1) {
    for (const election of componentElections) await revokeLeaderLease(first, election);
    return;
  }
  const election = componentElections[roundNumber % (componentElections.length + 1)];
  await (election === undefined ? moveStoreLeader(first) : revokeLeaderLease(first, election));
}

/**
 * Revokes the lease of an election's leader. It does not wait for a new leader, because the later steps of the soak
 * round succeed only if there is one.
 */
async function revokeLeaderLease(machine: SoakMachine, election: string): Promise<void> {
  // The oldest candidate leads, and the last part of its key is the ID of its lease.
  const script = `key=$(etcdctl get --prefix --keys-only --sort-by=CREATE --order=ASCEND --limit=1 "$1")
    etcdctl lease revoke "\${key##*/}"`;
  await persist(`the lease of the leading ${election} is revoked`, () =>
    runOn(machine, script, `/flotilla/elections/${election}/`),
  );
}

/** Makes the next member the leader of the store. */
async function moveStoreLeader(machine: SoakMachine): Promise<void> {
  await persist('the store has another leader', async () => {
    // Each row starts with the endpoint and the member's ID. The first boolean column after them says whether the
    // member is the leader.
    const table = await runOn(machine, 'etcdctl endpoint status --cluster');
    const members = table
      .split('\n')
      .toSorted()
      .map((line) => line.split(', '));
    const leader = members.findIndex((cells) => cells.find((cell) => /^(true|false)$/.test(cell)) === 'true');
    const [endpoint = ''] = members[leader] ?? [];
    const [, successor = ''] = members[(leader + 1) % members.length] ?? [];
    await runOn(machine, 'ETCDCTL_ENDPOINTS="$1" etcdctl move-leader "$2"', endpoint, successor);
  });
}
