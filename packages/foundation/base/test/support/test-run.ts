/**
 * The size and the seed of this test run. Every test takes them from here.
 *
 * A size may shrink in CI, but a scenario either runs or shows as a skip. So this module does not say which size it is, and the lint
 * rule `no-hidden-scenario` refuses the ways to find out.
 */

// oxlint-disable-next-line flotilla/no-hidden-scenario -- this is the one place that reads the size
const isFull = process.env['SIZE'] === 'full';

/**
 * Picks the size of a test: a number of rounds, kills or seeds, or the shape of a cluster. `make test` and CI use the small one, which
 * must still be able to fail. `make test-long` uses the full one, as does `SIZE=full`.
 */
export function sized<T>({ small, full }: { readonly small: T; readonly full: T }): T {
  return isFull ? full : small;
}

/**
 * The seed for all random inputs. Default: 1, so that a commit gets the same inputs in every run. `make test-long` draws a fresh
 * one, and `SEED` replays it.
 */
export const seed = Number(process.env['SEED'] ?? 1);

/** tap's options, as far as they say whether a test runs. */
export interface SkipOption {
  readonly skip: string | false;
}

/**
 * tap's options for a costly variant of a scenario that CI runs: another user or runtime, a further fault. CI accepts the skip only if
 * `test/runner/allowed-skips.ts` has the title.
 */
export const fullSizeOnly: SkipOption = { skip: !isFull && 'runs at the full size: make test-long' };

/** {@link fullSizeOnly} for all rows of a table but those that CI runs. */
export function fullSizeOnlyUnless(runsInCi: boolean): SkipOption {
  return runsInCi ? { skip: false } : fullSizeOnly;
}

const isInSample = (index: number, step: number): boolean => isFull || index % step === seed % step;

/** The inputs of one scenario: all at the full size, and at the small size every `step`th one, beginning where the seed says. */
export function sampled<T>(inputs: readonly T[], step: number): readonly T[] {
  return inputs.filter((_, index) => isInSample(index, step));
}

/** Like {@link sampled}, for cases that each get a test of their own. Returns all, each with tap's options that skip it outside the sample. */
export function sampledTests<T>(cases: readonly T[], step: number): readonly (readonly [T, SkipOption])[] {
  return cases.map((one, index) => [one, { skip: !isInSample(index, step) && 'not in the sample: make test-long' }]);
}

/**
 * Returns this process's share of the cases of a file that `make test-long` runs in parts, or all cases if the file runs whole.
 * `test/runner/parts.ts` lists such files.
 * @param part such as `2/4`, for the second of four parts. Default: the variable `PART`.
 */
export function inThisPart<T>(cases: readonly T[], part = process.env['PART']): readonly T[] {
  const [number = 1, count = 1] = part ? part.split('/').map(Number) : [];
  const boundary = (parts: number): number => Math.floor((cases.length * parts) / count);
  return cases.slice(boundary(number - 1), boundary(number));
}
