/**
 * When replicas of a stateless workload move between clusters, the old cluster keeps each replica until its replacement
 * is ready. The functions in this file are pure: the progress of a move is stored in each cluster's `Share`, the record
 * of how many replicas it runs. For example, four replicas move from 4:0 to 1:3 between clusters a and b like this:
 *
 *     ready in b   a                b
 *     0            1, retained 3    3, awaited 3
 *     2            1, retained 1    3, awaited 1
 *     3            1                3
 *
 * A move waits only for replicas that were added during the move, so that an unhealthy cluster does not block a plain
 * scale-down.
 */
import { type Release, type Share, currentStatus, isReady, replicasIn, runningIn } from '../kinds/objects.ts';
import { sum } from './divide.ts';

/** One cluster's current and desired share of a workload's replicas, along with the cluster's state. */
export interface Holding {
  readonly before: Share;
  /** The share that the cluster should have when the move is complete. */
  readonly wanted: Share;
  readonly release: Release | undefined;
  readonly isLost: boolean;
}

/**
 * Returns each cluster's desired share of the replicas. While replicas move between clusters, `retained` counts the old
 * replicas that keep running, and `awaited` counts their replacements that are not ready yet.
 * @param unplaced the number of replicas for which no cluster has capacity yet
 */
export function growFirst(holdings: readonly Holding[], unplaced: number): readonly Share[] {
  const awaited = holdings.map(countAwaited);
  let missing = unplaced + sum(awaited);
  const retain = (surplus: number): number => {
    const count = Math.max(0, Math.min(surplus, missing));
    missing -= count;
    return count;
  };
  // Surplus replicas that are ready are retained in preference to those that are not ready.
  const serving = holdings.map((holding) =>
    retain(Math.min(countSurplus(holding), countReady(holding.release) - replicasIn(holding.wanted))),
  );
  const retained = holdings.map((holding, i) => (serving[i] ?? 0) + retain(countSurplus(holding) - (serving[i] ?? 0)));
  const isMoving = sum(retained) > 0;
  return holdings.map(({ wanted: { retained: _retained, awaited: _awaited, ...share } }, i) => ({
    ...share,
    ...(retained[i] ? { retained: retained[i] } : {}),
    ...(isMoving && awaited[i] ? { awaited: awaited[i] } : {}),
  }));
}

const countSurplus = ({ before, wanted, isLost }: Holding): number =>
  isLost ? 0 : runningIn(before) - replicasIn(wanted);

function countAwaited({ before, wanted, release, isLost }: Holding): number {
  if (isLost) return 0;
  const added = Math.max(0, replicasIn(wanted) - runningIn(before));
  return Math.max(0, Math.min((before.awaited ?? 0) + added, replicasIn(wanted) - countReady(release)));
}

function countReady(release: Release | undefined): number {
  if (!release || release.spec.withdrawn) return 0;
  const available = currentStatus(release)?.manifestStatuses?.[0]?.observedStatus.availableReplicas ?? 0;
  // If the release is ready, count all replicas assigned to the cluster as ready, because an autoscaler may have scaled
  // the workload below that number.
  return isReady(release) ? (release.spec.replicas ?? available) : available;
}
