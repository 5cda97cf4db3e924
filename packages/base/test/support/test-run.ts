/** The size and the seed of this test run. Every test takes them from here. */

/**
 * Picks the size of a test: a number of rounds, kills or seeds, or a list of cases. `make test` and CI use the small one, which must
 * still be able to fail. `make test-long` uses the full one, as does `SIZE=full`.
 */
export function sized<T>({ small, full }: { readonly small: T; readonly full: T }): T {
  return process.env['SIZE'] === 'full' ? full : small;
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
