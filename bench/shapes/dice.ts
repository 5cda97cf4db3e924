/** The random choices from which a shape is generated. */
import { createHash } from 'node:crypto';
import { seededRandomness } from '@flotilla/base';

export interface Dice {
  chance(share: number): boolean;
  pick<const T>(values: readonly T[]): T;
  /** Returns an integer from `least` to `most`, both included. */
  between(least: number, most: number): number;
}

/** Creates the dice of one shape. They depend only on the seed and the shape's ID, so a shape can run alone. */
export function diceFor(seed: number, id: string): Dice {
  const random = seededRandomness(createHash('sha256').update(`${seed} ${id}`).digest().readUInt32BE());
  const between = (least: number, most: number): number => least + Math.floor(random.next() * (most - least + 1));
  return {
    between,
    chance: (share) => random.next() < share,
    pick: <T>(values: readonly T[]) => values[between(0, values.length - 1)] as T,
  };
}
