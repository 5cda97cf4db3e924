/**
 * Causes elections without ending a process, because a restart would free what the process has leaked.
 *
 * A new term frees what the controllers of the old term have leaked, too. The two clusters therefore complement each other. On the
 * servers another replica takes over, which shows leaks of a term's start and end. The laptop's sole replica wins again and continues
 * its term, which shows leaks within a term.
 */
import { persist, runOn } from './actions.ts';
import type { SoakCluster, SoakMachine } from './clusters.ts';

const componentElections = ['kube-scheduler', 'kube-controller-manager'];

/** Causes both elections of a laptop, or one of the three elections of the servers, which take turns. */
export async function churnElections({ machines }: SoakCluster, roundNumber: number): Promise<void> {
  const [first] = machines;
  if (machines.length === 1) {
    for (const election of componentElections) await revokeLeaderLease(first, election);
    return;
  }
  const election = componentElections[roundNumber % (componentElections.length + 1)];
  await (election === undefined ? moveStoreLeader(first) : revokeLeaderLease(first, election));
}

/** Revokes the lease of an election's leader. The rest of the round proves that there is a leader again. */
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
    // The columns are the endpoint, the member's ID, and others of which the first boolean says whether the member leads.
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
