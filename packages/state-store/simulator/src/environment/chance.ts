/** A seeded random number generator, with a method for each kind of random choice that the simulator makes. */
import { crc32 } from 'node:zlib';
import { type Randomness, seededRandomness } from '@flotilla/base';

export class Chance {
  readonly randomness: Randomness;

  /**
   * Returns an independent random source for one simulator feature, derived from the run's seed and the feature's name
   * (`concern`). If the code for that feature changes later, only the seeds that use the feature run differently.
   */
  static about(seed: number, concern: string): Chance {
    return new Chance(seededRandomness(crc32(`${concern} of ${seed}`)));
  }

  constructor(randomness: Randomness) {
    this.randomness = randomness;
  }

  /** Returns a new random source whose sequence does not depend on later draws from this source. */
  fork(): Chance {
    return new Chance(seededRandomness(this.below(2 ** 32)));
  }

  /** Returns a random integer in [0, count). */
  below(count: number): number {
    return Math.floor(this.randomness.next() * count);
  }

  /** Returns a random integer in [from, to]. */
  within(from: number, to: number): number {
    return from + this.below(to - from + 1);
  }

  /** Returns a random number in [from, to). */
  between(from: number, to: number): number {
    return from + (to - from) * this.randomness.next();
  }

  /** Returns a random number between `from` and `to`, uniformly distributed on a logarithmic scale. */
  magnitude(from: number, to: number): number {
    return Math.exp(this.between(Math.log(from), Math.log(to)));
  }

  happens(probability: number): boolean {
    return this.randomness.next() < probability;
  }

  pick<T>(list: readonly T[]): T {
    return list[this.below(list.length)] as T;
  }

  pickWeighted<T>(list: readonly (readonly [weight: number, value: T])[]): T {
    let at = this.randomness.next() * list.reduce((sum, [weight]) => sum + weight, 0);
    for (const [weight, value] of list) {
      at -= weight;
      if (at < 0) return value;
    }
    return (list.at(-1) as readonly [number, T])[1];
  }

  shuffle<T>(list: readonly T[]): T[] {
    const shuffled = [...list];
    for (let i = shuffled.length - 1; i > 0; i--) {
      const j = this.below(i + 1);
      [shuffled[i], shuffled[j]] = [shuffled[j] as T, shuffled[i] as T];
    }
    return shuffled;
  }
}
