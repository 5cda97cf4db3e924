/**
 * Computes the times at which a CronJob is due. The pattern is parsed by `parseSchedule`, which the API server also
 * uses. The `croner` library handles the calendar and time zones. It is given plain lists of numbers because it
 * interprets steps and names differently.
 */
import { Cron } from 'croner';
import { parseSchedule } from '@flotilla/api';

export interface Schedule {
  /** Returns the first scheduled time after `ms`, in milliseconds since the epoch, or undefined if there is none. */
  after(ms: number): number | undefined;
}

/**
 * Compiles a cron pattern and an optional time zone into a schedule.
 * @throws Error if the pattern or the time zone is invalid
 */
export function compileCronSchedule(pattern: string, timeZone: string | undefined): Schedule {
  const parsed = parseSchedule(pattern);
  if ('problem' in parsed) throw new Error(parsed.problem);
  if ('everyMs' in parsed) return { after: (ms) => Math.floor(ms / 1000) * 1000 + parsed.everyMs };
  const lists = parsed.fields.map((values) => (values === 'any' ? '*' : values.join(',')));
  // The default is a fixed UTC offset instead of the named zone UTC, because a named zone costs several `Intl` calls
  // per computed time.
  const zone = timeZone === undefined ? { utcOffset: 0 } : { timezone: timeZone };
  const cron = new Cron(lists.join(' '), { mode: '5-part', ...zone });
  return { after: (ms) => cron.nextRun(new Date(ms))?.getTime() };
}

export interface Due {
  /** The most recent missed schedule time, in milliseconds since the epoch, or undefined if none was missed. */
  readonly dueMs: number | undefined;
  readonly nextMs: number | undefined;
  /** The number of missed schedule times. Counting stops once it exceeds `manyMissed`. */
  readonly missed: number;
}

export const manyMissed = 100;

/**
 * Returns the most recent scheduled time between `sinceMs` and now, the number of such times, and the next scheduled
 * time. After `manyMissed` times, it stops counting and jumps to the most recent one.
 */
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

/** Finds the most recent scheduled time before now by binary search, and returns it with the next scheduled time. */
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
