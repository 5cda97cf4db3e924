/** Injects random faults for a given time, one after another or two at once, and undoes all of them at the end. */
import { setTimeout as pause } from 'node:timers/promises';
import type { Counts } from './counts.ts';
import { type FaultName, type Undo, faultsByName, isPossible, lonelyFaults } from './faults.ts';
import type { Stage } from '../testbed/testbed.ts';
import type { Lock } from '@flotilla/base';
import type { Operator } from './operator.ts';

/** Maximum pause between two faults, in milliseconds. */
const calmMs = 600;
/** Maximum duration of a fault, in milliseconds. */
const faultMs = 2500;

export interface InjectionOptions {
  /** Returns a random number in [0, 1). */
  readonly random: () => number;
  readonly operator: Operator;
  readonly seconds: number;
  readonly wanted: readonly FaultName[];
  readonly counts: Counts;
  /**
   * The lock that is shared with membership changes. A fault in `lonelyFaults` holds it, so that the membership does
   * not change during that fault.
   */
  readonly lock: Lock;
}

export async function injectFaults(
  stage: Stage,
  { random, operator, seconds, wanted, counts, lock }: InjectionOptions,
): Promise<void> {
  const endMs = performance.now() + seconds * 1000;
  let active: Undo[] = [];
  const begin = async (name: FaultName): Promise<void> => {
    counts.add(name);
    active.push(await faultsByName[name]({ stage, operator, random }));
    await pause(faultMs * random());
  };
  const undoAll = async (): Promise<void> => {
    for (const undo of active) await undo();
    active = [];
  };
  while (performance.now() < endMs) {
    const possible = wanted.filter((name) => isPossible(name, stage));
    const name = possible[Math.floor(random() * possible.length)];
    if (name === undefined) {
      await pause(calmMs);
    } else if (lonelyFaults.has(name)) {
      await undoAll();
      await lock(async () => {
        await stage.allServe();
        // Check again, because the membership may have changed since the fault was chosen.
        if (!isPossible(name, stage)) return;
        await begin(name);
        await undoAll();
        await stage.allServe();
      });
    } else {
      await begin(name);
      // Sometimes leave this fault active, so that the next fault overlaps with it.
      if (active.length <= 1 && random() >= 0.7) continue;
      await undoAll();
      if (random() < 0.5) await stage.allServe();
    }
    await pause(calmMs * random());
  }
  await undoAll();
}
