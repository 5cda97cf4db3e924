/**
 * When replicas of a stateless feed move, the old cluster keeps each of them until its replacement is ready. Pure: the state of a move
 * is in the shares. Four replicas go from 4:0 to 1:3 like this:
 *
 *     ready in b   a                b
 *     0            1, retained 3    3, awaited 3
 *     2            1, retained 1    3, awaited 1
 *     3            1                3
 *
 * Only replicas that were added during the move are awaited, so an unhealthy cluster does not hold up a plain scale-down.
 */
import { type Release, type Share, currentStatus, isReady, replicasIn, runningIn } from '../kinds/objects.ts';
import { sum } from './divide.ts';

/** One cluster's part in the division of a feed. */
export interface Holding {
  readonly before: Share;
  /** The share that the cluster is to have when the move is over. */
  readonly wanted: Share;
  readonly release: Release | undefined;
  readonly isLost: boolean;
}

/**
 * Returns the wanted shares, with `retained` and `awaited` while replicas move.
 * @param unplaced the number of replicas that no cluster can take yet
 */
export function growFirst(holdings: readonly Holding[], unplaced: number): readonly Share[] {
  const awaited = holdings.map(countAwaited);
  let missing = unplaced + sum(awaited);
  const retain = (surplus: number): number => {
    const count = Math.max(0, Math.min(surplus, missing));
    missing -= count;
    return count;
  };
  // Replicas that are ready are retained first.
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
  // Under an autoscaler, a ready workload may have fewer replicas than its share.
  return isReady(release) ? (release.spec.replicas ?? available) : available;
}
