/**
 * Provides the size (small or full) and the random seed of the current test run. All tests get these settings from this
 * module.
 *
 * A test may run at a smaller size in CI, but every scenario must either run or be reported as skipped. This module
 * therefore does not expose the size directly, and the lint rule `no-hidden-scenario` forbids other ways of detecting
 * it.
 */

// oxlint-disable-next-line flotilla/no-hidden-scenario -- this is the one place that reads the size
const isFull = process.env['SIZE'] === 'full';

/**
 * Returns the `small` or the `full` value of a test parameter, such as a number of rounds, kills or seeds, or a
 * cluster's shape. `make test` and CI use `small`, which must still be large enough to catch a bug. `make test-long`
 * and `SIZE=full` use `full`.
 */
export function sized<T>({ small, full }: { readonly small: T; readonly full: T }): T {
  return isFull ? full : small;
}

/**
 * The seed for all random test inputs. Default: 1, so that every run of a commit uses the same inputs. `make test-long`
 * picks a new seed, which you can replay by setting `SEED`.
 */
export const seed = Number(process.env['SEED'] ?? 1);

/** The part of tap's test options that controls whether a test is skipped. */
export interface SkipOption {
  readonly skip: string | false;
}

/**
 * Test options that skip a test except under `make test-long` or `SIZE=full`. Use them for an expensive variant of a
 * scenario that CI already covers, such as another user, runtime or fault. CI accepts the skip only if the title is
 * listed in `test/support/runner/allowed-skips.ts`.
 */
export const fullSizeOnly: SkipOption = { skip: !isFull && 'runs at the full size: make test-long' };

/**
 * Returns test options that always run the test if `runsInCi` is true, and {@link fullSizeOnly} otherwise. Use it for a
 * table of cases of which CI runs only some.
 */
export function fullSizeOnlyUnless(runsInCi: boolean): SkipOption {
  return runsInCi ? { skip: false } : fullSizeOnly;
}

const isInSample = (index: number, step: number): boolean => isFull || index % step === seed % step;

/**
 * Returns all inputs in a full-size run. In a small run it returns every `step`th input, starting at an offset that
 * depends on the seed.
 */
export function sampled<T>(inputs: readonly T[], step: number): readonly T[] {
  return inputs.filter((_, index) => isInSample(index, step));
}

/**
 * Samples cases like {@link sampled}, for cases that each have a separate test. Returns every case, paired with test
 * options that skip it if it is not in the sample.
 */
export function sampledTests<T>(cases: readonly T[], step: number): readonly (readonly [T, SkipOption])[] {
  return cases.map((one, index) => [one, { skip: !isInSample(index, step) && 'not in the sample: make test-long' }]);
}

/**
 * Returns the test cases that this process should run. `make test-long` splits the test files listed in
 * `test/support/runner/jobs.ts` into parts that run in separate processes. If the file is not split, all cases are returned.
 * @param part the part to run, such as `2/4` for the second of four parts. Default: the environment variable `PART`.
 */
export function inThisPart<T>(cases: readonly T[], part = process.env['PART']): readonly T[] {
  const [number = 1, count = 1] = part ? part.split('/').map(Number) : [];
  const boundary = (parts: number): number => Math.floor((cases.length * parts) / count);
  return cases.slice(boundary(number - 1), boundary(number));
}
