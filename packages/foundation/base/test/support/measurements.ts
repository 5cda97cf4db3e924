/**
 * Lets a test report a time or a memory size without asserting on it, because a busy machine distorts both. The limits
 * are in `bench/limits.ts`, which runs the test and reads its output.
 */

/** Prints one sample of the quantity that `bench/limits.ts` lists under `name`, in the unit that is listed there. */
export function reportMeasurement(t: { comment(text: string): void }, name: string, value: number): void {
  t.comment(`measured ${name}: ${value.toFixed(2)}`);
}

/** Returns the samples of one quantity in a test's output. */
export function parseMeasurements(output: string, name: string): number[] {
  return output.split(`measured ${name}: `).slice(1).map(parseFloat);
}
