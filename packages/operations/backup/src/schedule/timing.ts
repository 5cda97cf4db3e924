/** Decides when a backup is due, and which problems `flotilla status` reports about scheduled backups. */
import type { Finding } from '@flotilla/api';
import { OperatingError, durationMs, shellWord } from '@flotilla/base';
import type { BackupHistory, BackupRecords, BackupSchedule, ScheduleOptions } from './records.ts';

/** The backup report that servers publish for `flotilla status`. Every node can read it. */
export interface BackupReport extends BackupHistory {
  readonly schedule: BackupSchedule | undefined;
  /** The pods whose post-backup hook could not be started yet, as `namespace/name`. */
  readonly podsAwaitingHook: readonly string[];
}

export const defaultSchedule = { interval: '24h', keep: 7 } as const;

const minuteMs = 60_000;
const dayMs = 86_400_000;
/** The delay before a retry, after a backup was interrupted or could not open the repository. */
const nextAttemptMs = 10 * minuteMs;

/** @throws OperatingError `INVALID_SCHEDULE` if an option is invalid */
export function checkSchedule({ interval, at, maxWait, keep, keepWeekly = 0, keepMonthly = 0 }: ScheduleOptions): void {
  const invalid = (text: string): OperatingError => new OperatingError('INVALID_SCHEDULE', text);
  const intervalMs = durationMs(interval);
  if (intervalMs === undefined || (intervalMs !== 0 && intervalMs < minuteMs))
    throw invalid(`--interval "${interval}" is neither 0 nor a duration of 1m or more`);
  if (!Number.isSafeInteger(keep) || keep < 1) throw invalid('--keep must be a whole number of 1 or more');
  if ([keepWeekly, keepMonthly].some((count) => !Number.isSafeInteger(count) || count < 0))
    throw invalid('--keep-weekly and --keep-monthly must be whole numbers of 0 or more');
  if (maxWait !== undefined && (durationMs(maxWait) ?? 0) < 1_000)
    throw invalid(`--max-wait "${maxWait}" is not a duration of 1s or more`);
  if (at === undefined) return;
  if (!/^([01]\d|2[0-3]):[0-5]\d$/.test(at)) throw invalid(`--at "${at}" is neither a time such as 03:30 nor "any"`);
  if (intervalMs % dayMs !== 0 && dayMs % intervalMs !== 0)
    throw invalid(`with --at ${at}, the interval must be a divisor or a multiple of 24h; "--at any" lifts that`);
}

/** A run waits for a namespace for half the interval by default, so that the next run can start on time. */
export function maxWaitMs({ interval, maxWait = '' }: ScheduleOptions): number {
  const intervalMs = durationMs(interval) || Infinity;
  return durationMs(maxWait) ?? Math.min(60 * minuteMs, Math.max(minuteMs, intervalMs / 2));
}

/** Returns when the backup after one that started at `lastMs` is due. The interval must not be 0. */
function nextDueMs({ interval, at, sinceMs, alignedMs = sinceMs }: BackupSchedule, lastMs: number | undefined): number {
  const intervalMs = durationMs(interval) ?? 0;
  if (at === undefined) return (lastMs ?? sinceMs) + intervalMs;
  const [offsetMs, periodMs] = [Date.parse(`1970-01-01T${at}Z`), Math.min(intervalMs, dayMs)];
  const afterMs = Math.max(alignedMs, lastMs === undefined ? sinceMs : lastMs + intervalMs - periodMs);
  return offsetMs + (Math.floor((afterMs - offsetMs) / periodMs) + 1) * periodMs;
}

/** True if the time since the last run can't be that of a schedule, because the clock has jumped or servers were off. */
export function hasClockJumped({ interval }: ScheduleOptions, { lastRun }: BackupHistory, nowMs: number): boolean {
  const [elapsedMs, intervalMs] = [nowMs - (lastRun?.startedMs ?? nowMs), durationMs(interval) || Infinity];
  return elapsedMs < -nextAttemptMs || elapsedMs > 2 * intervalMs + 60 * minuteMs;
}

