/** Plans the faults of `flotilla chaos`. A schedule depends only on its plan, and never on how the cluster reacts. */
import { type Randomness, seededRandomness } from '@flotilla/base';
import type { LeaderRole } from '@flotilla/local-cluster/leaders';

const allFaults = ['kill', 'pause', 'partition'] as const;
export type Fault = (typeof allFaults)[number];

export interface ScheduleFlags extends Readonly<Partial<Record<Fault, boolean>>> {
  readonly rounds?: number;
  /** Milliseconds after which no further fault begins. */
  readonly duration?: number;
  readonly seed?: number;
}

export interface Plan {
  readonly faults: readonly Fault[];
  /** Infinity if only the duration or the user's command ends the run. */
  readonly rounds: number;
  /** Undefined for a fixed order without delays. */
  readonly seed: number | undefined;
}

export interface Step {
  readonly target: LeaderRole;
  readonly fault: Fault;
  /** How long a pause or a partition continues once the cluster works without the old leader. */
  readonly holdMs: number;
  /** How long the cluster is left alone after it has recovered. */
  readonly restMs: number;
}

const maxDelayMs = 3000;

export function choosePlan(flags: ScheduleFlags & { readonly hasCommand: boolean }, randomness: Randomness): Plan {
  const isOpenEnded = flags.hasCommand || flags.duration !== undefined;
  const seed = flags.seed ?? (isOpenEnded ? Math.floor(randomness.next() * 1_000_000) : undefined);
  const named = allFaults.filter((fault) => flags[fault]);
  const defaults = seed === undefined ? (['kill'] as const) : allFaults;
  return { faults: named.length > 0 ? named : defaults, rounds: flags.rounds ?? (isOpenEnded ? Infinity : 1), seed };
}

export function canInject(fault: Fault, target: LeaderRole): boolean {
  return fault !== 'partition' || target === 'store';
}

/** Each round has every possible pair of a target and a fault once. A seed shuffles the pairs and adds delays. */
export function* scheduleSteps({ faults, rounds, seed }: Plan, targets: readonly LeaderRole[]): Generator<Step> {
  const randomness = seed === undefined ? undefined : seededRandomness(seed);
  const below = (limit: number): number => Math.floor((randomness?.next() ?? 0) * limit);
  for (let round = 0; round < rounds; round++) {
    const left = targets.flatMap((target) =>
      faults.flatMap((fault) => (canInject(fault, target) ? { target, fault } : [])),
    );
    while (left.length > 0) {
      for (const pair of left.splice(below(left.length), 1))
        yield { ...pair, holdMs: below(maxDelayMs), restMs: below(maxDelayMs) };
    }
  }
}
