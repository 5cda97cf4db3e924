/**
 * Finds the directory whose growth has used up a disk's bytes or inodes. Measuring directories is expensive, so a
 * sample is due only when the free amount has changed by a step, and the steps shrink as the threshold comes closer.
 */

export interface Level {
  readonly available: number;
  readonly threshold: number;
}

export interface DirectorySize {
  readonly namespace: string | undefined;
  /** Undefined if the directory could not be measured. */
  readonly size: number | undefined;
}

/** The size of each directory, by an ID that survives a rename. */
type Sizes = ReadonlyMap<string, DirectorySize>;

export interface Blame {
  /** The amount that the disk has lost recently. */
  readonly loss: number;
  /**
   * The directory that has grown most in the namespace that has grown most. Undefined if the directories explain less
   * than half of the loss, or if another namespace may have grown more in a directory that was not measured.
   */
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
    return { loss, id: earlier && findCulprit({ before: earlier.sizes, after: sizes }, loss) };
  }

  clear(): void {
    this.#samples = [];
  }
}

function findCulprit({ before, after }: Record<'before' | 'after', Sizes>, loss: number): string | undefined {
  const growths = [...after].map(([id, { namespace, size }]) => {
    const { size: earlier } = before.get(id) ?? { size: 0 };
    const isKnown = size !== undefined && earlier !== undefined;
    return { id, namespace, isKnown, growth: isKnown ? Math.max(0, size - earlier) : 0 };
  });
  const totals = new Map<string | undefined, number>();
  for (const { namespace, growth } of growths) totals.set(namespace, (totals.get(namespace) ?? 0) + growth);
  const total = ({ namespace }: Pick<DirectorySize, 'namespace'>): number => totals.get(namespace) ?? 0;
  const [top] = growths.sort((a, b) => total(b) - total(a) || b.growth - a.growth);
  const unexplained = growths.reduce((rest, { growth }) => rest - growth, loss);
  if (!top || unexplained > loss / 2) return undefined;
  const rivals = growths.filter(({ isKnown, namespace }) => !isKnown && namespace !== top.namespace);
  return rivals.some((rival) => total(rival) + unexplained >= total(top)) ? undefined : top.id;
}
