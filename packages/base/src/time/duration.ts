/** Durations as flags take them. */

/** Go takes both signs for micro: U+00B5 and the Greek letter. */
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
/** Digits match in one way only. Otherwise each part of a text that is no duration would multiply the time of the search. */
const part = `(\\d+(?:\\.\\d*)?|\\.\\d+)(${Object.keys(unitMs).join('|')})`;
const whole = new RegExp(`^\\+?(?:${part})+$`);
const parts = new RegExp(part, 'g');

/** A duration as Go writes it (`1h30m`, `5s`, `250ms`, `1µs`, `0`), in milliseconds; undefined when it is none, or negative. */
export function durationMs(text: string): number | undefined {
  if (/^[+-]?0$/.test(text)) return 0;
  if (!whole.test(text)) return undefined;
  let total = 0;
  for (const [, number, unit] of text.matchAll(parts)) total += Number(number) * (unitMs[unit ?? ''] ?? 0);
  return total;
}

/** Returns the problem with the text of a flag that takes a duration, or undefined. */
export function durationProblem(text: string): string | undefined {
  return durationMs(text) === undefined ? `"${text}" is not a duration like 5s or 10m` : undefined;
}
