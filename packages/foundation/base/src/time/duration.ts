/** Parses Go-style durations, as used in flags. */

/**
 * The length of each duration unit in milliseconds. Like Go, it accepts both spellings of microseconds: the micro sign
 * (U+00B5) and the Greek letter mu.
 */
const unitMs: Readonly<Record<string, number>> = {
  ns: 1e-6,
  us: 1e-3,
  '\u00b5s': 1e-3,
  '\u03bcs': 1e-3,
  ms: 1,
  s: 1000,
  m: 60_000,
  h: 3_600_000,
};
/**
 * The pattern for one number and its unit. It can match a run of digits in only one way, which prevents catastrophic
 * backtracking on invalid input.
 */
const part = `(\\d+(?:\\.\\d*)?|\\.\\d+)(${Object.keys(unitMs).join('|')})`;
const whole = new RegExp(`^\\+?(?:${part})+$`);
const parts = new RegExp(part, 'g');

/**
 * Parses a Go duration (`1h30m`, `5s`, `250ms`, `1µs`, `0`) into milliseconds. Returns undefined if it is invalid or
 * negative.
 */
export function durationMs(text: string): number | undefined {
  if (/^[+-]?0$/.test(text)) return 0;
  if (!whole.test(text)) return undefined;
  let total = 0;
  for (const [, number, unit] of text.matchAll(parts)) total += Number(number) * (unitMs[unit ?? ''] ?? 0);
  return total;
}

/** Validates a duration flag: returns an error message, or undefined. */
export function durationProblem(text: string): string | undefined {
  return durationMs(text) === undefined ? `"${text}" is not a duration like 5s or 10m` : undefined;
}
