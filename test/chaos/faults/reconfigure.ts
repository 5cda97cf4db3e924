/**
 * Changes the store's membership throughout a chaos round: the cluster grows by two members and shrinks back, and some
 * members are replaced along the way.
 */
import { setTimeout as pause } from 'node:timers/promises';
import type { ChangeName, Counts } from './counts.ts';
import type { Operator } from './operator.ts';
import type { Stage } from '../testbed/testbed.ts';
import type { Lock } from '@flotilla/base';

/** Maximum pause between two membership changes, in milliseconds. */
const restMs = 2000;
/** The number of members that are added to the initial cluster before it shrinks again. */
const more = 2;

export interface ReconfigureOptions {
  readonly stage: Stage;
  /** Returns a random number in [0, 1). */
  readonly random: () => number;
  readonly isOver: () => boolean;
  /** The number of members at the start of the round. */
  readonly size: number;
  readonly wanted: ReadonlySet<ChangeName>;
  readonly counts: Counts;
  readonly lock: Lock;
}

/** Makes random membership changes. Resolves when `isOver` returns true and the change in progress has finished. */
export async function reconfigure(operator: Operator, options: ReconfigureOptions): Promise<void> {
  const { stage, random, isOver, size, wanted, counts, lock } = options;
  let grows = true;
  while (!isOver()) {
    await pause(restMs * random());
    await lock(async () => {
      if (isOver()) return;
      const { length } = stage.voters;
      if (length >= size + more) grows = false;
      if (length <= size) grows = true;
      const shrinking = random() < 0.5 ? 'removeLeader' : 'shrink';
      const name = random() < 0.25 ? 'replace' : grows ? 'grow' : shrinking;
      if (!wanted.has(name)) return;
      await operator[name]();
      counts.add(name);
    });
  }
}
