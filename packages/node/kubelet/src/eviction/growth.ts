/**
 * Finds the directory whose growth has used up a disk's bytes or inodes. Measuring directories is expensive, so a
 * sample is due only when the free amount has changed by a step, and the steps shrink as the threshold comes closer.
 */

export interface Level {
  readonly available: number;
  readonly threshold: number;
}

/** The size of each directory, by an ID that survives a rename. */
export type Sizes = ReadonlyMap<string, number>;

export interface Blame {
  /** The amount that the disk has lost recently. */
  readonly loss: number;
  /** The directory that has grown most. Undefined unless the directories explain at least half of the loss. */
  readonly id: string | undefined;
}

const maxSamples = 16;

export class GrowthHistory {
  #samples: readonly { readonly available: number; readonly sizes: Sizes }[] = [];

  isSampleDue({ available, threshold }: Level): boolean {
    const last = this.#samples.at(-1);
    return !last || Math.abs(last.available - available) >= Math.max(threshold, available - threshold) / 4;
  }

  /**
   * Adds a sample, and compares it with the newest one that had a quarter of the threshold more to spare. So if a log
   * takes the disk almost to the threshold, and a database writes the last megabyte, the log is blamed.
   */
  add({ available, threshold }: Level, sizes: Sizes): Blame {
    const earlier = this.#samples.findLast((one) => one.available >= available + threshold / 4) ?? this.#samples[0];
    this.#samples = [...this.#samples.filter((one) => one.available > available), { available, sizes }].slice(
      -maxSamples,
    );
    const loss = Math.max((earlier?.available ?? 0) - available, threshold / 8);
    if (!earlier) return { loss, id: undefined };
    const growths = [...sizes]
      .map(([id, size]) => ({ id, growth: Math.max(0, size - (earlier.sizes.get(id) ?? 0)) }))
      .sort((a, b) => b.growth - a.growth);
    const explained = growths.reduce((sum, { growth }) => sum + growth, 0);
    return { loss, id: explained >= loss / 2 ? growths[0]?.id : undefined };
  }

  clear(): void {
    this.#samples = [];
  }
}
