/**
 * The test files that take more than 25 minutes at full size run in parts, each in a process of its own, so that `make test-long` can
 * resume between them. A part gets the variable `PART`, and the file chooses that part's cases with `inThisPart`.
 */

/** Maps each long test file to the number of parts that it is split into. Each part runs in its own process. */
export const partCounts: Readonly<Record<string, number>> = {
  'test/chaos/cluster/chaos.long.test.ts': 4,
  'test/swap/swap.long.test.ts': 3,
};

/** A whole test file, or one part of it. */
export interface Unit {
  /** `FILE`, or `FILE#2/4` for the second of four parts. */
  readonly name: string;
  readonly file: string;
  /** The part of the test file to run, such as `2/4` for the second of four. Undefined for a whole file. */
  readonly part?: string;
}

export const wholeFile = (file: string): Unit => ({ name: file, file });

/**
 * Splits a test file into the parts that run separately in the full-size suite. Most files are not split, and yield a
 * single unit.
 */
export function splitIntoParts(file: string): readonly Unit[] {
  const length = partCounts[file];
  if (length === undefined) return [wholeFile(file)];
  return Array.from({ length }, (_, i) => `${i + 1}/${length}`).map((part) => ({
    name: `${file}#${part}`,
    file,
    part,
  }));
}
