/** Decides when a backup is due, and which problems `flotilla status` reports about scheduled backups. */
import type { Finding } from '@flotilla/api';
import { OperatingError, durationMs } from '@flotilla/base';
import type { BackupHistory, BackupRecords, BackupSchedule } from './records.ts';

/** The backup report that servers publish for `flotilla status`. Every node can read it. */
export interface BackupReport extends BackupHistory {
  readonly schedule: BackupSchedule | undefined;
  /** The pods whose post-backup hook could not be started yet, as `namespace/name`. */
  readonly podsAwaitingHook: readonly string[];
}

export const defaultSchedule = { interval: '24h', keep: 7 } as const;

const minuteMs = 60_000;
/** The delay before a retry, after a backup was interrupted or could not open the repository. */
const retryMs = 10 * minuteMs;

/**
 * Validates the interval and the retention count of a backup schedule.
 * @throws OperatingError `INVALID_SCHEDULE` if either is invalid
 */
export function checkSchedule({ interval, keep }: Pick<BackupSchedule, 'interval' | 'keep'>): void {
  const intervalMs = durationMs(interval);
  if (intervalMs === undefined || (intervalMs !== 0 && intervalMs < minuteMs))
    throw new OperatingError('INVALID_SCHEDULE', `--interval "${interval}" is neither 0 nor a duration of 1m or more`);
  if (!Number.isSafeInteger(keep) || keep < 1)
    throw new OperatingError('INVALID_SCHEDULE', '--keep must be a whole number of 1 or more');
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
  const elapsedSince = (thenMs: number): number => (thenMs > nowMs + retryMs ? Infinity : nowMs - thenMs);
  const { lastRun, unableServers = {} } = history;
  const pauseMs = lastRun && lastRun.state !== 'finished' ? Math.min(retryMs, intervalMs) : intervalMs;
  const dueInMs = pauseMs - (sinceLastRunMs ?? elapsedSince(lastRun?.startedMs ?? settings.sinceMs));
  const retryInMs = Math.min(retryMs, intervalMs) - elapsedSince(unableServers[server]?.atMs ?? -Infinity);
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
  const { interval, isPaused, sinceMs } = schedule;
  const time = (ms: number): string => new Date(ms).toISOString().replace(/\.\d+/, '');
  const intervalMs = isPaused ? 0 : (durationMs(interval) ?? 0);
  const graceMs = lastRun?.state === 'running' ? intervalMs : Math.min(intervalMs, 60 * minuteMs);
  const isOverdue = intervalMs > 0 && nowMs - (lastSuccessMs ?? sinceMs) > intervalMs + graceMs;
  const last =
    lastSuccessMs === undefined
      ? 'no backup has completed yet'
      : `the last complete one was taken at ${time(lastSuccessMs)}`;
  const resume = `\`flotilla backup schedule --interval ${interval}\``;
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