export interface Observation {
  readonly server: string;
  readonly nowMs: number;
  /**
   * Milliseconds since the last backup run began, measured on this server's monotonic clock. Set only if this server
   * observed the start. With wall clocks alone, two servers whose clocks disagree would each consider the other's
   * backup outdated, and their repeated backups would push out all older ones within minutes.
   */
  readonly sinceLastRunMs?: number | undefined;
}

/** Returns the time until this server should start a backup: 0 if one is due, `Infinity` if none is scheduled. */
export function msUntilDue(
  { settings, history }: { readonly settings: BackupSchedule | undefined; readonly history: BackupHistory },
  { server, nowMs, sinceLastRunMs }: Observation,
): number {
  const intervalMs = durationMs(settings?.interval ?? '0') ?? 0;
  if (!settings || settings.isPaused || intervalMs === 0) return Infinity;
  // A timestamp far in the future comes from a wrong clock. It is treated as very old, so that it does not postpone
  // backups until then.
  const elapsedSince = (thenMs: number): number => (thenMs > nowMs + nextAttemptMs ? Infinity : nowMs - thenMs);
  const { lastRun, unableServers = {} } = history;
  const lastMs = lastRun?.startedMs ?? settings.sinceMs;
  const schedule = elapsedSince(settings.alignedMs ?? 0) === Infinity ? { ...settings, alignedMs: 0 } : settings;
  const pauseMs =
    lastRun && lastRun.state !== 'finished'
      ? Math.min(nextAttemptMs, intervalMs)
      : nextDueMs(schedule, lastRun?.startedMs) - lastMs;
  const elapsedMs = sinceLastRunMs ?? elapsedSince(lastMs);
  // A backup that started just before its time of day would be followed by a second one, so the wall clock must agree.
  const dueInMs = pauseMs - (settings.at === undefined ? elapsedMs : Math.min(elapsedMs, elapsedSince(lastMs)));
  const retryInMs = Math.min(nextAttemptMs, intervalMs) - elapsedSince(unableServers[server]?.atMs ?? -Infinity);
  return Math.max(0, dueInMs, retryInMs);
}

/**
 * Returns true if a backup run left pending post-backup hooks, or did not record its end. The result is only meaningful
 * while no server holds the backup lock.
 */
export function needsCleanup({ owedHooks, history }: Pick<BackupRecords, 'owedHooks' | 'history'>): boolean {
  return owedHooks.length > 0 || history.lastRun?.state === 'running';
}

export function backupFindings(report: BackupReport, nowMs: number): readonly Finding[] {
  const found = (cause: string, remedy: string): Finding => ({
    code: 'backup-failing',
    subject: 'cluster',
    cause,
    remedy,
  });
  const { schedule, lastRun, lastSuccessMs, unableServers = {}, podsAwaitingHook } = report;
  const hooks = podsAwaitingHook.map((pod) =>
    found(
      `the post-backup hook of pod ${pod} has not run yet`,
      'wait: it runs as soon as the container can be reached',
    ),
  );
  if (!schedule) return hooks;
  const { interval, isPaused } = schedule;
  const time = (ms: number): string => new Date(ms).toISOString().replace(/\.\d+/, '');
  const intervalMs = isPaused ? 0 : (durationMs(interval) ?? 0);
  const graceMs = lastRun?.state === 'running' ? intervalMs : Math.min(intervalMs, 60 * minuteMs);
  const isOverdue = intervalMs > 0 && nowMs > nextDueMs(schedule, lastSuccessMs) + graceMs;
  const last =
    lastSuccessMs === undefined
      ? 'no backup has completed yet'
      : `the last complete one was taken at ${time(lastSuccessMs)}`;
  const resume = `\`flotilla backup schedule --interval ${shellWord(interval)}\``;
  const retry = 'correct that, and run `flotilla backup now` on a server';
  return [
    ...(isPaused ? [found('backups are paused since the restore', `once the old cluster is off, run ${resume}`)] : []),
    ...Object.entries(unableServers).map(([name, { reason }]) =>
      found(`a backup failed to start on ${name}: ${reason}`, retry),
    ),
    ...(lastRun?.failures.map((failure) => found(`the last backup failed: ${failure}`, retry)) ?? []),
    ...hooks,
    ...(isOverdue ? [found(`a backup is overdue (${last})`, 'run `flotilla backup now` on a server')] : []),
  ];
}
