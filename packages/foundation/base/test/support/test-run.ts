/** The size and the seed of this test run. Every test takes them from here. */

export const isFullSize = process.env['SIZE'] === 'full';

/**
 * Picks the size of a test: a number of rounds, kills or seeds, or a list of cases. `make test` and CI use the small one, which must
 * still be able to fail. `make test-long` uses the full one, as does `SIZE=full`.
 */
export function sized<T>({ small, full }: { readonly small: T; readonly full: T }): T {
  return isFullSize ? full : small;
}

/**
 * The seed for all random inputs. Default: 1, so that a commit gets the same inputs in every run. `make test-long` draws a fresh
 * one, and `SEED` replays it.
 */
export const seed = Number(process.env['SEED'] ?? 1);

/** All cases at the full size. At the small size every `step`th one, beginning where the seed says. */
export function sampled<T>(cases: readonly T[], step: number): readonly T[] {
  return sized({ small: cases.filter((_, i) => i % step === seed % step), full: cases });
}

/**
 * tap's options for a costly variant of what the rest of its file tests: another user or runtime, a further fault. CI accepts the skip only
 * in the files that `test/runner/allowed-skips.ts` names.
 */
export const fullSizeOnly = { skip: !isFullSize && 'runs at the full size: make test-long' } as const;
