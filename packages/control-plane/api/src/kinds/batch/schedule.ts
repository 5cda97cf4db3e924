/**
 * Parses CronJob schedules (`M H D m d`) in the same way as Kubernetes' parser (robfig/cron), and with the same error
 * messages.
 */
import { durationMs } from '@flotilla/base';

const macros: ReadonlyMap<string, string> = new Map([
  ['@yearly', '0 0 1 1 *'],
  ['@annually', '0 0 1 1 *'],
  ['@monthly', '0 0 1 * *'],
  ['@weekly', '0 0 * * 0'],
  ['@daily', '0 0 * * *'],
  ['@midnight', '0 0 * * *'],
  ['@hourly', '0 * * * *'],
]);

/**
 * The values of one schedule field in increasing order, or `any` for a `*` without a step. `any` differs from a list of
 * all values: if neither the day of the month nor the day of the week is `any`, a day needs to match only one of those
 * two fields.
 */
type Values = 'any' | readonly number[];

interface Problem {
  readonly problem: string;
}

type ParsedSchedule = { readonly fields: readonly Values[] } | { readonly everyMs: number } | Problem;

interface Part {
  readonly min: number;
  readonly max: number;
  readonly names: readonly string[];
}

const months = ['jan', 'feb', 'mar', 'apr', 'may', 'jun', 'jul', 'aug', 'sep', 'oct', 'nov', 'dec'];
const days = ['sun', 'mon', 'tue', 'wed', 'thu', 'fri', 'sat'];
/** The range and the value names of each schedule field: minute, hour, day of the month, month, and day of the week. */
const parts: readonly Part[] = [
  { min: 0, max: 59, names: [] },
  { min: 0, max: 23, names: [] },
  { min: 1, max: 31, names: [] },
  { min: 1, max: 12, names: months },
  { min: 0, max: 6, names: days },
];

/**
 * Parses one range of a schedule field: `5`, `1-5` or `*`, each with an optional `/step`. `5/15` runs from 5 to the
 * field's maximum.
 */
function parseRange(text: string, { min, max, names }: Part): { readonly values: Values } | Problem {
  const [range = '', stepText, ...moreSteps] = text.split('/');
  const [from = '', to, ...moreHyphens] = range.split('-');
  const isAll = from === '*' || from === '?';
  if (!isAll && moreHyphens.length > 0) return { problem: `too many hyphens: ${text}` };
  if (moreSteps.length > 0) return { problem: `too many slashes: ${text}` };
  const valueOf = (word: string): number => {
    const name = names.indexOf(word.toLowerCase());
    return name >= 0 ? name + min : numberOf(word);
  };
  const step = numberOf(stepText ?? '1');
  const bounds = isAll ? [] : [from, to ?? from];
  const unknown = bounds.find((word) => Number.isNaN(valueOf(word))) ?? (Number.isNaN(step) ? stepText : undefined);
  if (unknown !== undefined) {
    const quoted = JSON.stringify(unknown);
    return { problem: `failed to parse int from ${unknown}: strconv.Atoi: parsing ${quoted}: invalid syntax` };
  }
  const first = isAll ? min : valueOf(from);
  const last = isAll || (to === undefined && stepText !== undefined) ? max : valueOf(to ?? from);
  if (first < min) return { problem: `beginning of range (${first}) below minimum (${min}): ${text}` };
  if (last > max) return { problem: `end of range (${last}) above maximum (${max}): ${text}` };
  if (first > last) return { problem: `beginning of range (${first}) beyond end of range (${last}): ${text}` };
  if (step === 0) return { problem: `step of range should be a positive number: ${text}` };
  if (isAll && step === 1) return { values: 'any' };
  const values: number[] = [];
  for (let value = first; value <= last; value += step) values.push(value);
  return { values };
}

function numberOf(word: string): number {
  return /^\d+$/u.test(word) ? Number(word) : NaN;
}

function parseField(text: string, part: Part): { readonly values: Values } | Problem {
  const values = new Set<number>();
  let isAny = false;
  for (const range of text.split(',')) {
    const parsed = parseRange(range, part);
    if ('problem' in parsed) return parsed;
    if (parsed.values === 'any') isAny = true;
    else for (const value of parsed.values) values.add(value);
  }
  return { values: isAny ? 'any' : [...values].sort((a, b) => a - b) };
}

/**
 * Parses a schedule, and returns its meaning or an error message. A schedule is five fields, a macro such as `@daily`,
 * or `@every` with a duration.
 */
export function parseSchedule(text: string): ParsedSchedule {
  const every = /^@every ((?:\d+(?:\.\d+)?(?:ns|us|µs|ms|s|m|h))+)$/u.exec(text)?.[1];
  // The period of `@every` is rounded down to whole seconds, and is at least one second.
  if (every !== undefined) return { everyMs: Math.max(1, Math.floor((durationMs(every) ?? 0) / 1000)) * 1000 };
  if (text.startsWith('@') && !macros.has(text)) return { problem: `unrecognized descriptor: ${text}` };
  const words = (macros.get(text) ?? text).trim().split(/\s+/u);
  if (words.length !== parts.length) {
    return { problem: `expected exactly ${parts.length} fields, found ${words.length}: [${words.join(' ')}]` };
  }
  const fields: Values[] = [];
  for (const [index, part] of parts.entries()) {
    const parsed = parseField(words[index] ?? '', part);
    if ('problem' in parsed) return parsed;
    fields.push(parsed.values);
  }
  return { fields };
}
