/**
 * When a cron job is due. `parseSchedule` reads the pattern, as it does for the API server. The library `croner` knows the calendar and
 * the time zones. It gets plain lists of numbers, because it reads steps and names in its own way.
 */
import { Cron } from 'croner';
import { parseSchedule } from '@flotilla/api';

export interface Schedule {
  /** The first time after that one, milliseconds since the epoch; undefined when there is none. */
  after(ms: number): number | undefined;
}

/** @throws what is wrong with the pattern or the time zone */
export function compileCronSchedule(pattern: string, timeZone: string | undefined): Schedule {
  const parsed = parseSchedule(pattern);
  if ('problem' in parsed) throw new Error(parsed.problem);
  if ('everyMs' in parsed) return { after: (ms) => Math.floor(ms / 1000) * 1000 + parsed.everyMs };
  const lists = parsed.fields.map((values) => (values === 'any' ? '*' : values.join(',')));
  // A zone with a name costs several calls of `Intl` for each time.
  const zone = timeZone === undefined ? { utcOffset: 0 } : { timezone: timeZone };
  const cron = new Cron(lists.join(' '), { mode: '5-part', ...zone });
  return { after: (ms) => cron.nextRun(new Date(ms))?.getTime() };
}

export interface Due {
  /** Most recent missed schedule time, in milliseconds; undefined if none was missed. */
  readonly dueMs: number | undefined;
  readonly nextMs: number | undefined;
  /** Number of missed schedule times; counting stops beyond `manyMissed`. */
  readonly missed: number;
}

export const manyMissed = 100;

/** The times between `sinceMs` and now. Long gaps are skipped over, not counted out. */
export function dueSince(
  schedule: Schedule,
  { sinceMs, nowMs }: { readonly sinceMs: number; readonly nowMs: number },
): Due {
  let dueMs: number | undefined;
  let missed = 0;
  let nextMs = schedule.after(sinceMs);
  while (nextMs !== undefined && nextMs <= nowMs) {
    missed++;
    dueMs = nextMs;
    if (missed > manyMissed) return { ...latest(schedule, dueMs, nowMs), missed };
    nextMs = schedule.after(nextMs);
  }
  return { dueMs, nextMs, missed };
}

/** The last time before now, found by halving the gap. */
function latest(schedule: Schedule, fromMs: number, nowMs: number): Omit<Due, 'missed'> {
  let [low, high] = [fromMs, nowMs];
  while (high - low > 1000) {
    const middle = Math.floor((low + high) / 2);
    const found = schedule.after(middle);
    if (found !== undefined && found <= nowMs) low = found;
    else high = middle;
  }
  return { dueMs: low, nextMs: schedule.after(low) };
}
