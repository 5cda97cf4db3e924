/**
 * Derives from a seed whether and how the cluster's membership changes during a run. These choices use a separate
 * random source, so they do not affect the runs of seeds without membership changes.
 */
import type { Transition } from '@flotilla/raft';
import type { Chance } from '../environment/chance.ts';

export const changeNames = ['addVoter', 'addLearner', 'promote', 'update', 'remove', 'replace'] as const;

export type ChangeName = (typeof changeNames)[number];

export interface MembershipPlan {
  /** The initial number of members. */
  readonly size: number;
  /** The mean time between two membership changes, in milliseconds. */
  readonly everyMs: number;
  readonly changes: readonly (readonly [weight: number, change: ChangeName])[];
  /**
   * The transition type of the configuration changes. With `implicit`, every change goes through a joint configuration.
   */
  readonly transition: Transition;
  /** The fraction of removals that target the leader. */
  readonly leaderShare: number;
  /** The fraction of change requests that are sent to the member that is being changed. */
  readonly ownShare: number;
  readonly isStrict: boolean;
  readonly maxLearners: number;
  /**
   * The disk faults of the run. With `lost`, disks are damaged or rolled back, one at a time. With `slow`, some disks
   * are much slower than the others.
   */
  readonly disks: 'usual' | 'lost' | 'slow';
}

export const mostMembers = 7;

/**
 * Generates a random plan of membership changes. Returns undefined for a run in which the membership stays fixed.
 * @param disks the random source for disk faults
 */
export function drawMembershipPlan(chance: Chance, disks: Chance): MembershipPlan | undefined {
  if (!chance.happens(0.4)) return undefined;
  const grows = chance.magnitude(0.3, 3);
  return {
    size: chance.pickWeighted([
      [3, 1],
      [2, 2],
      [5, 3],
      [2, 5],
      [1, 7],
    ]),
    everyMs: chance.magnitude(100, 1000),
    changes: [
      [3 * grows, 'addVoter'],
      [2 * grows, 'addLearner'],
      [4 * grows, 'promote'],
      [1, 'update'],
      [4 / grows, 'remove'],
      [1, 'replace'],
    ],
    transition: chance.happens(0.3) ? 'implicit' : 'auto',
    leaderShare: chance.between(0.1, 0.7),
    ownShare: chance.between(0.1, 0.5),
    isStrict: chance.happens(0.15),
    maxLearners: chance.within(1, 2),
    disks: disks.pick(['usual', 'usual', 'lost', 'slow']),
  };
}
